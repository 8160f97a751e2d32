import { encodeMessage, Flag, messageKey, OFFSET, readU32, readU53, Type } from '@trunkline/proto/internal';

/** Whether the response at offset `at` deletes its key. */
export const isTombstone = (buffer: Uint8Array, at = 0): boolean => (buffer[at + OFFSET.flags]! & Flag.REMOVED) !== 0;

/** Encodes a tombstone that carries nothing but its key. */
export function tombstone(
  key: string,
  header: { code: number; line: number; generation: number; sequence?: number },
): Uint8Array {
  return encodeMessage({ ...header, type: Type.RESPONSE, flags: Flag.REMOVED }, undefined, {
    key,
  });
}

/**
 * Returns a tombstone that stands in for the response at offset `at`, and reveals nothing of it but its key. It is never
 * final, because it is not the result of a call.
 */
export function tombstoneFor(buffer: Uint8Array, at: number): Uint8Array {
  return tombstone(messageKey(buffer, at), {
    code: readU32(buffer, at + OFFSET.code),
    line: readU32(buffer, at + OFFSET.line),
    generation: readU32(buffer, at + OFFSET.generation),
    sequence: readU53(buffer, at + OFFSET.sequence),
  });
}
