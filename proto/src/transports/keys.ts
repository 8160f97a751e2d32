import { createHmac, createPrivateKey, createPublicKey, diffieHellman, timingSafeEqual } from 'node:crypto';

/**
 * An error in a key file. The message never quotes the file's content, which might be a misplaced secret key.
 * @internal
 */
export type KeyFault = { readonly line: number; readonly message: string };

const digits = '0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#';
const KEY_BYTES = 32;
const KEY_TEXT = 40;

/**
 * Encodes bytes as Z85 (ZeroMQ RFC 32). The length must be a multiple of 4.
 * @internal
 */
export function z85(bytes: Uint8Array): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let text = '';
  for (let offset = 0; offset < bytes.length; offset += 4) {
    const value = view.getUint32(offset);
    for (const unit of [52200625, 614125, 7225, 85, 1]) text += digits[Math.floor(value / unit) % 85];
  }
  return text;
}

/**
 * Decodes a Z85 key to its 32 bytes. Returns undefined if the value is not a valid key.
 * @internal
 */
export function curveKeyBytes(text: unknown): Uint8Array | undefined {
  if (typeof text !== 'string' || text.length !== KEY_TEXT) return undefined;
  const bytes = new Uint8Array(KEY_BYTES);
  const view = new DataView(bytes.buffer);
  for (let group = 0; group < KEY_BYTES / 4; group++) {
    let value = 0;
    for (const digit of text.slice(group * 5, group * 5 + 5)) {
      const place = digits.indexOf(digit);
      if (place < 0) return undefined;
      value = value * 85 + place;
    }
    if (value > 0xffff_ffff) return undefined;
    view.setUint32(group * 4, value);
  }
  return bytes;
}

/** DER prefixes of an X25519 private key (PKCS #8) and public key (SubjectPublicKeyInfo). */
const pkcs8 = Buffer.from('302e020100300506032b656e04220420', 'hex');
const spki = Buffer.from('302a300506032b656e032100', 'hex');

function privateKeyOf(bytes: Uint8Array) {
  return createPrivateKey({ key: Buffer.concat([pkcs8, bytes]), format: 'der', type: 'pkcs8' });
}

/** Domain separator included in every key proof, so that the proof cannot be used for another purpose. */
const PROOF_OF = 'trunkline HELLO ';

/**
 * Computes a proof that this side owns `secretKey`, as an HMAC keyed with the X25519 shared secret. Only the owner of
 * the public key `to` (Z85 or bytes) can verify it. Returns undefined if either key is invalid.
 * @param nonce Session nonce, which binds the proof to one session.
 * @internal
 */
export function proveKey(secretKey: string, to: string | Uint8Array, nonce: Uint8Array): Uint8Array | undefined {
  const secret = curveKeyBytes(secretKey);
  const other = typeof to === 'string' ? curveKeyBytes(to) : to;
  if (secret === undefined || other?.length !== KEY_BYTES) return undefined;
  try {
    const publicKey = createPublicKey({ key: Buffer.concat([spki, other]), format: 'der', type: 'spki' });
    const shared = diffieHellman({ privateKey: privateKeyOf(secret), publicKey });
    return new Uint8Array(createHmac('sha256', shared).update(PROOF_OF).update(nonce).digest());
  } catch {
    // X25519 rejects low-order public keys, which would yield the same shared secret for everyone.
    return undefined;
  }
}

/**
 * Verifies a peer's proof that it owns the secret key for the public key `key`.
 * @internal
 */
export function hasKey(
  secretKey: string,
  { key, proof, nonce }: { readonly key: Uint8Array; readonly proof: Uint8Array; readonly nonce: Uint8Array },
): boolean {
  const expected = proveKey(secretKey, key, nonce);
  return expected !== undefined && expected.length === proof.length && timingSafeEqual(expected, proof);
}

/**
 * Derives the public key from a secret key. Returns undefined if the secret key is invalid.
 * @internal
 */
export function publicKeyOf(secretKey: unknown): string | undefined {
  const bytes = curveKeyBytes(secretKey);
  if (bytes === undefined) return undefined;
  const key = privateKeyOf(bytes);
  return z85(createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(spki.length));
}

/**
 * Parses a key file with one key per line. Blank lines are ignored, and `#` starts a comment at the beginning of a line
 * or after whitespace. No valid key starts with `#`, because that Z85 group would exceed 32 bits.
 * @internal
 */
export function parseKeys(text: string): { readonly keys: readonly string[] } | KeyFault {
  const keys: string[] = [];
  for (const [index, line] of text
    .replace(/^\ufeff/, '')
    .split(/\r\n|\n|\r/)
    .entries()) {
    const [first, rest] = splitFirstWord(line.trim());
    if (curveKeyBytes(first) !== undefined && (rest === '' || rest.startsWith('#'))) keys.push(first);
    else if (first !== '' && !first.startsWith('#')) {
      return { line: index + 1, message: 'expected a key of 40 characters (Z85)' };
    }
  }
  return { keys };
}

function splitFirstWord(line: string): [string, string] {
  const end = line.search(/\s/);
  return end < 0 ? [line, ''] : [line.slice(0, end), line.slice(end).trim()];
}

/**
 * Parses a key file that must contain exactly one key.
 * @internal
 */
export function parseKey(text: string): { readonly key: string } | KeyFault {
  const parsed = parseKeys(text);
  if (!('keys' in parsed)) return parsed;
  const [key] = parsed.keys;
  if (key !== undefined && parsed.keys.length === 1) return { key };
  return { line: 1, message: `the file has ${parsed.keys.length} keys instead of one` };
}
