import { createHash, createPublicKey, type KeyObject } from 'node:crypto';
import { TrunklineError } from '@trunkline/proto';
import { hasKey, z85 } from '@trunkline/proto/keys';
import type { Claims, CredentialTools, JwtDefinition, PresentedKey } from './access.js';

/** Allowed clock skew between the token issuer and the dispatcher, in seconds. */
const CLOCK_TOLERANCE = 5;
const MAX_NAME = 256;
/** Length of a CURVE public key, in bytes. */
const KEY_BYTES = 32;

export interface PublicKey {
  /** Key ID (`kid`) by which a token selects this key. Undefined if the key has no ID. */
  readonly id: string | undefined;
  readonly algorithm: string | undefined;
  readonly key: KeyObject;
}

/**
 * Parses the public keys in a JWKS, a single JWK, or one or more PEM blocks.
 * @throws Error if the text is invalid. The message never includes the file contents.
 */
export function readPublicKeys(text: string): PublicKey[] {
  const content = text.replace(/^\uFEFF/, '').trim();
  const keys = content.startsWith('{') ? readKeySet(content) : readPem(content);
  if (keys.length === 0) throw new Error('the file contains no public key');
  return keys;
}

function readKeySet(text: string): PublicKey[] {
  let parsed: { keys?: unknown };
  try {
    parsed = JSON.parse(text) as { keys?: unknown };
  } catch {
    throw new Error('the file starts with { but is not valid JSON');
  }
  const list = Array.isArray(parsed.keys) ? (parsed.keys as unknown[]) : [parsed];
  return list.map((entry, index) => {
    const key = (typeof entry === 'object' && entry !== null ? entry : {}) as Record<string, unknown>;
    if (key.kty === 'oct') throw new Error(`key ${index + 1} is a shared secret; only public keys are supported`);
    if ('d' in key) throw new Error(`key ${index + 1} is a private key; use the public key instead`);
    return {
      id: typeof key.kid === 'string' ? key.kid : undefined,
      algorithm: typeof key.alg === 'string' ? key.alg : undefined,
      key: readKey({ key, format: 'jwk' }, index),
    };
  });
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

/**
 * Implements `CredentialTools` with `node:crypto` and the `jose` library, which is loaded when the first JWT arrives.
 */
export class Credentials implements CredentialTools {
  private readonly keys = new WeakMap<JwtDefinition, readonly PublicKey[]>();

  /** @param secretKey The dispatcher's CURVE secret key, or an empty string if CURVE is disabled. */
  constructor(private readonly secretKey = '') {}

  keyText(key: Uint8Array): string {
    return key.length === KEY_BYTES ? z85(key) : '';
  }

  hasKey(shown: PresentedKey): boolean {
    return hasKey(this.secretKey, shown);
  }

  sha256(text: string): string {
    return createHash('sha256').update(text).digest('hex');
  }

  async verify(token: string, definition: JwtDefinition): Promise<Claims> {
    const { errors, jwtVerify } = await import('jose');
    const { algorithms, issuer, audience } = definition;
    let keys = this.keys.get(definition);
    if (keys === undefined) {
      keys = readPublicKeys(definition.keys);
      this.keys.set(definition, keys);
    }
    const options = {
      algorithms: [...algorithms],
      clockTolerance: CLOCK_TOLERANCE,
      ...(issuer === undefined ? {} : { issuer }),
      ...(audience === undefined ? {} : { audience }),
    };
    for (const { key } of candidates(keys, token)) {
      try {
        const { payload } = await jwtVerify(token, key, options);
        const { sub, exp, [definition.role]: role } = payload;
        if (typeof role !== 'string') throw new TrunklineError('UNAUTHENTICATED');
        return {
          name: (typeof sub === 'string' ? sub : '').slice(0, MAX_NAME),
          role,
          expires: exp === undefined ? undefined : (exp + CLOCK_TOLERANCE) * 1000,
        };
      } catch (error) {
        if (error instanceof errors.JWTExpired) throw new TrunklineError('UNAUTHENTICATED', 'the token has expired');
        // This key does not verify the token's signature, so try the next candidate key.
        if (error instanceof errors.JWSSignatureVerificationFailed || error instanceof TypeError) continue;
        throw error;
      }
    }
    throw new TrunklineError('UNAUTHENTICATED');
  }
}

/**
 * Selects the keys that may have signed a token: the keys that match its `kid`, or else the keys without an ID. A token
 * without a `kid` may match any key.
 */
function candidates(keys: readonly PublicKey[], token: string): readonly PublicKey[] {
  const header = JSON.parse(Buffer.from(token.slice(0, token.indexOf('.')), 'base64url').toString()) as {
    kid?: unknown;
    alg?: unknown;
  };
  const named = keys.filter(({ id }) => id !== undefined && id === header.kid);
  const found = named.length > 0 ? named : keys.filter(({ id }) => id === undefined || header.kid === undefined);
  return found.filter(({ algorithm }) => algorithm === undefined || algorithm === header.alg);
}
