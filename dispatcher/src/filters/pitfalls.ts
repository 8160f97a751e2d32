// Operations that are valid, but whose result depends on how a message happens to write a number.
import type { ASTNode } from '@marcbachmann/cel-js';
import type { Frame } from './evaluate.js';
import { toDouble } from './functions.js';
import { FAILED, kindOf, numeric, type Value } from './values.js';

export const INTEGER_DIVISION =
  'a filter divided two integers and dropped the remainder, so it may miss messages with round numbers: write double(a) / b, or int(a) / int(b) if that is intended';
export const STRING_AS_NUMBER =
  'a filter used a string as a number or compared the two, so it may select the wrong messages: convert the string with double(), as in double(body.price) > 100';

/** A filter's first messages with a pitfall are all checked. Later ones are sampled, so that a correct filter stays fast. */
const ALWAYS_CHECKED = 1000;
const CHECK_EVERY = 101;

/**
 * Returns a function to call with the outcome of an evaluation that has met a pitfall. It warns once, if a remedy
 * reverses that outcome.
 */
export function pitfallCheck(frame: Frame, evaluate: () => unknown, warn: (pitfall: string) => void) {
  let count = 0;
  let found: string | undefined;
  return (hasMatched: boolean): void => {
    if (found === undefined && (++count <= ALWAYS_CHECKED || count % CHECK_EVERY === 0)) {
      found = [STRING_AS_NUMBER, INTEGER_DIVISION].find((pitfall) => {
        frame.remedied = pitfall;
        return evaluate() === !hasMatched;
      });
      frame.remedied = undefined;
      if (found !== undefined) warn(found);
    }
    frame.hasPitfall = false;
  };
}

/** Converts a string that `double()` accepts, and returns any other value as it is. */
export function asNumber(value: Value): Value {
  const converted = typeof value === 'string' ? toDouble(value) : value;
  return converted === FAILED ? value : converted;
}

export function mixesStringAndNumber(a: Value, b: Value): boolean {
  return typeof a === 'string' ? numeric(b) !== undefined : typeof b === 'string' && numeric(a) !== undefined;
}

/** Whether a successful division has dropped a remainder. */
export function isTruncated(a: Value, b: Value, quotient: Value): boolean {
  if (kindOf(quotient) === 'double') return false;
  if (typeof a === 'number' && typeof b === 'number') return a % b !== 0;
  return BigInt(numeric(a)!) % BigInt(numeric(b)!) !== 0n;
}

/** Whether the filter itself determines the type of a numeric expression, whatever the message contains. */
export function hasFixedType(node: ASTNode): boolean {
  switch (node.op) {
    case 'value':
    case '%':
      return true;
    case 'call':
    case 'rcall':
      return node.args[0] !== 'dyn';
    case '-_':
      return hasFixedType(node.args);
    case '+':
    case '-':
    case '*':
    case '/':
      return node.args.every(hasFixedType);
    default:
      return false;
  }
}
