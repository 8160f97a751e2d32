import type { ASTNode } from '@marcbachmann/cel-js';
import { TrunklineError } from '@trunkline/proto';
import { compile } from './compile.js';
import { children, FilterCompileError, parseFilter, UnavailableName } from './environment.js';
import { END_OF_VALUES, type Evaluate, Frame } from './evaluate.js';
import { DEFAULT_MAX_FILTER_LENGTH } from './filter.js';
import { FilterSource } from './source.js';
import { checkTypes, type TypeKind } from './types.js';
import type { Value } from './values.js';

/** Maximum evaluation steps per row. Lower than the budget per message, because a list may have 100,000 rows. */
const MAX_CONDITION_STEPS = 2000;

/**
 * A filter expression over named values instead of message fields. It selects the rows of a list, or the requests
 * that a role allows.
 */
export class Condition {
  /** Names of the values that the expression reads. */
  readonly names: readonly string[];
  private readonly evaluate: Evaluate;
  private readonly frame = new Frame();

  /**
   * @param types The available value names and their types.
   * @param maxSteps Maximum number of steps per evaluation.
   * @throws TrunklineError FILTER_INVALID with a 1-based `position` in UTF-16 code units.
   */
  constructor(
    text: string,
    types: Readonly<Record<string, TypeKind>>,
    private readonly maxSteps = MAX_CONDITION_STEPS,
  ) {
    if (text.length > DEFAULT_MAX_FILTER_LENGTH) {
      const message = `the filter has ${text.length} characters; the maximum is ${DEFAULT_MAX_FILTER_LENGTH}`;
      throw new TrunklineError('FILTER_INVALID', message, { position: DEFAULT_MAX_FILTER_LENGTH + 1 });
    }
    const source = new FilterSource(text);
    try {
      const root = parseFilter(source.text);
      checkTypes(root, types);
      this.names = namesIn(root).filter((name) => Object.hasOwn(types, name));
      this.evaluate = compile(root, [...this.names, END_OF_VALUES]);
    } catch (error) {
      if (!(error instanceof FilterCompileError)) throw error;
      const known = error instanceof UnavailableName ? `; available names: ${Object.keys(types).join(', ')}` : '';
      throw error.at(source.offsetOf(error.offset) + 1, known);
    }
  }

  /**
   * Tests whether a row matches. Never throws, because an evaluation error counts as no match.
   * @param readers One function per entry of `names`, each returning that value for the given row.
   */
  matches<Row, At>(readers: readonly ((row: Row, at: At) => unknown)[], row: Row, at: At): boolean {
    const { frame } = this;
    for (let slot = 0; slot < readers.length; slot++) frame.locals[slot] = readers[slot]!(row, at) as Value;
    frame.left = this.maxSteps;
    try {
      return this.evaluate(frame) === true;
    } catch {
      return false;
    }
  }
}

/** Returns the distinct identifiers in a syntax tree. */
function namesIn(root: ASTNode): string[] {
  const names = new Set<string>();
  const open = [root];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    if (node.op === 'id') names.add(node.args);
    open.push(...children(node));
  }
  return [...names];
}
