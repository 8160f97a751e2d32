import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { curveKeyBytes, type KeyFault, parseKey, parseKeys, publicKeyOf } from '@trunkline/proto/keys';
import type { CurveDefinition } from '../table/configuration.js';
import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import { describeFileError } from './file-errors.js';
import type { ProviderInput } from './input.js';
import type { RuleOptions } from './rules.js';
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

const dictionary = (value: unknown): Dictionary =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Dictionary) : {};

/**
 * Reads the key files of the `curve` section and reports problems at the corresponding configuration keys. Error
 * messages never include file contents. Returns undefined if CURVE is disabled or the key pair cannot be read.
 */
export function loadCurve(document: JsonDocument, options: RuleOptions): CurveDefinition | undefined {
  const curve = dictionary(dictionary(document.value).curve);
  const read = <T extends object>(name: string, parse: (text: string) => T | KeyFault): T | undefined => {
    const path = curve[name];
    if (typeof path !== 'string' || path === '') return undefined;
    const file = resolve(options.baseDirectory, path);
    const refuse = (message: string) => document.report(['curve', name], `${file}: ${message}`);
    try {
      if (options.readKeyFile === undefined) throw new Error('key files cannot be read without the readKeyFile option');
      const parsed = parse(options.readKeyFile(file));
      if (!('message' in parsed)) return parsed;
      refuse(`line ${parsed.line}: ${parsed.message}`);
    } catch (error) {
      refuse((error as Error).message);
    }
    return undefined;
  };
  const own = read<{ readonly key: string }>('publicKeyFile', parseKey);
  const secret = read<{ readonly key: string }>('secretKeyFile', parseKey);
  const allowed = read<{ readonly keys: readonly string[] }>('allowedKeysFile', parseKeys);
  if (allowed?.keys.length === 0) {
    document.report(['curve', 'allowedKeysFile'], 'the file contains no keys, so no client could connect');
  }
  if (own === undefined || secret === undefined) return undefined;
  if (publicKeyOf(secret.key) !== own.key) {
    document.report(['curve', 'secretKeyFile'], 'the secret key does not match the public key');
  }
  return { publicKey: own.key, secretKey: secret.key, allowedKeys: allowed?.keys };
}

/**
 * Validates the public keys (`serverKey`) configured for providers. Each key must be well-formed, and one address must
 * not have two different keys. Using any key requires the `curve` section.
 */
export class ServerKeyCheck {
  readonly #seen = new Map<string, { readonly key: string; readonly at: readonly (string | number)[] }>();

  constructor(private readonly document: JsonDocument) {}

  check(value: unknown, at: readonly (string | number)[]): void {
    const { address, serverKey } = dictionary(value);
    if (typeof serverKey !== 'string') return;
    const path = [...at, 'serverKey'];
    if (curveKeyBytes(serverKey) === undefined)
      this.document.report(path, 'must be a public key of 40 characters (Z85)');
    if (!Object.hasOwn(dictionary(this.document.value), 'curve')) {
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

/** Collects server keys by address. A key set in one entry applies to every entry with the same address. */
export function serverKeysOf(
  lists: Iterable<'dynamic' | readonly ProviderInput[] | undefined>,
): Record<string, string> {
  const keys: Record<string, string> = {};
  for (const list of lists) {
    if (list === undefined || list === 'dynamic') continue;
    for (const entry of list) {
      if (typeof entry !== 'string' && entry.serverKey !== undefined) keys[entry.address] = entry.serverKey;
    }
  }
  return keys;
}

export const addressOf = (entry: ProviderInput): string => (typeof entry === 'string' ? entry : entry.address);
