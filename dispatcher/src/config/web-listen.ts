import { createPrivateKey, X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import type { Address } from '@trunkline/proto/address';
import type { TlsDefinition } from '../table/configuration.js';
import { isLoopback } from './address-rules.js';
import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';
import type { RuleOptions } from './rules.js';

/** TLS certificates, keyed by listen address as written in the file. The other listeners have the keys `AMQP` and `HTTP`. */
export type Certificates = ReadonlyMap<string, TlsDefinition>;
export const AMQP = 'amqp';
export const HTTP = 'http';

/**
 * One address from the `listen` setting. `entry` holds its options, and is empty if the address was given as a plain
 * string.
 */
interface WebEntry {
  readonly at: Path;
  readonly address: Address;
  readonly entry: Dictionary;
}

const dictionary = (value: unknown): Dictionary =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Dictionary) : {};
const list = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

/** Reports missing options on WebSocket addresses, and WebSocket options on other addresses. */
export function checkWeb(document: JsonDocument, root: Dictionary, { at, address, entry }: WebEntry): void {
  const { scheme } = address;
  const isWeb = scheme === 'ws' || scheme === 'wss';
  for (const name of ['certificateFile', 'keyFile']) {
    const has = Object.hasOwn(entry, name);
    if (scheme === 'wss' && !has) document.report(at, `a wss:// address requires "${name}"`);
    if (scheme !== 'wss' && has) document.report([...at, name], 'this option applies only to wss:// addresses', 'key');
  }
  if (!isWeb) {
    if (Object.hasOwn(entry, 'origins'))
      document.report([...at, 'origins'], 'this option applies only to ws:// and wss:// addresses', 'key');
    return;
  }
  for (const [index, origin] of list(entry.origins).entries()) {
    if (typeof origin === 'string' && origin !== '' && !isOrigin(origin)) {
      document.report(
        [...at, 'origins', index],
        'must be an origin as browsers send it, such as "https://app.example.com"',
      );
    }
  }
  if (list(root.tokens).length > 0 || Object.hasOwn(root, 'access')) return;
  if (!isLoopback(address.host)) {
    document.report(
      at,
      'other machines can reach this address and get full access without authentication: set "access" or "tokens"',
    );
  } else if (Object.hasOwn(root, 'curve')) {
    document.report(at, '"curve" does not protect WebSocket listeners: set "access" or "tokens"');
  }
}

function isOrigin(text: string): boolean {
  return /^https?:/.test(text) && URL.canParse(text) && new URL(text).origin === text;
}

/**
 * Reads the certificates of `listen`, `http.tls` and `amqp.tls`, and reports problems at the corresponding configuration keys.
 * Error messages never include file contents.
 */
export function loadCertificates(document: JsonDocument, options: RuleOptions): Certificates {
  const certificates = new Map<string, TlsDefinition>();
  const root = dictionary(document.value);
  for (const [index, value] of list(root.listen).entries()) {
    const entry = dictionary(value);
    const found = readCertificate(document, options, ['listen', index], entry);
    if (found !== undefined && typeof entry.address === 'string') certificates.set(entry.address, found);
  }
  for (const section of [AMQP, HTTP]) {
    const found = readCertificate(document, options, [section, 'tls'], dictionary(dictionary(root[section]).tls));
    if (found !== undefined) certificates.set(section, found);
  }
  return certificates;
}

function readCertificate(
  document: JsonDocument,
  options: RuleOptions,
  at: Path,
  entry: Dictionary,
): TlsDefinition | undefined {
  const certificate = readPem(document, options, [...at, 'certificateFile'], entry.certificateFile);
  const key = readPem(document, options, [...at, 'keyFile'], entry.keyFile);
  const clientCertificates = readPem(document, options, [...at, 'clientCaFile'], entry.clientCaFile);
  if (certificate === undefined || key === undefined) return undefined;
  const report = (name: string, message: string) => document.report([...at, name], message);
  const parsed = attempt(() => new X509Certificate(certificate));
  const secret = attempt(() => createPrivateKey(key));
  if (parsed === undefined) report('certificateFile', 'the file contains no PEM certificate');
  if (secret === undefined)
    report('keyFile', 'the file contains no PEM private key that can be read without a password');
  else if (parsed?.checkPrivateKey(secret) === false) {
    report('keyFile', 'the private key does not match the certificate');
  } else if (parsed !== undefined) {
    // OpenSSL also rejects a damaged chain and a weak key, which must not first show when a listener loads the files.
    try {
      // Load the TLS module only here, so that a dispatcher without certificates does not pay for its memory.
      process.getBuiltinModule('node:tls').createSecureContext({ cert: certificate, key });
    } catch (error) {
      report('certificateFile', `the certificate chain cannot be used for TLS: ${(error as Error).message}`);
    }
  }
  if (clientCertificates === undefined) return { certificate, key };
  if (attempt(() => new X509Certificate(clientCertificates)) === undefined) {
    report('clientCaFile', 'the file contains no PEM certificate');
  }
  return { certificate, key, clientCertificates };
}

function readPem(document: JsonDocument, options: RuleOptions, at: Path, path: unknown): string | undefined {
  if (typeof path !== 'string' || path === '') return undefined;
  const file = resolve(options.baseDirectory, path);
  try {
    if (options.readKeyFile === undefined) throw new Error('key files cannot be read without the readKeyFile option');
    return options.readKeyFile(file);
  } catch (error) {
    document.report(at, `${file}: ${(error as Error).message}`);
    return undefined;
  }
}

function attempt<T>(make: () => T): T | undefined {
  try {
    return make();
  } catch {
    return undefined;
  }
}
