// Finds the fields of the body and the attributes that a filter reads.
import type { ASTNode } from '@marcbachmann/cel-js';
import { MACROS } from './claim-paths.js';
import { children, parseFilter } from './environment.js';
import { FilterSource } from './source.js';

/** Stands for an item of a list, or a field whose name is computed. */
export const ANY_MEMBER = Symbol('any member');

export type Step = string | typeof ANY_MEMBER;

/** Starts with `body` or `attrs`. */
export type FieldPath = readonly Step[];

export interface FieldRead {
  readonly path: FieldPath;
  /** Whether the absence of the field can make the filter match. A plain read of an absent field never does. */
  readonly opensIfAbsent: boolean;
}

/** The field that each variable stands for. */
type Scope = ReadonlyMap<string, FieldPath | undefined>;

const stepOf = (index: ASTNode) => (index.op === 'value' && typeof index.args === 'string' ? index.args : ANY_MEMBER);

/** @param filter A valid filter. */
export function fieldReadsOf(filter: string): FieldRead[] {
  const reads: FieldRead[] = [];
  const read = (parent: FieldPath | undefined, step: Step, opensIfAbsent = false): FieldPath | undefined => {
    if (parent === undefined) return undefined;
    const path: FieldPath = [...parent, step];
    if (step !== ANY_MEMBER || opensIfAbsent) reads.push({ path, opensIfAbsent });
    return path;
  };
  /**
   * Returns the field that a node evaluates to, if it is one.
   * @param isNested Whether the node is below another operator than `&&` and `||`, so that false can make a match.
   */
  const visit = (node: ASTNode, scope: Scope, isNested = true): FieldPath | undefined => {
    if (node.op === 'id') return scope.get(node.args);
    if (node.op === '.') return read(visit(node.args[0], scope), node.args[1]);
    if (node.op === 'rcall' && MACROS.has(node.args[0])) {
      const list = visit(node.args[1], scope);
      const [variable, ...expressions] = node.args[2];
      const item = read(list, ANY_MEMBER, isNested || node.args[0] !== 'exists');
      const inner = new Map(scope).set(String(variable!.args), item);
      for (const expression of expressions) visit(expression, inner);
      return node.args[0] === 'filter' ? list : undefined;
    }
    const isLogical = node.op === '&&' || node.op === '||';
    const [first, second] = children(node).map((child) => visit(child, scope, isNested || !isLogical));
    if (node.op === '[]') return read(first, stepOf(node.args[1]));
    if (node.op === 'in') read(second, stepOf(node.args[0]), isNested);
    const called = node.op === 'call' || node.op === 'rcall' ? node.args[0] : '';
    if (called === 'size') read(first, ANY_MEMBER, true);
    if ((called === 'has' || called === 'exists') && first) reads.push({ path: first, opensIfAbsent: isNested });
    return called === 'dyn' ? first : undefined;
  };
  const roots = new Map(['body', 'attrs'].map((name) => [name, [name]]));
  visit(parseFilter(new FilterSource(filter).text), roots, false);
  return reads;
}
