import { HEADER_BYTES, type Header, writeHeader } from './header.js';

/**
 * Encodes a batch that contains a single message.
 * @internal
 */
export function singleMessage(header: Header, bytes?: Uint8Array): Uint8Array {
  const batch = new Uint8Array(HEADER_BYTES + (bytes?.length ?? 0));
  writeHeader(batch, 0, batch.length, header);
  if (bytes !== undefined) batch.set(bytes, HEADER_BYTES);
  return batch;
}

/** @internal */
export function sameBytes(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  for (let index = 0; index < left.length; index++) if (left[index] !== right[index]) return false;
  return true;
}

/** @internal */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
