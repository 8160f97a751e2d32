import type { ASTNode } from '@marcbachmann/cel-js';
import { isVariable, MACROS, memberPath, NAME } from './claim-paths.js';
import { findUnfitClaims, type MistypedClaim, typeName } from './claim-types.js';
import { children, FilterCompileError, parseFilter } from './environment.js';
import { FilterSource } from './source.js';
import { lookUp, MAX_INT } from './values.js';

/** What an expression can observe of a list. Everything else is normalized, so that equal claims give equal filters. */
interface ListUse {
  /** `members` ignores order and duplicates, and `counts` ignores only order. */
  readonly reads: 'members' | 'counts';
  /** Number of lookups that lead from the claim to the list, such as 1 in `tag in claims.desks[key]`. */
  readonly depth: number;
}

const MEMBERS: ListUse = { reads: 'members', depth: 0 };
const COUNTS: ListUse = { reads: 'counts', depth: 0 };

/** One use of `claims` in an expression, such as `claims.org.id`. */
interface Reference {
  /** Offset of the word `claims` in the expression. */
  readonly start: number;
  readonly path: readonly string[];
  /** Whether the claim is compared with `key` or `tag`, so that the filter index can look up its value. */
  readonly isIndexed: boolean;
  /** Undefined if the expression may depend on the order of a list. */
  readonly use: ListUse | undefined;
}

/**
 * An expression that reads a client's token claims. Binding replaces each claim with a literal, which gives an ordinary
 * filter. Clients with equal claims therefore share one evaluation, and other cluster nodes need no claims.
 */
export class ClaimsTemplate {
  private readonly references: Reference[] = [];
  private readonly root: ASTNode | undefined = undefined;
  /** The paths of the claims that `in` or a macro iterates over, by name. */
  private readonly lists = new Map<string, readonly string[]>();
  /** The claims that are compared with a variable, as in `key == claims.desks || key in claims.desks`. */
  private readonly compared = new Set<string>();

  /** @throws TrunklineError FILTER_INVALID */
  constructor(private readonly text: string) {
    if (!text.includes(NAME)) return;
    const source = new FilterSource(text);
    try {
      this.root = parseFilter(source.text);
      this.collect(this.root, source, false, undefined);
    } catch (error) {
      throw error instanceof FilterCompileError ? error.at(source.offsetOf(error.offset) + 1) : error;
    }
    this.references.sort((a, b) => a.start - b.start);
  }

  get usesClaims(): boolean {
    return this.references.length > 0;
  }

  /** Whether the result can depend on a variable other than `claims`. */
  get usesOtherVariables(): boolean {
    const uses = (node: ASTNode, known: readonly unknown[]): boolean => {
      if (node.op === 'id') return !known.includes(node.args);
      const operands = children(node);
      const bound = node.op === 'rcall' && MACROS.has(node.args[0]) ? [operands[1]?.args] : [];
      return operands.some((operand, index) => uses(operand, index === 0 ? known : [...known, ...bound]));
    };
    return this.root === undefined || uses(this.root, [NAME]);
  }

  /** The expression with an unknown value in place of `claims`. Its errors have the same positions as the original's. */
  get placeholder(): string {
    return this.replace(() => ['body'.padEnd(NAME.length), NAME.length]);
  }

  /** Returns the expression for one client. A claim that the client lacks behaves like a missing field. */
  bind(claims: unknown): string {
    return this.replace(({ start, path, isIndexed, use }) => {
      const value = path.reduce(lookUp, claims);
      const written = [NAME, ...path].join('.');
      if (isIndexed && typeof value === 'string' && this.text.startsWith(written, start)) {
        return [literal(value), written.length];
      }
      return [`dyn(${literal(extract(claims, path, use))})`, NAME.length];
    });
  }

  /** Returns the claims that are missing, or whose type does not fit the expression or a request's params. */
  findUnfit(claims: unknown, params?: unknown): MistypedClaim[] {
    return this.usesClaims ? [...this.findMistyped(claims), ...findUnfitClaims(this.root!, claims, params)] : [];
  }

  /** Returns the claims for which the expression needs a list and provides for no single value. */
  findMistyped(claims: unknown): MistypedClaim[] {
    return [...this.lists].flatMap(([claim, path]) => {
      const value = path.reduce(lookUp, claims);
      const isSingle = value !== undefined && (typeof value !== 'object' || value === null);
      return isSingle && !this.compared.has(claim) ? [{ claim, type: typeName(value), expected: 'list' }] : [];
    });
  }

  /** @param replacement Returns the new text for a reference, and the number of characters that it replaces. */
  private replace(replacement: (reference: Reference) => [text: string, length: number]): string {
    let result = '';
    let end = 0;
    for (const reference of this.references) {
      const [text, length] = replacement(reference);
      result += this.text.slice(end, reference.start) + text;
      end = reference.start + length;
    }
    return result + this.text.slice(end);
  }

  private collect(node: ASTNode, source: FilterSource, isIndexed: boolean, use: ListUse | undefined): void {
    const { root, path } = memberPath(node);
    if (isVariable(root, NAME)) {
      if (path.length === 0) throw new FilterCompileError('name one claim, such as claims.sub', root.start);
      this.references.push({ start: source.offsetOf(root.start), path, isIndexed, use });
      return;
    }
    const operands = children(root);
    const isShadowed = root.op === 'rcall' && MACROS.has(root.args[0]) && isVariable(operands[1], NAME);
    const comparesIndex = root.op === '==' && operands.some((one) => isVariable(one, 'key') || isVariable(one, 'tag'));
    for (const [index, operand] of (isShadowed ? operands.slice(0, 1) : operands).entries()) {
      this.collect(operand, source, comparesIndex, useOfOperand(root, index, path.length === 0 ? use : undefined));
      this.noteExpectedType(root, operand, index);
    }
  }

  private noteExpectedType(parent: ASTNode, operand: ASTNode, index: number): void {
    const { root, path } = memberPath(operand);
    if (!isVariable(root, NAME)) return;
    const claim = path.join('.');
    const isIterated = parent.op === 'rcall' && MACROS.has(parent.args[0]) && index === 0;
    if (isIterated || (parent.op === 'in' && index === 1)) this.lists.set(claim, path);
    if (parent.op === '==' && parent.args.every(({ op }) => op !== 'value')) this.compared.add(claim);
  }
}

/** Matches a string literal, or the text with which `bind` replaces the word `claims`. */
const BOUND = /"(?:[^"\\]|\\.)*"|dyn\(\{(?:"(?:[^"\\]|\\.)*"|[^"()])*\}\)/g;

/** Returns a bound expression with the claims' names in place of their values, except those that the index looks up. */
export const unbound = (text: string): string => text.replaceAll(BOUND, (found) => (found[0] === '"' ? found : NAME));

/** Returns how a node uses one of its operands, given how the node's own result is used. */
function useOfOperand(node: ASTNode, index: number, use: ListUse | undefined): ListUse | undefined {
  if (node.op === 'in') return index === 1 ? MEMBERS : undefined;
  if (node.op === '+') return use;
  if (node.op === '?:') return index > 0 ? use : undefined;
  if (index > 0) return undefined;
  if (node.op === '[]') return use && { ...use, depth: use.depth + 1 };
  if (node.op !== 'call' && node.op !== 'rcall') return undefined;
  const [name] = node.args;
  if (name === 'has' || name === 'exists' || name === 'all') return MEMBERS;
  if (name === 'size' || name === 'exists_one') return COUNTS;
  return (name === 'dyn' || name === 'filter' || name === 'map') && use?.depth === 0 ? use : undefined;
}

/** Sorts the lists whose order the expression cannot observe, and removes the duplicates that it cannot observe. */
function normalized(value: unknown, use: ListUse | undefined): unknown {
  if (use === undefined || typeof value !== 'object' || value === null) return value;
  if (use.depth > 0) {
    const inner = (member: unknown) => normalized(member, { ...use, depth: use.depth - 1 });
    if (Array.isArray(value)) return value.map(inner);
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, inner(member)]));
  }
  if (!Array.isArray(value)) return value;
  const sorted = value.map((item) => [literal(item), item] as const).sort(byText);
  return use.reads === 'members' ? [...new Map(sorted).values()] : sorted.map(([, item]) => item);
}

const byText = ([a]: readonly [string, unknown], [b]: readonly [string, unknown]) => (a < b ? -1 : a > b ? 1 : 0);

/** Returns a copy of an object that contains only the member at a path. */
function extract(value: unknown, [name, ...rest]: readonly string[], use: ListUse | undefined): unknown {
  if (name === undefined) return normalized(value, use);
  const member = lookUp(value, name);
  return member === undefined ? {} : { [name]: extract(member, rest, use) };
}

/** Writes a JSON value as a CEL literal. */
function literal(value: unknown): string {
  if (typeof value === 'bigint') return value > MAX_INT ? `${value}u` : `${value}`;
  if (typeof value === 'number' && !Number.isSafeInteger(value)) return value.toExponential();
  if (Array.isArray(value)) return `[${value.map(literal).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const members = Object.entries(value)
    .sort(byText)
    .map(([name, member]) => `${literal(name)}:${literal(member)}`);
  return `{${members.join(',')}}`;
}
