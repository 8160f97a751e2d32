import { writeJson } from './json.js';

/**
 * Identifies the JSON Schema of a body by the upper 53 bits of the 64-bit FNV-1a hash of its text (PROTOCOL.md §51).
 * @internal
 */
export function bodyIdOf(schema: unknown): number {
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(writeJson(schema)))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return Number(hash >> 11n);
}
