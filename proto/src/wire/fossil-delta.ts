// The Fossil delta format (PROTOCOL.md §35). The encoder's time is linear in the size of its input, whatever the content.

const DIGITS = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~';
/** Length of the shortest match, and of the blocks by which the base is indexed, in bytes. */
const BLOCK = 16;
/** Upper bound for the length of one insert command, one copy command and the checksum, without the inserted bytes. */
const COMMAND_BYTES = 32;

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** The sum of all big-endian 32-bit words, the last of which is padded with zeros. */
function checksum(bytes: Uint8Array): number {
  const view = viewOf(bytes);
  let sum = 0;
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) sum = (sum + view.getInt32(at)) | 0;
  for (let shift = 24; at < bytes.length; at++, shift -= 8) sum = (sum + (bytes[at]! << shift)) | 0;
  return sum >>> 0;
}

/**
 * Rebuilds a value in a new buffer, after `offset` unused bytes. Returns undefined if the delta is malformed, if the
 * buffer would be longer than `maxBytes`, or if the result does not have the delta's checksum.
 * @internal
 */
export function applyDelta(
  base: Uint8Array,
  delta: Uint8Array,
  offset: number,
  maxBytes: number,
): Uint8Array | undefined {
  let at = 0;
  /** Returns the character that ended the last number. */
  const command = () => String.fromCharCode(delta[at - 1] ?? 0);
  const number = (): number => {
    for (let value = 0; ;) {
      at++;
      const digit = DIGITS.indexOf(command());
      if (digit < 0) return value;
      value = value * 64 + digit;
    }
  };
  const length = offset + number();
  if (command() !== '\n' || length > maxBytes) return undefined;
  const target = new Uint8Array(length);
  for (let filled = offset; ;) {
    const count = number();
    let part: Uint8Array;
    if (command() === ';') return filled === length && count === checksum(target.subarray(offset)) ? target : undefined;
    if (command() === ':') {
      part = delta.subarray(at, at + count);
      at += count;
    } else if (command() === '@') {
      const from = number();
      if (command() !== ',') return undefined;
      part = base.subarray(from, from + count);
    } else return undefined;
    if (part.length !== count || filled + count > length) return undefined;
    target.set(part, filled);
    filled += count;
  }
}

function hashAt(view: DataView, at: number): number {
  let hash = Math.imul(view.getInt32(at, true), 0x9e3779b1);
  hash = Math.imul(((hash << 13) | (hash >>> 19)) ^ view.getInt32(at + 4, true), 0x85ebca6b);
  hash = Math.imul(((hash << 13) | (hash >>> 19)) ^ view.getInt32(at + 8, true), 0xc2b2ae35);
  return Math.imul(((hash << 13) | (hash >>> 19)) ^ view.getInt32(at + 12, true), 0x9e3779b1);
}

/**
 * Returns the number of equal bytes that follow the two offsets.
 * @internal
 */
export function matchLength(one: DataView, from: number, other: DataView, at: number): number {
  const limit = Math.min(one.byteLength - from, other.byteLength - at);
  let length = 0;
  while (length + 4 <= limit && one.getInt32(from + length, true) === other.getInt32(at + length, true)) length += 4;
  while (length < limit && one.getUint8(from + length) === other.getUint8(at + length)) length++;
  return length;
}

class DeltaWriter {
  length = 0;

  constructor(readonly bytes: Uint8Array) {}

  number(value: number, command: string): void {
    let shift = 30;
    while (shift > 0 && value >>> shift === 0) shift -= 6;
    for (; shift >= 0; shift -= 6) this.bytes[this.length++] = DIGITS.charCodeAt((value >>> shift) & 63);
    this.bytes[this.length++] = command.charCodeAt(0);
  }

  /** Returns false if the bytes and the next commands might not fit. */
  insert(source: Uint8Array, start: number, end: number): boolean {
    if (this.length + end - start + COMMAND_BYTES > this.bytes.length) return false;
    if (end === start) return true;
    this.number(end - start, ':');
    this.bytes.set(source.subarray(start, end), this.length);
    this.length += end - start;
    return true;
  }
}

/**
 * Returns the delta that turns `base` into `target`, or undefined if it would not be shorter than `target`.
 * @internal
 */
export function createDelta(base: Uint8Array, target: Uint8Array): Uint8Array | undefined {
  const [old, now] = [viewOf(base), viewOf(target)];
  const shift = Math.min(31, Math.clz32(base.length >>> 3));
  const blocks = new Int32Array(2 ** (32 - shift));
  for (let at = 0; at + BLOCK <= base.length; at += BLOCK) blocks[hashAt(old, at) >>> shift] = at;
  const writer = new DeltaWriter(new Uint8Array(target.length));
  writer.number(target.length, '\n');
  let written = 0;
  // Most changes leave the rest of a value in place, so try the distance of the previous match before the index.
  let distance = 0;
  for (let at = 0; at + BLOCK <= target.length;) {
    let from = at + distance;
    let length = base[from] === target[at] ? matchLength(old, from, now, at) : 0;
    if (length < BLOCK) {
      from = blocks[hashAt(now, at) >>> shift]!;
      length = base[from] === target[at] ? matchLength(old, from, now, at) : 0;
    }
    if (length < BLOCK) {
      at++;
      continue;
    }
    for (; at > written && from > 0 && base[from - 1] === target[at - 1]; length++) {
      at--;
      from--;
    }
    if (!writer.insert(target, written, at)) return undefined;
    writer.number(length, '@');
    writer.number(from, ',');
    distance = from - at;
    at += length;
    written = at;
  }
  if (!writer.insert(target, written, target.length)) return undefined;
  writer.number(checksum(target), ';');
  return writer.bytes.slice(0, writer.length);
}
