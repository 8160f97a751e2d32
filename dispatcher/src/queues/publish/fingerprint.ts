// The fingerprints by which a queue distinguishes a retry from a reused ID (PROTOCOL.md §24.2).
import { HEADER_BYTES, metaStart, OFFSET, readU32, writeU32 } from '@trunkline/proto/internal';

/** Size of the header extension that holds the second hash. */
export const EXTENSION_BYTES = 4;

/**
 * The hash of a message's content, or 0 for none. Content with a trace context has a second hash without it. Stores
 * written up to 1.4.0 hold only the exact one, so it must not change.
 */
export type Fingerprint = number | { readonly exact: number; readonly untraced: number };

export const fingerprintOf = (exact: number, untraced = exact): Fingerprint =>
  exact === untraced ? exact : { exact, untraced };
export const exactOf = (value: Fingerprint): number => (typeof value === 'number' ? value : value.exact);
export const untracedOf = (value: Fingerprint): number => (typeof value === 'number' ? value : value.untraced);

export const matches = (a: Fingerprint, b: Fingerprint): boolean =>
  exactOf(a) === exactOf(b) || untracedOf(a) === untracedOf(b);

export function readFingerprint(bytes: Uint8Array, at: number): Fingerprint {
  const exact = readU32(bytes, at + OFFSET.generation);
  const isExtended = exact !== 0 && metaStart(bytes, at) === at + HEADER_BYTES + EXTENSION_BYTES;
  return isExtended ? fingerprintOf(exact, readU32(bytes, at + HEADER_BYTES)) : exact;
}

/** Sets the fingerprint of a message. Returns the message, or a copy if it needs the extension. */
export function withFingerprint(message: Uint8Array, fingerprint: Fingerprint): Uint8Array {
  writeU32(message, OFFSET.generation, exactOf(fingerprint));
  if (typeof fingerprint === 'number') return message;
  const extended = withHeaderOf(HEADER_BYTES + EXTENSION_BYTES, message, 0);
  writeU32(extended, HEADER_BYTES, fingerprint.untraced);
  return extended;
}

/** Returns a copy to store, so that the extension counts toward no limit of the queue. */
export const withoutExtension = (bytes: Uint8Array, at: number): Uint8Array => withHeaderOf(HEADER_BYTES, bytes, at);

function withHeaderOf(size: number, bytes: Uint8Array, at: number): Uint8Array {
  const content = bytes.subarray(metaStart(bytes, at), at + readU32(bytes, at));
  const copy = new Uint8Array(size + content.length);
  copy.set(bytes.subarray(at, at + HEADER_BYTES));
  copy.set(content, size);
  writeU32(copy, OFFSET.length, copy.length);
  copy[OFFSET.words] = size / 4;
  return copy;
}
