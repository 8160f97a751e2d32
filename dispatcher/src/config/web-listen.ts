import { createPrivateKey, X509Certificate } from 'node:crypto';
import { type Address, attempt } from '@trunkline/proto/internal';
import { asDictionary, asList, type Dictionary } from '../options/json.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';
import type { ReferencedFiles } from './referenced-files.js';

/**
 * One address from the `listen` setting. `entry` holds its options, and is empty if the address was given as a plain
 * string.
 */
interface WebEntry {
  readonly at: Path;
  readonly address: Address;
  readonly entry: Dictionary;
}

/** Reports missing options on WebSocket addresses, and WebSocket options on other addresses. */
export function checkWeb(document: JsonDocument, { at, address, entry }: WebEntry): void {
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
  for (const [index, origin] of asList(entry.origins).entries()) {
    if (typeof origin === 'string' && origin !== '' && !isOrigin(origin)) {
      document.report(
        [...at, 'origins', index],
        'must be an origin as browsers send it, such as "https://app.example.com"',
      );
    }
  }
}

function isOrigin(text: string): boolean {
  return /^https?:/.test(text) && URL.canParse(text) && new URL(text).origin === text;
}

/** Validates the certificates of `listen`, `http.tls` and `amqp.tls`. Error messages never include file contents. */
export function checkCertificates(document: JsonDocument, files: ReferencedFiles): void {
  const root = asDictionary(document.value);
  for (const [index, entry] of asList(root.listen).entries()) {
    checkCertificate(document, files, ['listen', index], asDictionary(entry));
  }
  for (const section of ['amqp', 'http']) {
    checkCertificate(document, files, [section, 'tls'], asDictionary(asDictionary(root[section]).tls));
  }
}

function checkCertificate(document: JsonDocument, files: ReferencedFiles, at: Path, entry: Dictionary): void {
  const [certificate, key, clientCertificates] = ['certificateFile', 'keyFile', 'clientCaFile'].map((name) =>
    files.check([...at, name], entry[name], String),
  );
  if (certificate === undefined || key === undefined) return;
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
  if (clientCertificates !== undefined && attempt(() => new X509Certificate(clientCertificates)) === undefined) {
    report('clientCaFile', 'the file contains no PEM certificate');
  }
}
