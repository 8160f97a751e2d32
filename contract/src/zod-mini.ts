// `zod/mini` leaves Standard JSON Schema out to keep pages small, so Node.js loads the converter of the application's zod.
import type { Converter, Json, Side } from './json-schema.js';
import type { Schema } from './schema.js';

interface Version {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

/** The members of a schema of zod 4 that its guide for library authors describes. */
interface ZodSchema extends Schema {
  readonly _zod: {
    readonly version: Version;
    readonly def: { readonly shape?: Json; readonly in?: Schema; readonly innerType?: Schema };
  };
}

interface ZodCore {
  readonly version: Version;
  toJSONSchema(schema: Schema, options: Json): Json;
}

export const isZodMini = (schema: Schema): schema is ZodSchema =>
  schema['~standard'].vendor === 'zod' && '_zod' in schema && !('jsonSchema' in schema['~standard']);

const textOf = ({ major, minor, patch }: Version) => `${major}.${minor}.${patch}`;

/** Returns the zod that a module would import. A browser and a bundled program have none. */
function zodOf(module: string): ZodCore | undefined {
  try {
    return process.getBuiltinModule('module').createRequire(module)('zod/v4/core');
  } catch {
    return undefined;
  }
}

/**
 * Looks for zod from the schema's module, the program and the working directory. Only the version that has built the
 * schema counts, because another one can describe it differently.
 * @throws Error That version was not found.
 */
export function zodMiniConverter(schema: ZodSchema, module?: string): Converter {
  const version = textOf(schema._zod.version);
  const program = globalThis.process?.argv === undefined ? [] : [process.argv[1], `${process.cwd()}/`];
  for (const origin of [module, ...program]) {
    const zod = origin === undefined ? undefined : zodOf(origin);
    if (zod?.version === undefined || textOf(zod.version) !== version) continue;
    const converter = (io: Side): Converter[Side] => {
      return ({ target, libraryOptions }) => zod.toJSONSchema(schema, { ...libraryOptions, target, io });
    };
    return { input: converter('input'), output: converter('output') };
  }
  throw new Error(`this schema of zod/mini needs zod ${version} as a dependency of the contract's package`);
}

/** Returns the input fields of an object of `zod/mini`, which needs no converter. */
export function zodShapeOf(schema: Schema): Json | undefined {
  if (!isZodMini(schema)) return undefined;
  const { shape, in: input, innerType } = schema._zod.def;
  const inner = input ?? innerType;
  return shape ?? (inner && zodShapeOf(inner));
}
