import type { Attributes } from '@trunkline/proto';
import { Budget, failed, keysOf, kindOf, type Value } from './values.js';

/**
 * Maximum number of steps per filter evaluation, at about one step per operator or element. A message that exceeds the
 * limit does not match.
 */
export const MAX_FILTER_STEPS = 200_000;

/** The fields of a message that a filter can read. */
export interface FilterInput {
  readonly tag: string;
  readonly key: string;
  readonly attrs: Attributes;
  /**
   * The parsed JSON body, or undefined if the body is not JSON. May be a getter that parses the body on first access.
   */
  readonly body: unknown;
  /** Size of the unparsed body, in bytes. */
  readonly bodyLength?: number;
}

export const NO_INPUT: FilterInput = Object.freeze({ tag: '', key: '', attrs: Object.freeze({}), body: undefined });

/**
 * State of one filter evaluation: the message, the variables of the enclosing macros, and the remaining step budget.
 */
export class Frame extends Budget {
  input: FilterInput = NO_INPUT;
  readonly locals: Value[] = [];
  /** Whether the evaluation has met one of the operations in `pitfalls.ts`. */
  hasPitfall = false;
  /** The pitfall whose remedy this evaluation applies, to find out whether that changes the result. */
  remedied: string | undefined = undefined;
  /** Called for the first body that the filter reads and that is not JSON. */
  onOpaqueBody: (() => void) | undefined = undefined;

  readBody(): unknown {
    const { body } = this.input;
    // Tombstones and other empty bodies are normal in a stream of JSON.
    if (body === undefined && this.onOpaqueBody !== undefined && this.input.bodyLength) {
      this.onOpaqueBody();
      this.onOpaqueBody = undefined;
    }
    return body;
  }

  /** Notes a pitfall, and returns whether to apply its remedy. */
  remedies(pitfall: string): boolean {
    this.hasPitfall = true;
    return this.remedied === pitfall;
  }
}

/**
 * A compiled filter expression. Returns undefined if a field is missing, and the `FAILED` marker on an evaluation
 * error. Throws only if the evaluation exceeds its step limit.
 */
export type Evaluate = (frame: Frame) => Value;

/**
 * Names of the loop variables in scope, such as `x` in `list.all(x, …)`. A name's index is the position of its value in
 * `Frame.locals`.
 */
export type Scope = readonly string[];

/** Ends the named values of a condition, which precede the loop variables in its scope. No variable has this name. */
export const END_OF_VALUES = '';

/** Returns the number of enclosing macros. */
export const depthOf = (scope: Scope): number => scope.length - 1 - scope.indexOf(END_OF_VALUES);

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

/** Returns the values that a macro iterates over: the elements of a list or the keys of a map. */
export function iterable(value: Value): readonly Value[] | undefined {
  if (Array.isArray(value)) return value;
  return kindOf(value) === 'map' ? keysOf(value as object) : undefined;
}
