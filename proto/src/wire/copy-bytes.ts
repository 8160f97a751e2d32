/** Up to this many bytes, a loop is faster than `TypedArray.set`. */
const SHORT = 16;
/** Up to this many bytes, a loop is faster for a partial copy, where `TypedArray.set` also needs a subarray. */
const SHORT_PART = 64;

/** Copies the first `length` bytes of `from` into `target` at offset `at`. */
export function copyBytes(from: Uint8Array, length: number, target: Uint8Array, at: number): void {
  const part = from.length !== length;
  if (length > (part ? SHORT_PART : SHORT)) target.set(part ? from.subarray(0, length) : from, at);
  else for (let index = 0; index < length; index++) target[at + index] = from[index]!;
}
