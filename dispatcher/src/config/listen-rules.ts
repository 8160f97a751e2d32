import { type Address, parseAddress, TrunklineError } from '@trunkline/proto/internal';
import { TrustedProxies } from '@trunkline/proto/internal/node';
import { asDictionary, asList, type Dictionary, own } from '../options/json.js';
import { amqpOptions, secureAddress } from '../options/tables/amqp.js';
import { patterns } from '../options/units.js';
import { conflicts, isLoopback } from './address-rules.js';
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
    checkWeb(document, root, { at, address, entry: asDictionary(entry) });
    warnIfUnauthenticated(document, root, at, address);
    const other = listening.find((one) => conflicts(one.address, address));
    if (other !== undefined) document.report(at, `this address is already used by ${document.placeOf(other.at)}`);
    listening.push({ address, at });
  }
  return listening;
}

/**
 * Warns about a TCP listener that other machines can reach without authentication. For other kinds of listener this is
 * an error, but plain TCP stays allowed for backward compatibility.
 */
function warnIfUnauthenticated(document: JsonDocument, root: Dictionary, at: Path, address: Address): void {
  if (address.scheme !== 'tcp' || isLoopback(address.host)) return;
  if (asList(own(root, 'tokens')).length > 0 || ['access', 'curve'].some((key) => own(root, key) !== undefined)) return;
  document.warn(
    at,
    'other machines can reach this address and get full access without authentication: set "access", "tokens" or "curve", or listen on 127.0.0.1',
  );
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

/**
 * Validates an HTTP or AMQP listen address. Without authentication every client has full access, so only loopback
 * addresses are allowed in that case.
 */
function checkPort(document: JsonDocument, root: Dictionary, listening: Listening[], at: Path, value: unknown): void {
  if (typeof value !== 'string' || !new RegExp(patterns.hostAndPort).test(value)) return;
  const address = addressAt(document, at, `tcp://${value}`, 'listen');
  if (address === undefined) return;
  const other = listening.find((one) => conflicts(one.address, address));
  if (other !== undefined) document.report(at, `this address is already used by ${document.placeOf(other.at)}`);
  listening.push({ address, at });
  if (address.scheme !== 'tcp' || isLoopback(address.host)) return;
  if (asList(own(root, 'tokens')).length > 0 || own(root, 'access') !== undefined) return;
  document.report(
    at,
    'other machines can reach this address without authentication: set "access" or "tokens", or listen on 127.0.0.1',
  );
}
