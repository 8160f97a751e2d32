import { isObject } from '../../options/json.js';
import type { MessageMatch } from '../kinds/values.js';
import { Digits } from './document.js';

/** An element of an array or a member of an object, with its index or name. */
export interface Member {
  readonly name: string | number;
  readonly value: unknown;
}

/** A JSON Pointer (RFC 6901) in which `*` stands for every element of an array or member of an object. */
export class Pointer {
  readonly steps: readonly string[];
  readonly hasStar: boolean;

  constructor(readonly text = '') {
    this.steps = text
      .split('/')
      .slice(1)
      .map((step) => step.replaceAll('~1', '/').replaceAll('~0', '~'));
    this.hasStar = this.steps.includes('*');
  }

  /** Returns the first selected value, or undefined if there is none. */
  first(root: unknown): unknown {
    if (this.hasStar) return this.all(root)?.[0]?.value;
    let value = root;
    for (const step of this.steps) value = childOf(value, step);
    return value;
  }

  /** Returns all selected values. An empty array or `null` is an empty list, but any other shape yields undefined. */
  all(root: unknown): Member[] | undefined {
    let found: Member[] = [{ name: '', value: root }];
    for (const step of this.steps) {
      const next: Member[] = [];
      let isMatched = found.length === 0;
      for (const { value } of found) isMatched = collect(value, step, next) || isMatched;
      if (!isMatched) return undefined;
      found = next;
    }
    return found;
  }
}

export function childrenOf(parent: unknown, step: string): Member[] {
  const found: Member[] = [];
  collect(parent, step, found);
  return found;
}

/** Appends what one step selects. Returns false if the value does not have the shape that the step expects. */
function collect(parent: unknown, step: string, found: Member[]): boolean {
  if (step !== '*') {
    const value = childOf(parent, step);
    return value !== undefined && found.push({ name: step, value }) > 0;
  }
  if (Array.isArray(parent)) for (let name = 0; name < parent.length; name++) found.push({ name, value: parent[name] });
  else if (isContainer(parent)) for (const [name, value] of Object.entries(parent)) found.push({ name, value });
  else return parent === null;
  return true;
}

const isContainer = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !(value instanceof Digits);

function childOf(parent: unknown, name: string): unknown {
  return isContainer(parent) && Object.hasOwn(parent, name) ? (parent as Record<string, unknown>)[name] : undefined;
}

/** Returns a string, a number or a boolean as text, and undefined for any other value. */
export const scalarText = (value: unknown): string | undefined =>
  value === undefined || value === null || Array.isArray(value) || (isObject(value) && !(value instanceof Digits))
    ? undefined
    : String(value);

const isSame = (found: unknown, wanted: unknown): boolean =>
  found instanceof Digits ? found.text === String(wanted) || Number(found.text) === wanted : found === wanted;

type Test = (value: unknown) => boolean;

/** With `*`, one element that passes is enough. A negation therefore holds only if no element has the value. */
function compileCondition(pointer: Pointer, condition: unknown): Test {
  const holds = (test: Test): Test =>
    pointer.hasStar
      ? (root) => pointer.all(root)?.some(({ value }) => test(value)) === true
      : (root) => test(pointer.first(root));
  if (Array.isArray(condition)) return holds((found) => condition.some((wanted) => isSame(found, wanted)));
  if (!isObject(condition)) return holds((found) => isSame(found, condition));
  if (condition.exists === true) return holds((found) => found !== undefined && found !== null);
  const opposite = compileCondition(pointer, 'not' in condition ? condition.not : { exists: true });
  return (root) => !opposite(root);
}

/** Returns a test for whether a value meets all the given conditions. */
export function compileMatch(wanted: MessageMatch = {}): Test {
  const tests = Object.entries(wanted).map(([text, condition]) => compileCondition(new Pointer(text), condition));
  return tests.length === 0 ? () => true : (root) => tests.every((test) => test(root));
}
