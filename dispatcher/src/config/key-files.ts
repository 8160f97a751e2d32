import { readFileSync, statSync } from 'node:fs';
import { curveKeyBytes, parseKey, parseKeys, publicKeyOf } from '@trunkline/proto/internal/node';
import { asDictionary } from '../options/json.js';
import type { JsonDocument } from './document.js';
import { describeFileError } from './file-errors.js';
import { parsed, type ReferencedFiles } from './referenced-files.js';
import { decodeText } from './text.js';

/** Maximum size of a key file, in bytes. Enough for 100,000 keys with comments. */
const maxKeyFile = 16 * 1024 * 1024;

/**
 * Reads a key file as UTF-8 text.
 * @throws Error with a human-readable reason if the file cannot be read.
 */
export function readKeyFile(path: string): string {
  const content = readRegular(path);
  const { text, problem } = decodeText(content);
  if (problem !== undefined) throw new Error(problem.message);
  return text;
}

/** Returns a reader that reads each file once, unless `known` has it, and notes the contents in `read`. */
export function recordingReader(read: Map<string, string>, known: ReadonlyMap<string, string>) {
  return (path: string): string => {
    const text = read.get(path) ?? known.get(path) ?? readKeyFile(path);
    read.set(path, text);
    return text;
  };
}

function readRegular(path: string): Uint8Array {
  try {
    // Accept only regular files, because reading a pipe would block the whole process.
    const stat = statSync(path);
    if (stat.isDirectory()) throw Object.assign(new Error(), { code: 'EISDIR' });
    if (!stat.isFile()) throw new Error('not a regular file');
    if (stat.size > maxKeyFile) throw new Error(`larger than ${maxKeyFile} bytes`);
    return readFileSync(path);
  } catch (error) {
    throw new Error(describeFileError(error));
  }
}

/** Validates the key files of the `curve` section, and returns the allowlist if there is one. */
export function checkCurve(document: JsonDocument, files: ReferencedFiles): readonly string[] | undefined {
  const curve = asDictionary(asDictionary(document.value).curve);
  const read = <T>(name: string, parse: (text: string) => T) => files.check(['curve', name], curve[name], parse);
  const own = read('publicKeyFile', (text) => parsed(parseKey(text)).key);
  const secret = read('secretKeyFile', (text) => parsed(parseKey(text)).key);
  const allowed = read('allowedKeysFile', (text) => parsed(parseKeys(text)).keys);
  if (allowed?.length === 0) {
    document.report(['curve', 'allowedKeysFile'], 'the file contains no keys, so no client could connect');
  }
  if (own !== undefined && secret !== undefined && publicKeyOf(secret) !== own) {
    document.report(['curve', 'secretKeyFile'], 'the secret key does not match the public key');
  }
  return allowed;
}

/**
 * Validates the public keys (`serverKey`) configured for providers. Each key must be well-formed, and one address must
 * not have two different keys. Using any key requires the `curve` section.
 */
export class ServerKeyCheck {
  readonly #seen = new Map<string, { readonly key: string; readonly at: readonly (string | number)[] }>();

  constructor(private readonly document: JsonDocument) {}

  check(value: unknown, at: readonly (string | number)[]): void {
    const { address, serverKey } = asDictionary(value);
    if (typeof serverKey !== 'string') return;
    const path = [...at, 'serverKey'];
    if (curveKeyBytes(serverKey) === undefined)
      this.document.report(path, 'must be a public key of 40 characters (Z85)');
    if (!Object.hasOwn(asDictionary(this.document.value), 'curve')) {
      this.document.report(path, 'a server key requires the "curve" section with the dispatcher\'s own key pair');
    }
    if (typeof address !== 'string') return;
    const other = this.#seen.get(address);
    if (other === undefined) this.#seen.set(address, { key: serverKey, at: path });
    else if (other.key !== serverKey) {
      this.document.report(path, `this address has a different server key at ${this.document.placeOf(other.at)}`);
    }
  }
}
