// Finds references such as `claims.org.id` in a syntax tree.
import type { ASTNode } from '@marcbachmann/cel-js';
import { children } from './environment.js';

export const NAME = 'claims';
export const MACROS = new Set(['all', 'exists', 'exists_one', 'filter', 'map']);

/** Splits `x.a["b"]` into `x` and the names `a` and `b`. */
export function memberPath(node: ASTNode): { root: ASTNode; path: string[] } {
  const path: string[] = [];
  let root = node;
  for (let name = memberName(root); name !== undefined; name = memberName(root)) {
    path.unshift(name);
    root = children(root)[0]!;
  }
  return { root, path };
}

export function isVariable(node: ASTNode | undefined, name: string): boolean {
  return node?.op === 'id' && node.args === name;
}

/** Returns the name in `x.name` or `x["name"]`, or undefined for any other expression. */
function memberName(node: ASTNode): string | undefined {
  if (node.op === '.') return node.args[1];
  const index = node.op === '[]' ? node.args[1] : undefined;
  return index?.op === 'value' && typeof index.args === 'string' ? index.args : undefined;
}
