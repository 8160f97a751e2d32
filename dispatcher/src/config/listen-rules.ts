import { type Address, missingProtection, parseAddress, TrunklineError } from '@trunkline/proto/internal';
import { TrustedProxies } from '@trunkline/proto/internal/node';
import { asDictionary, asList, type Dictionary, own } from '../options/json.js';
import { amqpOptions, secureAddress } from '../options/tables/amqp.js';
import { patterns } from '../options/units.js';
import { conflicts } from './address-rules.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';
import { checkWeb } from './web-listen.js';

/** Parses an address. If the address is invalid, reports a problem at `path` and returns undefined. */
export function addressAt(
  document: JsonDocument,
  path: Path,
  value: unknown,
  use: 'listen' | 'dial',
): Address | undefined {
  if (typeof value !== 'string' || value === '') return undefined;
  try {
    return parseAddress(value, { listen: use === 'listen' });
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    document.report(path, error.message);
    return undefined;
  }
}

export interface Listening {
  readonly address: Address;
  readonly at: Path;
}

export function checkListen(document: JsonDocument, root: Dictionary): Listening[] {
  const listening: Listening[] = [];
  for (const [index, entry] of asList(own(root, 'listen')).entries()) {
    const at = ['listen', index];
    const [path, value] = typeof entry === 'string' ? [at, entry] : [[...at, 'address'], asDictionary(entry).address];
    const address = addressAt(document, path, value, 'listen');
    if (address === undefined) continue;
    checkWeb(document, { at, address, entry: asDictionary(entry) });
    const usesCurve = address.scheme === 'tcp' || address.scheme === 'ipc';
    const isProtected = checkReach(document, root, { address, at }, usesCurve);
    if (isProtected && !usesCurve && Object.hasOwn(root, 'curve') && !hasCredentials(root))
      document.report(at, '"curve" does not protect WebSocket listeners: set "access" or "tokens"');
    const other = listening.find((one) => conflicts(one.address, address));
    if (other !== undefined) document.report(at, `this address is already used by ${document.placeOf(other.at)}`);
    listening.push({ address, at });
  }
  return listening;
}

const hasCredentials = (root: Dictionary): boolean =>
  asList(own(root, 'tokens')).length > 0 || own(root, 'access') !== undefined;

const UNPROTECTED = {
  credentials: `other machines can reach this address without authentication: set "access" or "tokens", as in "tokens": ["\${TRUNKLINE_TOKEN}"], or listen on 127.0.0.1`,
  allowlist: `other machines can reach this address, and anyone who knows the public key could take over a connection: list the clients' keys, as in "allowedKeysFile": "allowed.keys" under "curve", or use wss://`,
};

/** Reports a listener that other machines can reach without proving who they are. Returns whether it is protected. */
function checkReach(document: JsonDocument, root: Dictionary, { address, at }: Listening, usesCurve = false): boolean {
  const curve = usesCurve ? own(root, 'curve') : undefined;
  const keys =
    curve === undefined ? undefined : { hasAllowlist: Object.hasOwn(asDictionary(curve), 'allowedKeysFile') };
  const missing = missingProtection(address, hasCredentials(root), keys);
  if (missing === undefined) return true;
  document.report(at, UNPROTECTED[missing]);
  // Either remedy turns authentication on, which a cluster's NATS then needs too.
  if (!hasCredentials(root)) document.noteRemedy(root, 'tokens', ['any token']);
  return false;
}

export function checkHttp(document: JsonDocument, root: Dictionary, listening: Listening[]): void {
  const http = own(root, 'http');
  const [at, value] = typeof http === 'string' ? [['http'], http] : [['http', 'address'], asDictionary(http).address];
  checkPort(document, root, listening, at, value);
  for (const [index, entry] of asList(own(root, 'trustedProxies')).entries()) {
    if (typeof entry !== 'string' || TrustedProxies.isValid(entry)) continue;
    document.report(['trustedProxies', index], 'must be an IP address or a CIDR range such as "10.0.0.0/8"');
  }
}

export function checkAmqp(document: JsonDocument, root: Dictionary, listening: Listening[]): void {
  if (!Object.hasOwn(root, 'amqp')) return;
  const amqp = asDictionary(root.amqp);
  const { address = amqpOptions.address.schema.default } = amqp;
  checkPort(document, root, listening, Object.hasOwn(amqp, 'address') ? ['amqp', 'address'] : ['amqp'], address);
  if (Object.hasOwn(amqp, 'tls')) {
    const tls = asDictionary(amqp.tls);
    const at = Object.hasOwn(tls, 'address') ? ['amqp', 'tls', 'address'] : ['amqp', 'tls'];
    checkPort(document, root, listening, at, tls.address ?? secureAddress(address));
  }
}

/** Validates an HTTP or AMQP listen address. */
function checkPort(document: JsonDocument, root: Dictionary, listening: Listening[], at: Path, value: unknown): void {
  if (typeof value !== 'string' || !new RegExp(patterns.hostAndPort).test(value)) return;
  const address = addressAt(document, at, `tcp://${value}`, 'listen');
  if (address === undefined) return;
  const other = listening.find((one) => conflicts(one.address, address));
  if (other !== undefined) document.report(at, `this address is already used by ${document.placeOf(other.at)}`);
  listening.push({ address, at });
  checkReach(document, root, { address, at });
}
