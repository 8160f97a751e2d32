// Finds the conditions of a filter that an index can look up.
import type { ASTNode } from '@marcbachmann/cel-js';
import { compile } from './compile.js';
import { children, mentions } from './environment.js';
import { type Evaluate, type FilterInput, Frame, MAX_FILTER_STEPS, NO_INPUT } from './evaluate.js';
import { type ValueKey, valueKey } from './value-map.js';
import { FAILED, type Value } from './values.js';

/** The variables of a filter, ordered by the cost of reading them. */
const VARIABLES = ['key', 'tag', 'attrs', 'body'];
/** Maximum number of steps for computing a constant, such as `"user-" + claims.sub`. */
const MAX_CONSTANT_STEPS = 1000;

/** The key, the tag, an attribute or a part of the body, optionally converted as in `string(body.id)`. */
export interface Field {
  /** The same for all spellings of the field, such as `body.id` and `body["id"]`. */
  readonly name: string;
  readonly variable: string;
  /** Returns undefined if the field is absent, and `FAILED` for an evaluation error. Never throws. */
  read(input: FilterInput): Value;
}

/** The condition that a field equals a constant. */
export interface Equality {
  readonly field: Field;
  readonly value: ValueKey;
}

export const KEY: Field = { name: 'key', variable: 'key', read: (input) => input.key };
export const TAG: Field = { name: 'tag', variable: 'tag', read: (input) => input.tag };

const frame = new Frame();

function evaluated(evaluate: Evaluate, input: FilterInput, steps: number): Value {
  frame.input = input;
  frame.left = steps;
  try {
    return evaluate(frame);
  } catch {
    return FAILED;
  } finally {
    frame.input = NO_INPUT;
  }
}

/** Returns the value of an expression that does not depend on the message, and that can cause no warning. */
function constantOf(node: ASTNode): Value {
  if (mentions(node, VARIABLES)) return undefined;
  frame.hasPitfall = false;
  const value = evaluated(compile(node, []), NO_INPUT, MAX_CONSTANT_STEPS);
  return frame.hasPitfall ? undefined : value;
}

/** Returns a field's variable, followed by the selections and functions that are applied to it. */
function stepsOf(node: ASTNode): string[] | undefined {
  if (node.op === 'id') return VARIABLES.includes(node.args) ? [node.args] : undefined;
  const step = lastStepOf(node);
  const before = step === undefined ? undefined : stepsOf(children(node)[0]!);
  return before && [...before, step!];
}

function lastStepOf(node: ASTNode): string | undefined {
  if (node.op === '.') return `[${JSON.stringify(node.args[1])}]`;
  if (node.op === '[]') {
    const index = constantOf(node.args[1]);
    return typeof index === 'string' || Number.isSafeInteger(index) ? `[${JSON.stringify(index)}]` : undefined;
  }
  const isUnary = (node.op === 'call' || node.op === 'rcall') && children(node).length === 1;
  return isUnary ? `.${node.args[0]}()` : undefined;
}

function fieldOf(node: ASTNode): Field | undefined {
  const steps = stepsOf(node);
  if (steps === undefined) return undefined;
  const name = steps.join('');
  if (name === KEY.name) return KEY;
  if (name === TAG.name) return TAG;
  const evaluate = compile(node, []);
  return { name, variable: steps[0]!, read: (input) => evaluated(evaluate, input, MAX_FILTER_STEPS) };
}

/** Recognizes `FIELD == CONSTANT` in a valid filter, with the operands in either order. */
export function equalityOf(node: ASTNode): Equality | undefined {
  if (node.op !== '==') return undefined;
  const [left, right] = node.args;
  const [read, constant] = mentions(left, VARIABLES) ? [left, right] : [right, left];
  const value = valueKey(constantOf(constant));
  const field = value === undefined ? undefined : fieldOf(read);
  return field && { field, value: value! };
}

/** Returns the string that a condition requires as the key or the tag, if it does. */
export function requiredText(node: ASTNode, field: Field): string | undefined {
  if (node.op !== '==') return undefined;
  const at = node.args.findIndex((operand) => operand.op === 'id' && operand.args === field.name);
  const value = at < 0 ? undefined : constantOf(node.args[1 - at]!);
  return typeof value === 'string' ? value : undefined;
}

/** Orders equalities by the cost of their fields, and filters with the same fields alike. */
export function byField({ field: a }: Equality, { field: b }: Equality): number {
  const order = VARIABLES.indexOf(a.variable) - VARIABLES.indexOf(b.variable);
  return order || Number(a.name > b.name) - Number(a.name < b.name);
}
