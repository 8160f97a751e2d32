// Cuts the undeclared fields out of a JSON text. What remains is never encoded again, so every value keeps its digits.
import { TrunklineError } from '@trunkline/proto';
import type { Step } from '../params/failure.js';
import { isContainer, shortened } from '../params/rule.js';
import { BranchChoice, MAX_DEPTH } from './branch-choice.js';
import type { Branch, Container, Shape } from './shape.js';

const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
const LOWER_N = 0x6e;
const SPACE = 0x20;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

const stepText = (step: Step): string =>
  typeof step === 'string' && /^[A-Za-z_]\w*$/.test(step) ? `.${step}` : `[${JSON.stringify(step)}]`;

export const pathText = (path: readonly Step[]): string => shortened(`body${path.map(stepText).join('')}`);

/**
 * What an object must still have after the removal.
 * - `any`: one field, if it requires some. A program can be deployed after the dispatcher, and lack a new one.
 * - `required`: every required field. A row must not be null either, unless the schema allows it.
 * - `content`: also one field of a whole body that had some, because nothing else shows that it is the data.
 */
export type Expectation = 'any' | 'required' | 'content';

/** One pass over a text that `JSON.parse` has accepted. A repeated name is treated at each of its occurrences. */
export class Removal {
  /** The path of the first field that was removed. */
  firstRemoved: readonly Step[] | undefined = undefined;
  private readonly path: Step[] = [];
  private choice: BranchChoice | undefined = undefined;
  /** What remains of the text before `copied`. */
  private kept = '';
  private copied = 0;

  constructor(
    private readonly text: string,
    private readonly expected: Expectation,
  ) {}

  /**
   * Returns the text without the fields that the shape does not declare.
   * @param value The parsed text.
   * @throws TrunklineError BODY_INVALID
   */
  apply(shape: Shape, value: unknown): string {
    this.visit(shape, value, this.skipSpace(0));
    return this.copied === 0 ? this.text : this.kept + this.text.slice(this.copied);
  }

  /** Returns the end of the value that starts at `at`. */
  private visit(shape: Shape, value: unknown, at: number): number {
    if (shape.isOpen) return this.skipValue(at);
    const first = this.text.charCodeAt(at);
    if (first !== OPEN_OBJECT && first !== OPEN_ARRAY) {
      // A string in place of an object can hold that object's JSON, but null holds nothing.
      if (shape.scalar.length === 0 && first !== LOWER_N) throw this.misfit(shape, 'a single value');
      if (this.expected !== 'any' && first !== QUOTE) this.checkSingle(shape, first === LOWER_N);
      return this.skipValue(at);
    }
    const branch = this.branchOf(shape, first === OPEN_OBJECT ? 'object' : 'array', value);
    return branch.isOpen ? this.skipValue(at) : this.visitMembers(branch, value, at, first === OPEN_OBJECT);
  }

  /** A part that has failed must not pass for a row, nor the text `1.10` for a number. A field is not validated. */
  private checkSingle({ allowsNull, hasOnlyStrings, scalar }: Shape, isNull: boolean): void {
    const { path } = this;
    const isRow = path.length === 0 || (typeof path.at(-1) === 'number' && scalar.length === 0);
    if (isRow && isNull && !allowsNull) throw this.error('is null; if the source may send that, make it nullable');
    if (isRow && !isNull && hasOnlyStrings) throw this.error('is no JSON string, but the contract declares a string');
  }

  private branchOf(shape: Shape, container: Container, value: unknown): Branch {
    const branches = shape[container];
    const depth = this.path.length;
    if (depth > MAX_DEPTH) throw this.error(`is nested deeper than ${MAX_DEPTH} levels`);
    if (branches.length === 0) throw this.misfit(shape, `an ${container}`);
    if (branches.length === 1) return branches[0]!;
    this.choice ??= new BranchChoice(this.text.length);
    const branch = isContainer(value) ? this.choice.choose(branches, value, depth) : undefined;
    if (branch === undefined) throw this.error('matches no alternative of its union');
    return branch;
  }

  private visitMembers(branch: Branch, value: unknown, start: number, isObject: boolean): number {
    const { text, path } = this;
    let end = start + 1;
    let count = 0;
    let remaining = 0;
    let at = this.skipSpace(end);
    for (; text.charCodeAt(at) !== (isObject ? CLOSE_OBJECT : CLOSE_ARRAY); at = this.skipSpace(end), count++) {
      if (count > 0) {
        const next = this.skipSpace(at + 1);
        if (remaining === 0) {
          this.cut(end, at + 1);
          end = at + 1;
        }
        at = next;
      }
      let step: Step = count;
      if (isObject) {
        const nameEnd = this.skipString(at);
        step = text.slice(at + 1, nameEnd - 1);
        if (step.includes('\\')) step = JSON.parse(text.slice(at, nameEnd)) as string;
        at = this.skipSpace(this.skipSpace(nameEnd) + 1);
      }
      const shape = typeof step === 'string' ? branch.field(step) : branch.item(step);
      if (shape === undefined) {
        this.firstRemoved ??= [...path, step];
        end = this.cut(end, this.skipValue(at));
        continue;
      }
      remaining++;
      path.push(step);
      const isNested = (text.charCodeAt(at) | SPACE) === OPEN_OBJECT && isContainer(value);
      end = this.visit(shape, isNested ? (value as Record<Step, unknown>)[step] : undefined, at);
      path.pop();
    }
    if (isObject) this.checkRest(branch, value, count > 0 && remaining === 0);
    return at + 1;
  }

  /** An error object or an envelope must not pass for a result. */
  private checkRest({ required, names }: Branch, value: unknown, isEmptied: boolean): void {
    const { expected, path } = this;
    if (isEmptied && required.length > 0)
      throw this.error(`has none of its declared fields, such as ${JSON.stringify(required[0])}`);
    if (expected === 'any') return;
    const missing = required.find((name) => isContainer(value) && !Object.hasOwn(value, name));
    if (missing !== undefined)
      throw this.error(`lacks ${JSON.stringify(missing)}; if the source may omit it, make it optional`);
    if (isEmptied && expected === 'content' && path.length === 0 && names.size > 0)
      throw this.error('has only undeclared fields; if it is no error, declare one of them');
  }

  private cut(start: number, end: number): number {
    this.kept += this.text.slice(this.copied, start);
    this.copied = end;
    return end;
  }

  private skipSpace(start: number): number {
    let at = start;
    while (this.text.charCodeAt(at) <= SPACE) at++;
    return at;
  }

  private skipString(start: number): number {
    const { text } = this;
    for (let quote = text.indexOf('"', start + 1); ; quote = text.indexOf('"', quote + 1)) {
      let before = quote - 1;
      while (text.charCodeAt(before) === BACKSLASH) before--;
      if ((quote - before) % 2 === 1) return quote + 1;
    }
  }

  private skipValue(start: number): number {
    const { text } = this;
    let depth = 0;
    let at = start;
    while (at < text.length) {
      const code = text.charCodeAt(at);
      const isClosing = code === CLOSE_OBJECT || code === CLOSE_ARRAY;
      if (depth === 0 && (isClosing || code === COMMA || code <= SPACE)) break;
      if (isClosing) depth--;
      else if (code === OPEN_OBJECT || code === OPEN_ARRAY) depth++;
      at = code === QUOTE ? this.skipString(at) : at + 1;
    }
    return at;
  }

  private misfit({ object, array }: Shape, found: string): TrunklineError {
    const declared = object.length > 0 ? 'an object' : array.length > 0 ? 'an array' : 'a single value';
    return this.error(`is ${found}, but the contract declares ${declared}`);
  }

  private error(problem: string): TrunklineError {
    return new TrunklineError('BODY_INVALID', `${pathText(this.path)} ${problem}`);
  }
}
