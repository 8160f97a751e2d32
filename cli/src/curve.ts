import { readFileSync } from 'node:fs';
import { decodeText } from '@trunkline/dispatcher/internal/cli';
import type { ConnectCurve } from '@trunkline/proto/internal/connect';
import { curveKeyBytes, type KeyFault, parseKey, parseKeys, publicKeyOf } from '@trunkline/proto/internal/node';
import type { Input } from './command.js';
import { Exit, Failure } from './exit.js';

export interface KeyPair {
  readonly publicKey: string;
  readonly secretKey: string;
}

const usage = (message: string): Failure => new Failure(Exit.USAGE, message);

/** Reads an option, falling back to its environment variable. An empty variable counts as unset. */
function setting(input: Input, name: string): { readonly value: string; readonly from: string } | undefined {
  const variable = `TRUNKLINE_${name.replaceAll('-', '_').toUpperCase()}`;
  const option = input.text(name);
  if (option !== undefined) return { value: option, from: `--${name}` };
  const value = process.env[variable];
  return value ? { value, from: variable } : undefined;
}

function publicKey(input: Input, name: string): string | undefined {
  const found = setting(input, name);
  if (found === undefined) return undefined;
  if (curveKeyBytes(found.value) === undefined) throw usage(`${found.from} must be a key of 40 characters (Z85)`);
  return found.value;
}

/**
 * Returns the CURVE keys for connecting, or undefined for an unencrypted connection.
 * @throws Failure USAGE
 */
export function curveOf(input: Input): ConnectCurve | undefined {
  const serverKey = publicKey(input, 'curve-server-key');
  const pair = pairOf(input);
  if (serverKey !== undefined) return { serverKey, ...pair };
  if (pair === undefined) return undefined;
  throw usage('--curve-secret-key-file requires --curve-server-key, the public key of the dispatcher');
}

/**
 * Reads the secret key file and derives the key pair.
 * @throws Failure USAGE
 */
export function pairOf(input: Input): KeyPair | undefined {
  const file = setting(input, 'curve-secret-key-file');
  const expected = publicKey(input, 'curve-public-key');
  if (file === undefined) {
    if (expected !== undefined) throw usage('--curve-public-key requires --curve-secret-key-file');
    return undefined;
  }
  const { key: secretKey } = keysIn<{ key: string }>(file.value, parseKey);
  const own = publicKeyOf(secretKey)!;
  if (expected !== undefined && expected !== own) {
    throw usage(`the secret key in ${file.value} does not match the public key`);
  }
  return { publicKey: own, secretKey };
}

/**
 * Reads the file of allowed public keys, which has one key per line.
 * @throws Failure USAGE
 */
export function allowedKeysOf(input: Input): readonly string[] | undefined {
  const file = setting(input, 'curve-allowed-keys-file');
  return file === undefined ? undefined : keysIn<{ keys: readonly string[] }>(file.value, parseKeys).keys;
}

function keysIn<T extends object>(file: string, parse: (text: string) => T | KeyFault): T {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(file);
  } catch (error) {
    throw usage(`${file}: ${(error as Error).message}`);
  }
  const { text, problem } = decodeText(bytes);
  const parsed = parse(text);
  // Invalid UTF-8 in a comment does no harm.
  if (problem !== undefined && (text === '' || 'message' in parsed)) throw usage(`${file}: ${problem.message}`);
  if ('message' in parsed) throw usage(`${file}: line ${parsed.line}: ${parsed.message}`);
  return parsed;
}
