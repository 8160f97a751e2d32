/** One reason why a value does not match its schema, as Standard Schema reports it. */
interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

export type SchemaResult =
  { readonly value: unknown; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** A schema of any library that implements Standard Schema, such as zod, Valibot or ArkType. */
export interface Schema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult | Promise<SchemaResult>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type InputOf<S> = S extends Schema ? NonNullable<S['~standard']['types']>['input'] : undefined;
export type OutputOf<S> = S extends Schema ? NonNullable<S['~standard']['types']>['output'] : undefined;

type NotCarried =
  | Date
  | RegExp
  | bigint
  | symbol
  | ReadonlyMap<unknown, unknown>
  | ReadonlySet<unknown>
  | ArrayBuffer
  | ArrayBufferView
  | ((...parameters: never[]) => unknown);

/** The paths of the parts that JSON cannot carry. The depth is limited, because schemas can be recursive. */
type NotJson<T, Path extends string, Depth extends 0[] = []> = unknown extends T
  ? never
  : Depth['length'] extends 6
    ? never
    : T extends string | number | boolean | null | undefined
      ? never
      : T extends NotCarried
        ? Path
        : T extends readonly (infer Item)[]
          ? NotJson<Item, `${Path}[]`, [...Depth, 0]>
          : { [Key in keyof T & string]-?: NotJson<T[Key], `${Path}.${Key}`, [...Depth, 0]> }[keyof T & string];

/** The schema `S` if JSON can carry the type `T`, and otherwise a message for the compiler to show. */
export type Carried<S, T, Path extends string> = [NotJson<T, Path>] extends [never]
  ? S
  : `JSON cannot carry ${NotJson<T, Path>}`;
