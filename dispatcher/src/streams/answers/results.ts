// The result of a call is the last response of its stream. A caller whose filter withholds that response must not take
// an earlier one for it (PROTOCOL.md §28.1).
import { bodyStart, Flag, OFFSET, readU32 } from '@trunkline/proto/internal';
import type { Lane } from '../delivery/lane.js';
import { passes } from '../delivery/visible-keys.js';

/** Whether the response at offset `at` can be a result. Dispatchers create empty tombstones, which cannot. */
function mayBeResult(buffer: Uint8Array, at: number): boolean {
  const flags = buffer[at + OFFSET.flags]! & (Flag.REMOVED | Flag.FINAL);
  return flags !== Flag.REMOVED || bodyStart(buffer, at) < at + readU32(buffer, at);
}

/** Returns the last of consecutive responses that can be a result, without copying. */
export function findResult(buffer: Uint8Array, start: number, end: number): Uint8Array | undefined {
  let last = -1;
  for (let at = start; at < end; at += readU32(buffer, at)) if (mayBeResult(buffer, at)) last = at;
  return last < 0 ? undefined : buffer.subarray(last, last + readU32(buffer, last));
}

/** Like `findResult`, but returns a copy. */
export function lastResult(buffer: Uint8Array, start: number, end: number): Uint8Array | undefined {
  const result = findResult(buffer, start, end);
  return result && new Uint8Array(result);
}

/** Whether the lane's filter withholds the last response of its stream. */
export function hidesResult({ stream, options: { filter } }: Lane): boolean {
  if (filter === undefined) return false;
  const result = stream.specialLanes!.result ?? (stream.answerLog?.isWhole ? stream.answerLog.lastResult() : undefined);
  return result !== undefined && !passes(filter, result);
}
