import { sameBytes } from '@trunkline/proto/internal';

/** Deeper values count as different, which also ends the comparison of values with cycles. */
const MAX_DEPTH = 64;

/**
 * Whether two decoded values are known to be equal. Instances of other classes may have hidden state, and never are.
 */
export function isSameValue(one: unknown, other: unknown, depth = 0): boolean {
  if (Object.is(one, other)) return true;
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return false;
  const prototype = Object.getPrototypeOf(one);
  if (depth === MAX_DEPTH || prototype !== Object.getPrototypeOf(other)) return false;
  if (one instanceof Uint8Array) return sameBytes(one, other as Uint8Array);
  if (one instanceof Date) return one.getTime() === (other as Date).getTime();
  if (prototype !== Object.prototype && prototype !== Array.prototype && prototype !== null) return false;
  const names = Object.keys(one);
  const member = (value: object, name: string) => (value as Record<string, unknown>)[name];
  return (
    names.length === Object.keys(other).length &&
    names.every((name) => Object.hasOwn(other, name) && isSameValue(member(one, name), member(other, name), depth + 1))
  );
}
