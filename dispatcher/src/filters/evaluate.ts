import type { Attributes } from '@trunkline/proto';
import { Budget, failed, keysOf, kindOf, type Value } from './values.js';

/** What a filter sees of a message. */
export interface FilterInput {
  readonly tag: string;
  readonly key: string;
  readonly attrs: Attributes;
  /** Parsed JSON body; undefined when it is not JSON. A getter may parse it when a filter first looks at it. */
  readonly body: unknown;
}

export const NO_INPUT: FilterInput = Object.freeze({ tag: '', key: '', attrs: Object.freeze({}), body: undefined });

/** One evaluation: the message, the variables of the macros around, and how much work is left. */
export class Frame extends Budget {
  input: FilterInput = NO_INPUT;
  readonly locals: Value[] = [];
}

/** undefined: an absent field. FAILED: an error. Never throws but for a spent budget. */
export type Evaluate = (frame: Frame) => Value;

/** The variables of the macros around a node: their name at their slot. */
export type Scope = readonly string[];

export function unary(operand: Evaluate, apply: (value: Value, frame: Frame) => Value): Evaluate {
  return (frame) => {
    const value = operand(frame);
    return failed(value) ? value : apply(value, frame);
  };
}

export function binary(left: Evaluate, right: Evaluate, apply: (a: Value, b: Value, frame: Frame) => Value): Evaluate {
  return (frame) => {
    const a = left(frame);
    if (failed(a)) return a;
    const b = right(frame);
    return failed(b) ? b : apply(a, b, frame);
  };
}

/** What a macro goes through: the elements of a list, the keys of a map. */
export function iterable(value: Value): readonly Value[] | undefined {
  if (Array.isArray(value)) return value;
  return kindOf(value) === 'map' ? keysOf(value as object) : undefined;
}
