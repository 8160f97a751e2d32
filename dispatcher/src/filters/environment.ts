import { type ASTNode, Environment } from '@marcbachmann/cel-js';
import { TrunklineError } from '@trunkline/proto';

/** A filter compilation error, with its 0-based offset in the filter text. */
export class FilterCompileError extends Error {
  constructor(
    reason: string,
    readonly offset: number,
  ) {
    super(reason);
  }

  /** Returns the error for the user, with a 1-based position in the text as the user wrote it. */
  at(position: number, advice = ''): TrunklineError {
    return new TrunklineError('FILTER_INVALID', `filter, character ${position}: ${this.message}${advice}`, {
      position,
    });
  }
}

/** A filter uses a name, function or operator that does not exist. */
export class UnavailableName extends FilterCompileError {
  constructor(name: string, offset: number) {
    super(`${name} is not available in filters`, offset);
  }
}

const MAX_NODES = 2000;
const MAX_DEPTH = 64;

const limits = {
  maxAstNodes: MAX_NODES,
  maxDepth: MAX_DEPTH,
  maxListElements: 1000,
  maxMapEntries: 200,
  maxCallArguments: 8,
};
/**
 * Limits for a filter that the dispatcher has assembled from parts that were each within `limits`, and from claims. The
 * size of a token bounds the claims.
 */
const assembledLimits = {
  ...limits,
  maxAstNodes: 1_000_000,
  maxDepth: 2 * MAX_DEPTH,
  maxListElements: 100_000,
  maxMapEntries: 100_000,
};
/** The CEL library is used only as a parser. `types.ts` checks types, and `compile.ts` builds the evaluator. */
const parsers = new Map<typeof limits, Environment>();

/**
 * Parses a filter into a syntax tree.
 * @throws FilterCompileError if the syntax is invalid.
 */
export function parseFilter(text: string, isAssembled = false): ASTNode {
  const applied = isAssembled ? assembledLimits : limits;
  try {
    if (!parsers.has(applied)) parsers.set(applied, new Environment({ limits: applied }));
    const { ast } = parsers.get(applied)!.parse(text);
    checkDepth(ast, 2 * applied.maxDepth);
    return ast;
  } catch (error) {
    throw toCompileError(error);
  }
}

function toCompileError(error: unknown): FilterCompileError {
  if (error instanceof FilterCompileError) return error;
  if (error instanceof RangeError) return new FilterCompileError('nested too deeply', 0);
  const { summary, message, range } = error as { summary?: string; message: string; range?: { start: number } };
  return new FilterCompileError(humanizeParseError(summary ?? message), range?.start ?? 0);
}

/** Human-readable names for the CEL library's token and limit names, used in error messages. */
const words: Readonly<Record<string, string>> = {
  EOF: 'the end of the filter',
  NUMBER: 'a number',
  STRING: 'a string',
  BYTES: 'bytes',
  BOOLEAN: 'true or false',
  NULL: 'null',
  IDENTIFIER: 'a name',
  PLUS: '+',
  MINUS: '-',
  MULTIPLY: '*',
  DIVIDE: '/',
  MODULO: '%',
  EQ: '==',
  NE: '!=',
  LT: '<',
  LE: '<=',
  GT: '>',
  GE: '>=',
  AND: '&&',
  OR: '||',
  NOT: '!',
  IN: 'in',
  LPAREN: '(',
  RPAREN: ')',
  LBRACKET: '[',
  RBRACKET: ']',
  LBRACE: '{',
  RBRACE: '}',
  DOT: '.',
  COMMA: ',',
  COLON: ':',
  QUESTION: '?',
  maxAstNodes: 'parts',
  maxDepth: 'levels of nesting',
  maxListElements: 'elements in a list',
  maxMapEntries: 'entries in a map',
  maxCallArguments: 'function arguments',
};

function humanizeParseError(summary: string): string {
  return summary
    .replace(
      /^(\w+)\(.* invalid predicate iteration variable$/,
      'the first argument of $1() must be a variable name: $1(item, …)',
    )
    .replace(/^Expected (\w+), got (\w+)$/, (_all, wanted, found) => `expected ${words[wanted]}, found ${words[found]}`)
    .replace(/^Unexpected token: (\w+)$/, (_all, found) => `${words[found]} is not expected here`)
    .replace(/^Exceeded (\w+) \((\d+)\)$/, (_all, limit, max) => `more than ${max} ${words[limit]}`);
}

/**
 * Limits the depth of a syntax tree, because the library and `compile.ts` process it recursively. A chain of `&&` or
 * `||` counts as one level.
 */
function checkDepth(root: ASTNode, max: number): void {
  const open: { node: ASTNode; depth: number }[] = [{ node: root, depth: 0 }];
  for (let item = open.pop(); item !== undefined; item = open.pop()) {
    const { node, depth } = item;
    if (depth > max) throw new FilterCompileError(`nested more than ${max} levels deep`, node.pos);
    const chained = node.op === '&&' || node.op === '||';
    for (const child of children(node)) {
      open.push({ node: child, depth: chained && child.op === node.op ? depth : depth + 1 });
    }
  }
}

/** Returns the operands of a syntax node. For a macro such as `all`, returns the arguments as the user wrote them. */
export function children(node: ASTNode): readonly ASTNode[] {
  switch (node.op) {
    case 'value':
    case 'id':
      return [];
    case '.':
    case '.?':
      return [node.args[0]];
    case 'call':
      return node.args[1];
    case 'rcall':
      return [node.args[1], ...node.args[2]];
    case 'map':
      return node.args.flat();
    case '!_':
    case '-_':
      return [node.args];
    default:
      return node.args;
  }
}

export function mentions(root: ASTNode, variables: readonly string[]): boolean {
  const open = [root];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    if (node.op === 'id' && variables.includes(node.args)) return true;
    for (const child of children(node)) open.push(child);
  }
  return false;
}

/** Whether a syntax node is a literal or a negated literal. */
export function isLiteral(node: ASTNode): boolean {
  return node.op === 'value' || (node.op === '-_' && node.args.op === 'value');
}

/** Whether a node only builds or selects from literals, as an inserted claim such as `dyn({"a": [1]}).a` does. */
export function isConstant(node: ASTNode): boolean {
  const { op } = node;
  const keepsConstants =
    op === 'list' || op === 'map' || op === '.' || op === '[]' || (op === 'call' && node.args[0] === 'dyn');
  return keepsConstants ? children(node).every(isConstant) : isLiteral(node);
}

/** Returns the cost of evaluating an expression once: its number of nodes, with each precomputed constant as one. */
export function countNodes(root: ASTNode): number {
  let count = 0;
  const open = [root];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    count++;
    if (!isConstant(node)) open.push(...children(node));
  }
  return count;
}
