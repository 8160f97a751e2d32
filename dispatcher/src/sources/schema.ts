// Assembles the options of all kinds of source into `sources` and the `source` of a service.
import { dictionary, section } from '../options/containers.js';
import type { AnyOption, InputOf, Table } from '../options/option.js';
import { patterns } from '../options/units.js';
import { nonEmpty, plain } from '../options/values.js';
import { type Kind, kinds, type SharedKind } from './kinds/index.js';

type Intersection<Union> = (Union extends unknown ? (each: Union) => void : never) extends (all: infer All) => void
  ? Extract<All, Table>
  : never;

export const serviceName = { name: nonEmpty('a name from "sources"', 'The HTTP or WebSocket source to use.') };

/** An option of every kind of source. A command has it in the `source` of its service. */
const account = {
  account: nonEmpty(
    'a name',
    'Your name for the [account](source-reference.md#secrets) to which the credentials belong. New credentials under the same name are a rotation.',
  ),
};

/** An entry of `sources`: an HTTP API or a WebSocket feed that services share. docs/source-reference.md describes every key. */
export type SourceInput = Partial<InputOf<typeof account & Intersection<SharedKind['source']['options']>>>;
/** The `source` of a service: what to request from an entry of `sources`, or a command to run. */
export type ServiceSourceInput = Partial<
  InputOf<typeof serviceName & typeof account & Intersection<Kind['service']['options']>>
>;

/** Whether an option is required depends on the kind, so `rules.ts` checks that. */
const merged = (tables: readonly (Table | undefined)[]): Table =>
  Object.fromEntries(
    tables.flatMap((table = {}) => Object.entries(table).map(([key, one]) => [key, one.having({ isRequired: false })])),
  );

const sourceOptions = merged([...kinds.map(({ source }) => source?.options), account]);
const serviceSourceOptions = merged([serviceName, ...kinds.map(({ service }) => service.options), account]);

/** Leaves the conversion to `build.ts`, which knows the kind. */
const unconverted = <T>(text: string, option: AnyOption) =>
  plain<T>(text, option.schema).checking((given, at, report) => option.check(given, at, report));

export const sourcesOption = unconverted<Record<string, SourceInput>>(
  'HTTP APIs and WebSocket feeds that services use as their [source](sources.md).',
  dictionary(
    'HTTP APIs and WebSocket feeds that services can use as their source, keyed by name.',
    section('The address, credentials and limits of one source.', sourceOptions),
    { title: 'a name: a letter, then letters, digits, "_", "." or "-"', pattern: patterns.moduleName },
  ).with({ title: 'an object with at most 256 sources', maxProperties: 256 }),
);

export const serviceSourceOption = unconverted<ServiceSourceInput>(
  'The [built-in source](sources.md) that provides the service. It changes the defaults of `providers`, `keep` and `retry`.',
  section('The built-in source that provides this live service.', serviceSourceOptions),
);

/** The keys of a service's `source` whose strings are templates. */
export const templateKeys = Object.keys(serviceSourceOptions).filter(
  (key) => serviceSourceOptions[key]!.traits.isTemplate,
);

const keysOf = (options: Table, secret: 'value' | 'urlPath'): string =>
  Object.keys(options)
    .filter((key) => options[key]!.traits.secret === secret)
    .join('|');

/** Returns a pattern for the paths in the file, with dots between their segments, at which views hide a secret. */
export const secretPaths = (secret: 'value' | 'urlPath'): RegExp =>
  new RegExp(
    String.raw`^(sources\..*\.(${keysOf(sourceOptions, secret)})|services\.\d+\.source\.(${keysOf(serviceSourceOptions, secret)}))(\.|$)`,
  );
