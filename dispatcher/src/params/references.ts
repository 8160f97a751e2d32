import type { SchemaPath } from './keywords.js';
import type { JsonObject, Rule } from './rule.js';

/** @limit References or combinations in a row in a schema | {count} | The configuration is invalid. */
const MAX_CHAIN = 32;

/** One schema in a schema document. */
export interface SchemaNode {
  readonly rule: Rule;
  readonly source: JsonObject;
  readonly path: SchemaPath;
  readonly parent: SchemaNode | undefined;
  readonly depth: number;
  readonly isPart: boolean;
  /** The schema to which `$ref` refers. */
  target?: SchemaNode;
}

type Report = (path: SchemaPath, message: string) => void;

/** Returns the rules that apply to the same value as a rule. */
export const partsOf = ({ allOf = [], unions = [], not }: Rule): Rule[] => [
  ...allOf,
  ...unions.flatMap(({ alternatives }) => alternatives),
  ...(not === undefined ? [] : [not]),
];

const pointerOf = (path: SchemaPath): string =>
  path.map((step) => `/${String(step).replaceAll('~', '~0').replaceAll('/', '~1')}`).join('');

function decoded(fragment: string): string {
  try {
    return decodeURIComponent(fragment);
  } catch {
    // Generators do not always escape a percent sign in a name.
    return fragment;
  }
}

/** Returns the schema relative to which a JSON Pointer in `node` is resolved. */
function resourceOf(node: SchemaNode): SchemaNode {
  const { $id } = node.source;
  return node.parent === undefined || (typeof $id === 'string' && !$id.startsWith('#'))
    ? node
    : resourceOf(node.parent);
}

/** Returns the candidate closest to `node`. TypeBox repeats an `$id` wherever a type is used. */
function nearest(candidates: readonly SchemaNode[], node: SchemaNode): SchemaNode | undefined {
  const shared = ({ path }: SchemaNode) =>
    [...path, undefined].findIndex((step, at) => step !== (node.path[at] ?? null));
  return candidates.toSorted((a, b) => shared(b) - shared(a))[0];
}

/**
 * Adds the target of each `$ref` to its rule. Nothing is fetched, so a reference must lead into the same document.
 * @returns The nodes, each after the nodes of its parts.
 */
export function linkReferences(nodes: readonly SchemaNode[], report: Report): SchemaNode[] {
  const byPointer = new Map(nodes.map((node) => [pointerOf(node.path), node]));
  const byId = new Map<unknown, SchemaNode[]>();
  for (const node of nodes) {
    const { $id } = node.source;
    if (typeof $id !== 'string') continue;
    const id = $id.replace(/#$/, '');
    if (byId.get(id)?.push(node) === undefined) byId.set(id, [node]);
  }
  for (const node of nodes) {
    const { $ref } = node.source;
    if ($ref === undefined) continue;
    const at = [...node.path, '$ref'];
    if (typeof $ref !== 'string') {
      report(at, 'must be a string');
      continue;
    }
    const [, id = '', fragment = ''] = /^([^#]*)#?(.*)$/s.exec($ref)!;
    const base = id === '' ? resourceOf(node) : nearest(byId.get(id) ?? [], node);
    const target =
      nearest(byId.get($ref) ?? [], node) ?? (base && byPointer.get(pointerOf(base.path) + decoded(fragment)));
    if (target !== undefined) {
      node.target = target;
      node.rule.allOf = [target.rule, ...(node.rule.allOf ?? [])];
    } else if (base !== undefined) report(at, `no schema is defined at ${JSON.stringify($ref)}`);
    else
      report(
        at,
        `${JSON.stringify($ref)} is outside this schema; copy its target into "$defs" and refer to "#/$defs/NAME"`,
      );
  }
  return inDependencyOrder(nodes, report);
}

/** Sorts the nodes, and reports and removes the parts that would make validation recurse without end or too deeply. */
function inDependencyOrder(nodes: readonly SchemaNode[], report: Report): SchemaNode[] {
  const byRule = new Map(nodes.map((node) => [node.rule, node]));
  /** The length of the longest chain that starts at each finished node. */
  const lengths = new Map<SchemaNode, number>();
  const chain: SchemaNode[] = [];
  const detach = ({ rule }: SchemaNode) => {
    delete rule.allOf;
    delete rule.unions;
    delete rule.not;
    return 0;
  };
  const measure = (node: SchemaNode): number => {
    let length = 0;
    for (const part of partsOf(node.rule).flatMap((rule) => byRule.get(rule) ?? [])) {
      if (chain.includes(part)) {
        const referring = chain.findLast(({ target }) => target !== undefined)!;
        report(
          [...referring.path, '$ref'],
          'this reference leads back to itself; a schema can recur only in a field or an item',
        );
        return detach(node);
      }
      length = Math.max(length, 1 + (chain.length > MAX_CHAIN ? MAX_CHAIN : visit(part)));
    }
    if (length <= MAX_CHAIN) return length;
    report(node.path, `more than ${MAX_CHAIN} schemas for one value include each other`);
    return detach(node);
  };
  const visit = (node: SchemaNode): number => {
    if (!lengths.has(node)) {
      chain.push(node);
      lengths.set(node, measure(node));
      chain.pop();
    }
    return lengths.get(node)!;
  };
  for (const node of nodes) visit(node);
  return [...lengths.keys()];
}
