import { createPublicKey, type KeyObject } from 'node:crypto';

export interface PublicKey {
  /** Key ID (`kid`) by which a token selects this key. Undefined if the key has no ID. */
  readonly id: string | undefined;
  readonly algorithm: string | undefined;
  readonly key: KeyObject;
}

type Jwk = Readonly<Record<string, unknown>>;

/**
 * Parses the public signing keys in a JWKS, a single JWK, or one or more PEM blocks.
 * @throws Error if the text is invalid. The message never includes the file contents.
 */
export function readPublicKeys(text: string): PublicKey[] {
  const content = text.replace(/^\uFEFF/, '').trim();
  const keys = content.startsWith('{') ? readKeySet(content) : readPem(content);
  if (keys.length === 0) throw new Error('the file contains no public key for signatures');
  return keys;
}

/** Returns the signing keys among the entries of an identity provider's JWKS. Unusable entries are ignored (RFC 7517). */
export function usableKeys(entries: readonly unknown[]): PublicKey[] {
  return entries.flatMap((entry, index) => {
    try {
      return readJwk(entry, index);
    } catch {
      return [];
    }
  });
}

export function isSameKey(one: PublicKey, other: PublicKey): boolean {
  return (
    one.id === other.id &&
    one.algorithm === other.algorithm &&
    // `equals` leaves an error in OpenSSL's queue if the key types differ.
    one.key.asymmetricKeyType === other.key.asymmetricKeyType &&
    one.key.equals(other.key)
  );
}

function readKeySet(text: string): PublicKey[] {
  let parsed: { keys?: unknown };
  try {
    parsed = JSON.parse(text) as { keys?: unknown };
  } catch {
    throw new Error('the file starts with { but is not valid JSON');
  }
  return (Array.isArray(parsed.keys) ? (parsed.keys as unknown[]) : [parsed]).flatMap(readJwk);
}

/** Returns a list with the key, or an empty list if the key is not meant for verifying signatures. */
function readJwk(entry: unknown, index: number): PublicKey[] {
  const key = (typeof entry === 'object' && entry !== null ? entry : {}) as Jwk;
  if (key.kty === 'oct') throw new Error(`key ${index + 1} is a shared secret; only public keys are supported`);
  if ('d' in key) throw new Error(`key ${index + 1} is a private key; use the public key instead`);
  if ((key.use ?? 'sig') !== 'sig' || (Array.isArray(key.key_ops) && !key.key_ops.includes('verify'))) return [];
  const id = typeof key.kid === 'string' ? key.kid : undefined;
  const algorithm = typeof key.alg === 'string' ? key.alg : undefined;
  return [{ id, algorithm, key: readKey({ key, format: 'jwk' }, index) }];
}

function readPem(text: string): PublicKey[] {
  if (/-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(text)) {
    throw new Error('the file contains a private key; use the public key instead');
  }
  const blocks = text.match(/-----BEGIN ([A-Z ]+)-----[^-]+-----END \1-----/g) ?? [];
  return blocks.map((key, index) => ({
    id: undefined,
    algorithm: undefined,
    key: readKey({ key, format: 'pem' }, index),
  }));
}

function readKey(input: object, index: number): KeyObject {
  try {
    return createPublicKey(input as Parameters<typeof createPublicKey>[0]);
  } catch {
    throw new Error(`key ${index + 1} cannot be parsed`);
  }
}
