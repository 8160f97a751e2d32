import { compileSchema } from './compile.js';
import { hasType, type JsonObject, type JsonType, type Rule, TYPES } from './rule.js';
import { typesOf } from './shape.js';

/** The depth below which an outline allows anything, which keeps it within the limit of `compileSchema`. */
const MAX_DEPTH = 30;
/** The keywords by which an object can have fields that `properties` does not name. */
const OTHER_FIELDS = ['patternProperties', 'unevaluatedProperties', 'dependentSchemas', 'then', 'else'];

/**
 * Reduces a generated schema to the names and types of its fields. Its constraints can refuse what the original schema
 * accepts, for example a length that the original checks after trimming. Cluster nodes compare a hash of the result, so
 * it must stay the same for the same schema.
 * @returns undefined if the schema allows values of any type.
 */
export function outlineOf(schema: object): JsonObject | undefined {
  const { rule: root, nodes } = compileSchema(schema, () => {});
  if (typesOf(root) === undefined) return undefined;
  const targets = new Set(nodes.flatMap(({ target }) => target?.rule ?? []));
  const names = new Map([...targets].map((rule, index) => [rule, `d${index}`]));
  const inner = (rule: Rule, depth: number): JsonObject => {
    if (rule === root) return { $ref: '#' };
    return targets.has(rule) ? { $ref: `#/$defs/${names.get(rule)}` } : outline(rule, depth);
  };
  const outline = (rule: Rule, depth: number): JsonObject => {
    if (depth > MAX_DEPTH) return {};
    const child = (each: Rule) => inner(each, depth + 1);
    const types = ownTypes(rule);
    return {
      ...(types && { type: types.length === 1 ? types[0] : types }),
      ...(types?.includes('object') && fieldsOf(rule, child)),
      ...(types?.includes('array') && itemsOf(rule, child)),
      ...partsOf(rule, child),
    };
  };
  const definitions = [...names].filter(([rule]) => rule !== root).map(([rule, name]) => [name, outline(rule, 1)]);
  return { ...outline(root, 0), ...(definitions.length > 0 && { $defs: Object.fromEntries(definitions) }) };
}

type Child = (rule: Rule) => JsonObject;

/** To a schema library, being an integer is a constraint on a number, which a transformation can precede. */
function ownTypes({ types, allowed }: Rule): JsonType[] | undefined {
  const values = [...(allowed?.values.values() ?? [])];
  const named = types ?? TYPES.filter((type) => values.some((value) => hasType(value, type)));
  return named.length === 0 ? undefined : [...new Set(named.map((type) => (type === 'integer' ? 'number' : type)))];
}

/** Leaves out `"additionalProperties": false`, because params can have no undeclared fields anyway. */
function fieldsOf({ source, properties, additionalProperties: others }: Rule, child: Child): JsonObject {
  const named = properties && {
    properties: Object.fromEntries([...properties].map(([name, one]) => [name, child(one)])),
  };
  if (OTHER_FIELDS.some((keyword) => (source as JsonObject)[keyword])) return { ...named, additionalProperties: {} };
  // ArkType describes the type of all objects with an empty `properties`.
  if (others === undefined) return properties?.size ? { ...named } : { additionalProperties: {} };
  return { ...named, ...(others.source !== false && { additionalProperties: child(others) }) };
}

const itemsOf = ({ prefixItems, items }: Rule, child: Child): JsonObject => ({
  ...(prefixItems && { prefixItems: prefixItems.map(child) }),
  items: items === undefined ? {} : child(items),
});

/** Without their constraints, several alternatives of a `oneOf` can match, so every union becomes an `anyOf`. */
function partsOf({ allOf = [], unions = [] }: Rule, child: Child): JsonObject {
  const [first, ...others] = unions.map(({ alternatives }) => ({ anyOf: alternatives.map(child) }));
  const parts = [...allOf.map(child), ...others];
  return { ...first, ...(parts.length > 0 && { allOf: parts }) };
}
