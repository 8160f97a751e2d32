// Compares the types of a client's claims with their uses in an expression. The result only causes warnings.
import type { ASTNode } from '@marcbachmann/cel-js';
import { MACROS, memberPath, NAME } from './claim-paths.js';
import { children } from './environment.js';
import { lookUp, mapKey } from './values.js';

/** A claim that does not have the type that an expression needs. */
export interface MistypedClaim {
  /** The claim's path, in which `[]` stands for the elements of a list. */
  readonly claim: string;
  /** A JSON type, or `missing`. */
  readonly type: string;
  readonly expected?: string;
}

/** A value of the type that an expression has, if that is known, and the claim from which it comes. */
interface Sample {
  readonly value?: unknown;
  readonly claim?: string | undefined;
}

type Scope = ReadonlyMap<string, Sample>;

const STRING: Sample = { value: '' };
const NUMBER: Sample = { value: 0 };
const BOOLEAN: Sample = { value: true };
const CONVERSIONS = new Map(Object.entries({ string: STRING, int: NUMBER, uint: NUMBER, double: NUMBER }));
const STRING_TESTS = new Set(['startsWith', 'endsWith', 'contains', 'matches']);
const SYMMETRIC = new Set(['==', '!=', '<', '<=', '>', '>=', '+']);
const ARITHMETIC = new Set(['-', '*', '/', '%', '-_']);

export function typeName(value: unknown): string {
  if (value === null) return 'null';
  if (Array.isArray(value)) return 'list';
  return typeof value === 'bigint' ? 'number' : typeof value;
}

export function findUnfitClaims(root: ASTNode, claims: unknown, params: unknown): MistypedClaim[] {
  const check = new TypeCheck();
  const scope = { [NAME]: { value: claims, claim: '' }, params: { value: params }, key: STRING, tag: STRING };
  check.expect(check.visit(root, new Map(Object.entries(scope))), BOOLEAN);
  return check.problems();
}

/** The first element stands for all, so that the cost does not depend on the size of a token. */
function elementOf({ value, claim }: Sample): Sample {
  if (typeName(value) === 'object') return STRING;
  return Array.isArray(value) && value.length > 0 ? { value: value[0], claim: claim && `${claim}[]` } : {};
}

const isUnfit = ({ type, expected }: MistypedClaim) => type !== expected;

class TypeCheck {
  private readonly uses: MistypedClaim[] = [];
  /** The claims that the expression tests with `has`. */
  private readonly optional: string[] = [];

  problems(): MistypedClaim[] {
    const isOptional = (claim: string) => this.optional.some((tested) => `${claim}.`.startsWith(`${tested}.`));
    return this.uses.filter((use) => (use.type === 'missing' ? !isOptional(use.claim) : isUnfit(use)));
  }

  /** Records that a claim must have the type of another value. Any type fits an unknown value. */
  expect({ value, claim }: Sample, other: Sample): void {
    if (claim === undefined || value === undefined || other.value === null) return;
    this.uses.push({ claim, type: typeName(value), expected: typeName(other.value ?? value) });
  }

  visit(node: ASTNode, scope: Scope): Sample {
    const { root, path } = memberPath(node);
    const base = root.op === 'id' ? (scope.get(root.args) ?? {}) : this.operation(root, scope);
    if (path.length === 0) return base;
    const value = path.reduce(lookUp, base.value);
    if (base.claim === undefined) return { value };
    const claim = [base.claim, ...path].filter((name) => name !== '').join('.');
    if (value === undefined) this.uses.push({ claim, type: 'missing' });
    return { value, claim };
  }

  private operation(node: ASTNode, scope: Scope): Sample {
    if (node.op === 'value') return typeName(node.args) === 'object' ? {} : { value: node.args };
    if (node.op === 'call' || node.op === 'rcall') return this.call(node.args[0], children(node), scope);
    const { op } = node;
    const start = this.uses.length;
    const operands = children(node).map((operand) => this.visit(operand, scope));
    const [left = {}, right = {}] = operands;
    if (op === 'list') return { value: operands.map(({ value }) => value) };
    if (SYMMETRIC.has(op)) this.compare(left, right);
    else if (op === 'in') this.compare(left, this.iterate(right));
    else if (ARITHMETIC.has(op)) for (const operand of operands) this.expect(operand, NUMBER);
    else if (op === '&&' || op === '||' || op === '!_') for (const operand of operands) this.expect(operand, BOOLEAN);
    else if (op === '?:') this.expect(left, BOOLEAN);
    else if (op === '[]') return this.index(left, right);
    if (op === '||' || op === '?:') this.allowAlternatives(start);
    return op === '+' ? { value: left.value } : {};
  }

  private index(container: Sample, key: Sample): Sample {
    if (typeName(container.value) !== 'list') this.expect(container, { value: {} });
    // The key is left out of the name, because it may come from the client.
    const value = lookUp(container.value, mapKey(key.value));
    return value === undefined ? {} : { value, claim: container.claim && `${container.claim}[]` };
  }

  private call(name: string, nodes: readonly ASTNode[], scope: Scope): Sample {
    const [list, variable, ...bodies] = nodes;
    if (MACROS.has(name) && variable?.op === 'id') {
      const inner = new Map(scope).set(variable.args, this.iterate(this.visit(list!, scope)));
      for (const body of bodies) this.visit(body, inner);
      return {};
    }
    const operands = nodes.map((operand) => this.visit(operand, scope));
    const [first = {}] = operands;
    const converted = CONVERSIONS.get(name);
    if (name === 'dyn') return first;
    if (name === 'has' && first.claim !== undefined) this.optional.push(first.claim);
    else if (STRING_TESTS.has(name)) for (const operand of operands) this.expect(operand, STRING);
    else if (converted !== undefined) this.expect(first, typeof first.value === 'object' ? converted : {});
    else if (name === 'size') this.expect(first, ['list', 'object'].includes(typeName(first.value)) ? {} : STRING);
    return converted ?? {};
  }

  /** `ClaimsTemplate` reports a claim that is not a list. */
  private iterate(list: Sample): Sample {
    if (typeof list.value === 'object') this.expect(list, {});
    return elementOf(list);
  }

  private compare(left: Sample, right: Sample): void {
    this.expect(left, right);
    this.expect(right, left);
  }

  /** Accepts a claim that fits one alternative, as in `key == claims.desks || key in claims.desks`. */
  private allowAlternatives(start: number): void {
    const uses = this.uses.splice(start);
    const fitting = new Set(uses.filter((use) => !isUnfit(use)).map(({ claim }) => claim));
    this.uses.push(...uses.filter((use) => !isUnfit(use) || !fitting.has(use.claim)));
  }
}
