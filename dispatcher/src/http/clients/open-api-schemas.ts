import { type EmbeddedSchema, embedSchema } from '../../params/embedded-schema.js';
import type { Configuration } from '../../routing/configuration.js';
import type { ApiObject } from '../open-api.js';

/** The schemas of one service or queue, in the form that an OpenAPI document can contain. */
export interface Schemas {
  readonly params: EmbeddedSchema;
  /** A reference to the schema of each response, event or job, if a contract has one. */
  readonly body?: ApiObject;
  /** The targets of all references, for `components.schemas`. */
  readonly components: EmbeddedSchema['components'];
}

export const ANY: Schemas = { params: { schema: {}, components: [], fields: [] }, components: [] };

/** @param params The schema that the dispatcher enforces. A contract's complete schema takes precedence. */
type Lookup = (code: number, params?: object) => Schemas;

/** The schemas are rewritten once per configuration, because the document is built for every request. */
const lookups = new WeakMap<Configuration, Lookup>();

export function schemasOf(configuration: Configuration): Lookup {
  const known = lookups.get(configuration);
  if (known !== undefined) return known;
  const contracts = new Map(configuration.contractSchemas?.map((each) => [each.code, each]));
  const embedded = new Map<number, Schemas>();
  const lookup: Lookup = (code, enforced) => {
    const { params = enforced, body } = contracts.get(code) ?? {};
    if (!embedded.has(code)) embedded.set(code, embed(code, params, body));
    return embedded.get(code)!;
  };
  lookups.set(configuration, lookup);
  return lookup;
}

function embed(code: number, paramsSchema: object | undefined, bodySchema: object | undefined): Schemas {
  const params = paramsSchema === undefined ? ANY.params : embedSchema(paramsSchema, `Params${code}`);
  if (bodySchema === undefined) return { params, components: params.components };
  const name = `Body${code}`;
  const { schema, components } = embedSchema(bodySchema, name);
  // A schema that refers to its own root is already the component of that name.
  const all = new Map([...params.components, ...components, [name, schema]]);
  return { params, body: { $ref: `#/components/schemas/${name}` }, components: [...all] };
}
