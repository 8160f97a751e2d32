import { type ASTNode, Environment } from '@marcbachmann/cel-js';

/** A filter that cannot be compiled: why, and where (0-based offset into its text). */
export class FilterRefusal extends Error {
  constructor(
    reason: string,
    readonly offset: number,
  ) {
    super(reason);
  }
}

const MAX_NODES = 2000;
const MAX_DEPTH = 64;

/** Only the syntax is asked of the library: types are checked by types.ts, and compile.ts makes closures for the evaluation. */
const environment = new Environment({
  limits: {
    maxAstNodes: MAX_NODES,
    maxDepth: MAX_DEPTH,
    maxListElements: 1000,
    maxMapEntries: 200,
    maxCallArguments: 8,
  },
});

/**
 * The tree of a filter whose syntax is right.
 * @throws FilterRefusal
 */
export function parseFilter(text: string): ASTNode {
  try {
    const { ast } = environment.parse(text);
    checkDepth(ast);
    return ast;
  } catch (error) {
    throw toRefusal(error);
  }
}

function toRefusal(error: unknown): FilterRefusal {
  if (error instanceof FilterRefusal) return error;
  if (error instanceof RangeError) return new FilterRefusal('nested too deeply', 0);
  const { summary, message, range } = error as { summary?: string; message: string; range?: { start: number } };
  return new FilterRefusal(inPlainWords(summary ?? message), range?.start ?? 0);
}

/** What the library calls the parts of a filter, as people write or call them. */
const words: Readonly<Record<string, string>> = {
  EOF: 'the end of the filter',
  NUMBER: 'a number',
  STRING: 'a text',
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
  maxCallArguments: 'arguments of a function',
};

function inPlainWords(summary: string): string {
  return summary
    .replace(/^(\w+)\(.* invalid predicate iteration variable$/, '$1() begins with a name for the element: $1(item, …)')
    .replace(/^Expected (\w+), got (\w+)$/, (_all, wanted, found) => `expected ${words[wanted]}, found ${words[found]}`)
    .replace(/^Unexpected token: (\w+)$/, (_all, found) => `${words[found]} cannot stand here`)
    .replace(/^Exceeded (\w+) \((\d+)\)$/, (_all, limit, max) => `more than ${max} ${words[limit]}`);
}

/** The library and compile.ts recurse over the tree, so its depth is bounded first. Chains of && and || count once. */
function checkDepth(root: ASTNode): void {
  const open: { node: ASTNode; depth: number }[] = [{ node: root, depth: 0 }];
  for (let item = open.pop(); item !== undefined; item = open.pop()) {
    const { node, depth } = item;
    if (depth > MAX_DEPTH * 2) throw new FilterRefusal(`nested deeper than ${MAX_DEPTH * 2}`, node.pos);
    const chained = node.op === '&&' || node.op === '||';
    for (const child of children(node)) {
      open.push({ node: child, depth: chained && child.op === node.op ? depth : depth + 1 });
    }
  }
}

/** The operands of a node as it was written: of a macro its arguments, not what it expands to. */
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

/** How many nodes a part of a filter has: the steps that evaluating it costs. */
export function countNodes(root: ASTNode): number {
  let count = 0;
  const open = [root];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    count++;
    open.push(...children(node));
  }
  return count;
}
