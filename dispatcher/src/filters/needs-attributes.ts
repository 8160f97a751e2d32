// Finds the filters that no message without attributes can match.
import type { ASTNode } from '@marcbachmann/cel-js';
import { children, FilterCompileError, parseFilter } from './environment.js';
import { FilterSource } from './source.js';

/** The operators whose result is unknown if that of any operand is. */
const STRICT = new Set(['==', '!=', '<', '<=', '>', '>=', 'in', '+', '-', '*', '/', '%', '!_', '-_', '.', '[]']);

const isAttrs = (node: ASTNode): boolean => node.op === 'id' && node.args === 'attrs';
const isPresenceTest = (node: ASTNode): boolean => node.op === 'call' && ['has', 'exists'].includes(node.args[0]);

/** Whether an expression is unknown without attributes. */
function isUnknown(node: ASTNode): boolean {
  if ((node.op === '.' || node.op === '[]') && isAttrs(node.args[0])) return true;
  if (node.op === '&&' || node.op === '||') return children(node).every(isUnknown);
  if (node.op === 'rcall') return isUnknown(node.args[1]);
  if (node.op === '?:') return isUnknown(node.args[0]);
  return (STRICT.has(node.op) || (node.op === 'call' && !isPresenceTest(node))) && children(node).some(isUnknown);
}

/** Whether an expression is unknown or false without attributes. */
function fails(node: ASTNode): boolean {
  if (node.op === '&&') return children(node).some(fails);
  if (node.op === '||') return children(node).every(fails);
  if (node.op === 'in' && isAttrs(node.args[1])) return true;
  return isPresenceTest(node) ? children(node).some(isUnknown) : isUnknown(node);
}

/** Whether a filter certainly matches only messages with attributes. False if it is invalid. */
export function needsAttributes(filter: string): boolean {
  try {
    return filter.includes('attrs') && fails(parseFilter(new FilterSource(filter).text));
  } catch (error) {
    if (error instanceof FilterCompileError) return false;
    throw error;
  }
}
