// Finds the fields of the body that a filter reads.
import type { ASTNode } from '@marcbachmann/cel-js';
import { MACROS } from './claim-paths.js';
import { children, parseFilter } from './environment.js';
import { FilterSource } from './source.js';

/** Stands for an item of a list, or a field whose name is computed. */
export const ANY_MEMBER = Symbol('any member');

export type BodyPath = readonly (string | typeof ANY_MEMBER)[];

/** The part of the body that each variable stands for. */
type Scope = ReadonlyMap<string, BodyPath | undefined>;

const stepOf = (index: ASTNode) => (index.op === 'value' && typeof index.args === 'string' ? index.args : ANY_MEMBER);

/** @param filter A valid filter. */
export function bodyPathsOf(filter: string): BodyPath[] {
  const paths: BodyPath[] = [];
  const read = (parent: BodyPath | undefined, step: BodyPath[number]): BodyPath | undefined => {
    if (parent !== undefined && step !== ANY_MEMBER) paths.push([...parent, step]);
    return parent && [...parent, step];
  };
  /** Returns the part of the body that a node evaluates to, if it is one. */
  const visit = (node: ASTNode, scope: Scope): BodyPath | undefined => {
    if (node.op === 'id') return scope.get(node.args);
    if (node.op === '.') return read(visit(node.args[0], scope), node.args[1]);
    if (node.op === 'rcall' && MACROS.has(node.args[0])) {
      const list = visit(node.args[1], scope);
      const [variable, ...expressions] = node.args[2];
      const inner = new Map(scope).set(String(variable!.args), read(list, ANY_MEMBER));
      for (const expression of expressions) visit(expression, inner);
      return node.args[0] === 'filter' ? list : undefined;
    }
    const [first, second] = children(node).map((child) => visit(child, scope));
    if (node.op === '[]') return read(first, stepOf(node.args[1]));
    if (node.op === 'in') read(second, stepOf(node.args[0]));
    return node.op === 'call' && node.args[0] === 'dyn' ? first : undefined;
  };
  visit(parseFilter(new FilterSource(filter).text), new Map([['body', []]]));
  return paths;
}
