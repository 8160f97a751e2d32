import type { ASTNode } from '@marcbachmann/cel-js';
import { chain } from './compile.js';
import { FilterCompileError, isLiteral, UnavailableName } from './environment.js';
import { type Kind, typeNames } from './values.js';

export type TypeKind = Kind | 'dyn';

/** The static type of an expression. `dyn` means that the type is known only at run time. */
interface Type {
  readonly kind: TypeKind;
  /** Key type of a map. */
  readonly keys?: Type;
  /** Element type of a list, or value type of a map. */
  readonly values?: Type;
}

/** Types of the variables that are in scope at a syntax node. */
type TypeScope = ReadonlyMap<string, Type>;

const simple = (kind: TypeKind): Type => ({ kind });
const DYN = simple('dyn');
const BOOL = simple('bool');
const STRING = simple('string');
const INT = simple('int');

const variables: TypeScope = new Map<string, Type>([
  ['tag', STRING],
  ['key', STRING],
  ['attrs', { kind: 'map', keys: STRING, values: DYN }],
  ['body', DYN],
]);

const NUMBERS: readonly TypeKind[] = ['int', 'uint', 'double'];
const ORDERED: readonly TypeKind[] = ['string', 'bytes', 'bool'];
const JOINED: readonly TypeKind[] = ['string', 'bytes', 'list'];

/** Argument and result types of the one-argument functions. */
const functions: Readonly<Record<string, readonly [takes: readonly TypeKind[], gives: Type]>> = {
  size: [['string', 'bytes', 'list', 'map'], INT],
  int: [[...NUMBERS, 'string'], INT],
  uint: [[...NUMBERS, 'string'], simple('uint')],
  double: [[...NUMBERS, 'string'], simple('double')],
  string: [[...NUMBERS, 'string', 'bool', 'bytes'], STRING],
  bool: [['bool', 'string'], BOOL],
  bytes: [['bytes', 'string'], simple('bytes')],
};

/** Argument count and result type of the string methods. All arguments are strings. */
const textMethods: Readonly<Record<string, readonly [args: number, gives: Type]>> = {
  startsWith: [1, BOOL],
  endsWith: [1, BOOL],
  contains: [1, BOOL],
  matches: [1, BOOL],
  lowerAscii: [0, STRING],
  upperAscii: [0, STRING],
};

/**
 * Type-checks a filter, rejecting operators and functions that are not defined for their operands. Unknown functions
 * are reported later by `compile`.
 * @param names Variables to use instead of the message fields.
 * @throws FilterCompileError
 */
export function checkTypes(root: ASTNode, names?: Readonly<Record<string, TypeKind>>): void {
  const scope = names === undefined ? variables : scopeOf(names);
  const { kind } = typeOf(root, scope);
  if (kind !== 'bool' && kind !== 'dyn') throw new FilterCompileError(`a filter must evaluate to bool, not ${kind}`, 0);
}

function scopeOf(names: Readonly<Record<string, TypeKind>>): TypeScope {
  return new Map(Object.entries(names).map(([name, kind]) => [name, simple(kind)]));
}

function typeOf(node: ASTNode, scope: TypeScope): Type {
  switch (node.op) {
    case 'value':
      return literalType(node.args);
    case 'id':
      return scope.get(node.args) ?? (typeNames.has(node.args) ? simple('type') : unknown(node.args, node.pos));
    case '.':
      return fieldType(typeOf(node.args[0], scope), node.pos);
    case '[]':
      return elementType(typeOf(node.args[0], scope), typeOf(node.args[1], scope), node.pos);
    case 'call':
      return callType(node.args[0], node.args[1], node.pos, scope);
    case 'rcall':
      return methodType(node.args[0], node.args[1], node.args[2], node.pos, scope);
    case 'list':
      return { kind: 'list', values: join(node.args.map((item) => typeOf(item, scope))) };
    case 'map':
      return {
        kind: 'map',
        keys: join(node.args.map(([key]) => typeOf(key, scope))),
        values: join(node.args.map(([, value]) => typeOf(value, scope))),
      };
    case '?:':
      expectType(node.args[0], ['bool'], scope, '?:');
      return choiceType(typeOf(node.args[1], scope), typeOf(node.args[2], scope), node.pos);
    case '&&':
    case '||':
      for (const part of chain(node, node.op)) expectType(part, ['bool'], scope, node.op);
      return BOOL;
    case '!_':
      return expectType(node.args, ['bool'], scope, '!');
    case '-_':
      // Let a minus sign before any literal pass the type check. The compiler later rejects literals that cannot be
      // negated.
      return isLiteral(node) ? typeOf(node.args, scope) : expectType(node.args, ['int', 'double'], scope, '-');
    case '.?':
    case '[?]':
      return DYN;
    default:
      return operatorType(node.op, typeOf(node.args[0], scope), typeOf(node.args[1], scope), node.pos);
  }
}

function unknown(name: string, pos: number): never {
  throw new UnavailableName(name, pos);
}

function literalType(value: unknown): Type {
  if (value === null) return simple('null_type');
  if (value instanceof Uint8Array) return simple('bytes');
  const kinds: Readonly<Record<string, Kind>> = { bigint: 'int', number: 'double', string: 'string', boolean: 'bool' };
  return simple(kinds[typeof value] ?? 'uint');
}

/** Returns the common type of several types, or DYN if they differ or the list is empty. */
function join(types: readonly (Type | undefined)[]): Type {
  const [first, ...others] = types;
  if (first === undefined || others.some((other) => other?.kind !== first.kind)) return DYN;
  if (first.values === undefined) return first;
  const values = join(types.map((type) => type?.values));
  if (first.keys === undefined) return { kind: first.kind, values };
  return { kind: first.kind, keys: join(types.map((type) => type?.keys)), values };
}

/** Formats a type for error messages, such as `list<int>`. */
function describe({ kind, keys, values }: Type): string {
  if (values === undefined) return kind;
  return keys === undefined ? `${kind}<${describe(values)}>` : `${kind}<${describe(keys)}, ${describe(values)}>`;
}

/**
 * Returns the type of a syntax node, which must be one of `kinds` or `dyn`.
 * @throws FilterCompileError
 */
function expectType(node: ASTNode, kinds: readonly TypeKind[], scope: TypeScope, user: string): Type {
  const type = typeOf(node, scope);
  if (type.kind === 'dyn' || kinds.includes(type.kind)) return type;
  throw new FilterCompileError(`${user} takes ${kinds.join(' or ')}, not ${describe(type)}`, node.pos);
}

function choiceType(yes: Type, no: Type, pos: number): Type {
  if (yes.kind === no.kind || yes.kind === 'dyn' || no.kind === 'dyn') return join([yes, no]);
  throw new FilterCompileError(
    `both branches of ?: must have the same type, not ${describe(yes)} and ${describe(no)}`,
    pos,
  );
}

function fieldType(container: Type, pos: number): Type {
  // Stored filters must stay valid, so a filter that reads a field of a `uint`, `bytes` or `type` value passes the type check,
  // although these types have no fields.
  if (['dyn', 'uint', 'bytes', 'type'].includes(container.kind)) return DYN;
  if (container.kind === 'map') return container.values ?? DYN;
  throw new FilterCompileError(`${describe(container)} has no fields`, pos);
}

function elementType(container: Type, index: Type, pos: number): Type {
  if (container.kind !== 'list') return fieldType(container, pos);
  if (index.kind === 'int' || index.kind === 'dyn') return container.values ?? DYN;
  throw new FilterCompileError(`a list index must be an int, not ${describe(index)}`, pos);
}

function operatorType(operator: string, left: Type, right: Type, pos: number): Type {
  const result = resultOf(operator, left, right);
  if (result !== undefined) return result;
  throw new FilterCompileError(`unsupported operation: ${describe(left)} ${operator} ${describe(right)}`, pos);
}

/** Returns the result type of a binary operator, or undefined if the operator is not defined for the operand types. */
function resultOf(operator: string, left: Type, right: Type): Type | undefined {
  switch (operator) {
    case '==':
    case '!=':
      return comparable(left, right) ? BOOL : undefined;
    case 'in':
      if (!['dyn', 'list', 'map'].includes(right.kind)) return undefined;
      return comparable(left, (right.kind === 'list' ? right.values : right.keys) ?? DYN) ? BOOL : undefined;
    case '<':
    case '<=':
    case '>':
    case '>=':
      return ordered(left, right) ? BOOL : undefined;
    default:
      return calculated(operator, left, right);
  }
}

const isNumber = ({ kind }: Type) => kind === 'dyn' || NUMBERS.includes(kind);

/** Whether values of two types can ever be equal. */
function comparable(left: Type, right: Type): boolean {
  if (left.kind === 'dyn' || right.kind === 'dyn' || (isNumber(left) && isNumber(right))) return true;
  if (left.kind !== right.kind) return false;
  return comparable(left.keys ?? DYN, right.keys ?? DYN) && comparable(left.values ?? DYN, right.values ?? DYN);
}

function ordered(left: Type, right: Type): boolean {
  if (isNumber(left) && isNumber(right)) return true;
  const [known, other] = left.kind === 'dyn' ? [right.kind, right.kind] : [left.kind, right.kind];
  return ORDERED.includes(known) && (other === known || other === 'dyn');
}

function calculated(operator: string, left: Type, right: Type): Type | undefined {
  const [known, other] = left.kind === 'dyn' ? [right, left] : [left, right];
  if (known.kind === 'dyn') return DYN;
  const alike = known.kind === other.kind || other.kind === 'dyn';
  if (operator === '+' && JOINED.includes(known.kind)) {
    if (!alike) return undefined;
    return known.kind === 'list' ? { kind: 'list', values: join([known.values, other.values]) } : known;
  }
  if (!isNumber(known) || !isNumber(other)) return undefined;
  const fraction = known.kind === 'double' || other.kind === 'double';
  if (operator === '%') return alike && !fraction ? known : undefined;
  if (fraction) return simple('double');
  return alike ? join([left, right]) : undefined;
}

function callType(name: string, args: readonly ASTNode[], pos: number, scope: TypeScope): Type {
  const [first, second] = args;
  if (name === 'matches' && first !== undefined && second !== undefined) {
    return methodType(name, first, args.slice(1), pos, scope);
  }
  if (first === undefined || second !== undefined) return DYN;
  if (name === 'has' && first.op !== '.')
    throw new FilterCompileError('has() takes a field selection, such as has(attrs.x)', first.pos);
  if (Object.hasOwn(functions, name)) {
    const [takes, gives] = functions[name]!;
    expectType(first, takes, scope, `${name}()`);
    return gives;
  }
  if (name !== 'has' && name !== 'exists' && name !== 'dyn' && name !== 'type') return DYN;
  typeOf(first, scope);
  return name === 'dyn' ? DYN : name === 'type' ? simple('type') : BOOL;
}

function methodType(name: string, receiver: ASTNode, args: readonly ASTNode[], pos: number, scope: TypeScope): Type {
  if (name === 'size' && args.length === 0) return callType(name, [receiver], pos, scope);
  if (Object.hasOwn(textMethods, name) && args.length === textMethods[name]![0]) {
    const { kind } = expectType(receiver, ['string'], scope, `${name}()`);
    // Stored filters must stay valid, so do not check the argument types of a string method that is called on a value of
    // unknown type.
    for (const text of args) kind === 'dyn' ? typeOf(text, scope) : expectType(text, ['string'], scope, `${name}()`);
    return textMethods[name]![1];
  }
  const [variable, ...parts] = args;
  return variable?.op === 'id' && parts.length > 0 ? macroType(name, receiver, variable.args, parts, scope) : DYN;
}

/** Returns the result type of a macro such as `x.all(y, …)`. */
function macroType(
  name: string,
  receiver: ASTNode,
  variable: string,
  parts: readonly ASTNode[],
  scope: TypeScope,
): Type {
  if (!['all', 'exists', 'exists_one', 'filter', 'map'].includes(name)) return DYN;
  const range = expectType(receiver, ['list', 'map'], scope, `${name}()`);
  const element = (range.kind === 'map' ? range.keys : range.values) ?? DYN;
  const inner = new Map([...scope, [variable, element]]);
  const transform = name === 'map' ? parts.at(-1) : undefined;
  for (const part of parts) if (part !== transform) expectType(part, ['bool'], inner, `${name}()`);
  if (transform !== undefined) return { kind: 'list', values: typeOf(transform, inner) };
  return name === 'filter' ? { kind: 'list', values: element } : BOOL;
}
