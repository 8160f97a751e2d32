import type { ASTNode } from '@marcbachmann/cel-js';
import { children, FilterCompileError, parseFilter } from './environment.js';
import { FilterSource } from './source.js';
import { lookUp, MAX_INT } from './values.js';

/** One use of `claims` in an expression, such as `claims.org.id`. */
interface Reference {
  /** Offset of the word `claims` in the expression. */
  readonly start: number;
  readonly path: readonly string[];
  /** Whether the claim is compared with `key` or `tag`, so that the filter index can look up its value. */
  readonly isIndexed: boolean;
}

const NAME = 'claims';
const MACROS = new Set(['all', 'exists', 'exists_one', 'filter', 'map']);

/**
 * An expression that reads a client's token claims. Binding replaces each claim with a literal, which gives an ordinary
 * filter. Clients with equal claims therefore share one evaluation, and other cluster nodes need no claims.
 * @internal
 */
export class ClaimsTemplate {
  private readonly references: Reference[] = [];

  /** @throws TrunklineError FILTER_INVALID */
  constructor(private readonly text: string) {
    if (!text.includes(NAME)) return;
    const source = new FilterSource(text);
    try {
      this.collect(parseFilter(source.text), source, false);
    } catch (error) {
      throw error instanceof FilterCompileError ? error.at(source.offsetOf(error.offset) + 1) : error;
    }
    this.references.sort((a, b) => a.start - b.start);
  }

  get usesClaims(): boolean {
    return this.references.length > 0;
  }

  /** The expression with an unknown value in place of `claims`. Its errors have the same positions as the original's. */
  get placeholder(): string {
    return this.replace(() => ['body'.padEnd(NAME.length), NAME.length]);
  }

  /** Returns the expression for one client. A claim that the client lacks behaves like a missing field. */
  bind(claims: unknown): string {
    return this.replace(({ start, path, isIndexed }) => {
      const value = path.reduce(lookUp, claims);
      const written = [NAME, ...path].join('.');
      if (isIndexed && typeof value === 'string' && this.text.startsWith(written, start)) {
        return [literal(value), written.length];
      }
      return [`dyn(${literal(extract(claims, path))})`, NAME.length];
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

  private collect(node: ASTNode, source: FilterSource, isIndexed: boolean): void {
    const path: string[] = [];
    let root = node;
    for (let name = memberName(root); name !== undefined; name = memberName(root)) {
      path.unshift(name);
      root = children(root)[0]!;
    }
    if (isVariable(root, NAME)) {
      if (path.length === 0) throw new FilterCompileError('name one claim, such as claims.sub', root.start);
      this.references.push({ start: source.offsetOf(root.start), path, isIndexed });
      return;
    }
    const operands = children(root);
    const isShadowed = root.op === 'rcall' && MACROS.has(root.args[0]) && isVariable(operands[1], NAME);
    const comparesIndex = root.op === '==' && operands.some((one) => isVariable(one, 'key') || isVariable(one, 'tag'));
    for (const operand of isShadowed ? operands.slice(0, 1) : operands) this.collect(operand, source, comparesIndex);
  }
}

function isVariable(node: ASTNode | undefined, name: string): boolean {
  return node?.op === 'id' && node.args === name;
}

/** Returns the name in `x.name` or `x["name"]`, or undefined for any other expression. */
function memberName(node: ASTNode): string | undefined {
  if (node.op === '.') return node.args[1];
  const index = node.op === '[]' ? node.args[1] : undefined;
  return index?.op === 'value' && typeof index.args === 'string' ? index.args : undefined;
}

/** Returns a copy of an object that contains only the member at a path. */
function extract(value: unknown, [name, ...rest]: readonly string[]): unknown {
  if (name === undefined) return value;
  const member = lookUp(value, name);
  return member === undefined ? {} : { [name]: extract(member, rest) };
}

/** Writes a JSON value as a CEL literal. */
function literal(value: unknown): string {
  if (typeof value === 'bigint') return value > MAX_INT ? `${value}u` : `${value}`;
  if (typeof value === 'number' && !Number.isSafeInteger(value)) return value.toExponential();
  if (Array.isArray(value)) return `[${value.map(literal).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const members = Object.entries(value).map(([name, member]) => `${literal(name)}:${literal(member)}`);
  return `{${members.join(',')}}`;
}
