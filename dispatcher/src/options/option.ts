import type { Path } from './json.js';

/**
 * The subset of JSON Schema that the validation code reads. `title` describes the expected value, and appears in error
 * messages after "must be".
 */
export interface Schema {
  readonly title?: string;
  readonly description?: string;
  readonly type?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly anyOf?: readonly Schema[];
  readonly [keyword: string]: unknown;
}

/** Access to the files that a validated configuration refers to. Paths are relative to the configuration file. */
export interface Files {
  resolve(path: string): string;
  text(path: string): string;
  curveKeys(path: string): readonly string[];
}

export type Report = (at: Path, message: string) => void;

/**
 * When a change needs a restart. The mark also covers the fields of a section, unless they have their own, and a reload
 * reports the change under the name of the marked option.
 * - `toggle`: only to add or remove the option.
 * - `eachField`: always, and a reload names the field.
 */
export type Restart = 'always' | 'never' | 'toggle' | 'eachField';

export interface Traits {
  /** The description in Markdown, with links relative to `docs`. */
  readonly text: string;
  readonly keywords: Schema;
  /** Converts a valid value. Receives undefined if the option is omitted. */
  readonly read: (given: never, files: Files) => unknown;
  /** Reports what JSON Schema cannot express. Must tolerate values of the wrong type, which the schema check reports. */
  readonly check?: (given: unknown, at: Path, report: Report) => void;
  /** The options of a section, or of each entry of a dictionary. */
  readonly fields?: Table | undefined;
  readonly isRequired?: boolean;
  /** Describes a default that is computed. */
  readonly defaultText?: string;
  /** Name of the converted value, if it differs from the key in the file. */
  readonly field?: string;
  readonly restart?: Restart;
  /** The name under which a reload reports a change, if it differs from the option's path. */
  readonly reportedAs?: string;
  /** Set for a list whose order has no meaning. */
  readonly isUnordered?: boolean;
  /** For an option of a source: the part that views hide, because it may contain credentials. */
  readonly secret?: 'value' | 'urlPath';
  /** For an option of a source: whether params are filled into its strings. */
  readonly isTemplate?: boolean;
}

type Defined<T> = Exclude<T, undefined>;

/**
 * The declaration of one configuration option. The JSON Schema, the types, the reference tables in the manual and the
 * comparison of configurations derive from it. Every method returns a new declaration.
 * @typeParam In The value in the file. Includes undefined unless the option is required.
 * @typeParam Out The value that the code uses.
 */
export class Option<In, Out, Field extends string = never> {
  declare readonly types: { readonly in: In; readonly out: Out; readonly field: Field };

  constructor(readonly traits: Traits) {}

  /** The description as plain text, with a computed default. */
  get description(): string {
    const { text, defaultText } = this.traits;
    const whole = defaultText === undefined ? text : `${text} Default: ${defaultText}.`;
    return whole.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, '$1').replaceAll('`', '');
  }

  get schema(): Schema {
    const { title, ...keywords } = this.traits.keywords;
    const { description } = this;
    return { ...(title !== undefined && { title }), ...(description !== '' && { description }), ...keywords };
  }

  read(given: In, files = noFiles): Out {
    return this.traits.read(given as never, files) as Out;
  }

  check(given: unknown, at: Path, report: Report): void {
    if (given !== undefined) this.traits.check?.(given, at, report);
  }

  /** Adds JSON Schema keywords. A `default` that is added here is documented but not applied. */
  with(keywords: Schema): this {
    return this.having({ keywords: { ...this.traits.keywords, ...keywords } });
  }

  having(traits: Partial<Traits>): this {
    return new Option({ ...this.traits, ...traits }) as this;
  }

  required(): Option<Defined<In>, Defined<Out>, Field> {
    return new Option({ ...this.traits, isRequired: true });
  }

  default(value: Defined<In>): Option<In, Defined<Out>, Field> {
    return this.with({ default: value }).#reading((given, files) => this.read(given ?? value, files));
  }

  /** Makes an omitted section read as the defaults of its fields. */
  orDefaults(): Option<In, Defined<Out>, Field> {
    return this.#reading((given, files) => this.read(given ?? ({} as In), files));
  }

  /** Converts the value further, unless it is undefined. A result of undefined leaves the field out. */
  convert<Next>(
    change: (value: Defined<Out>, files: Files) => Next,
  ): Option<In, Next | Extract<Out, undefined>, Field> {
    return this.#reading((given, files) => {
      const value = this.read(given, files);
      return value === undefined ? undefined : change(value as Defined<Out>, files);
    });
  }

  /** Sets the converted value of an omitted option that has no default in the file's format. */
  orElse(value: Defined<Out>): Option<In, Defined<Out>, Field> {
    return this.#reading((given, files) => this.read(given, files) ?? value);
  }

  storedAs<const Name extends string>(field: Name): Option<In, Out, Name> {
    return new Option({ ...this.traits, field });
  }

  /** Adds a check. */
  checking(more: NonNullable<Traits['check']>): this {
    return this.having({
      check: (given, at, report) => {
        this.check(given, at, report);
        more(given, at, report);
      },
    });
  }

  restart(restart: Restart): this {
    return this.having({ restart });
  }

  #reading<Next>(read: (given: In, files: Files) => unknown): Option<In, Next, Field> {
    return new Option({ ...this.traits, read });
  }
}

const noFile = (path: string): never => {
  throw new Error(`an option refers to the file ${path}, but was read without access to files`);
};
const noFiles: Files = { resolve: noFile, text: noFile, curveKeys: noFile };

export type AnyOption = Option<unknown, unknown, string>;
export type Table = Readonly<Record<string, AnyOption>>;

export type In<O extends AnyOption> = Defined<O['types']['in']>;
export type Out<O extends AnyOption> = Defined<O['types']['out']>;

/** The options of a table as they are written in the file. */
export type InputOf<T extends Table> = {
  -readonly [K in keyof T as undefined extends T[K]['types']['in'] ? never : K]: In<T[K]>;
} & { -readonly [K in keyof T as undefined extends T[K]['types']['in'] ? K : never]?: In<T[K]> };

/** The converted values of a table. */
export type ValueOf<T extends Table> = OptionalIfUndefined<
  { [K in keyof T as [T[K]['types']['field']] extends [never] ? K : never]: T[K]['types']['out'] } & {
    [K in keyof T as T[K]['types']['field']]: T[K]['types']['out'];
  }
>;

type OptionalIfUndefined<T> = { readonly [K in keyof T as undefined extends T[K] ? never : K]: T[K] } & {
  readonly [K in keyof T as undefined extends T[K] ? K : never]?: T[K];
};
