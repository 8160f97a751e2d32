// Assembles the options that the features declare into the configuration file.
import { codeOrRange, either, list, section } from '../options/containers.js';
import { asDictionary } from '../options/json.js';
import type { AnyOption, In, InputOf, Schema, Table } from '../options/option.js';
import { queueOptions, queuePlacement, queueRetryForms, queueScheduling } from '../options/tables/queues.js';
import { ownServiceOptions, serviceOptions } from '../options/tables/streams.js';
import { settings } from '../options/tables/top-level.js';
import { maxCode } from '../options/units.js';
import { choice, flag, nonEmpty, string } from '../options/values.js';
import { serviceSourceOption, sourcesOption } from '../sources/schema.js';
import { contractsOption } from './contracts/schema.js';
import { acknowledgeOption } from './production/acknowledgements.js';

/** The keys of every entry in `services`. */
export const entryOptions = {
  code: codeOrRange(
    `a service code from 1 to ${maxCode} (0 is reserved for the protocol) or a range of codes such as "5000-5999"`,
    `A [service code](concepts.md#service-codes) from 1 to ${maxCode}, or a range such as \`"5000-5999"\`. An entry without it adds options to the service of a [contract](configuration.md#contracts).`,
  ).required(),
  name: nonEmpty(
    'a string of 1 to 128 characters without control characters',
    'Display name for the console, the command line, logs and metrics.',
  )
    // The pattern is a string because the linter forbids control characters in regular expression literals.
    .with({ maxLength: 128, pattern: '^[^\\u0000-\\u001f\\u007f]*$' })
    .having({ defaultText: 'the code' }),
  kind: choice(
    ['live', 'queue'],
    'Providers serve a `"live"` service, whereas the dispatcher itself stores and delivers the messages of a `"queue"`.',
  ).default('live'),
};

const live = { ...serviceOptions, ...ownServiceOptions, source: serviceSourceOption };
const queue = { ...queueOptions, ...queueScheduling, ...queuePlacement };

/** The further keys of an entry in `services`, by its kind. */
export const kindOptions: Readonly<Record<'live' | 'queue', Table>> = { live, queue };

export const liveEntry = section('', { ...entryOptions, ...live }).required();
export const queueEntry = section('', { ...entryOptions, ...queue }).required();

// The two kinds share the key `retry`, with different short forms and defaults.
const retry = either(
  `true or false for a live service, ${queueOptions.retry.schema.title}`,
  `For a queue: ${queueOptions.retry.description} For a live service, where the default is false: ${serviceOptions.retry.description}`,
  ...queueRetryForms,
  flag(''),
).with({ default: queueOptions.retry.schema.default });

// They also share `order`, with different values.
const order = choice(
  ['arrival', 'key'],
  `For a queue: ${queueScheduling.order.description} For a live service: ${live.order.description}`,
);

export const service = section(
  'Definition of one service code or a range of codes. If ranges overlap, the narrowest range that contains a code applies.',
  { ...entryOptions, ...live, ...queue, retry, order },
).having({
  check: (given, at, report) =>
    (asDictionary(given).kind === 'queue' ? queueEntry : liveEntry).check(given, at, report),
});

/** The top-level options apart from `settings`. */
export const fileOptions = {
  $schema: string('a string', 'Path or URL of the JSON Schema, for editors.'),
  contracts: contractsOption,
  services: list(
    'a list of services',
    'The forwarding table, which is a list of [services](configuration.md#services) and [queues](configuration.md#queues). A file with `contracts` can omit it.',
    service,
  ).required(),
  sources: sourcesOption,
  defaults: section(
    'Default options for all live services. The fields of `limits` are inherited individually.',
    serviceOptions,
  ),
  acknowledge: acknowledgeOption,
};

/** Schema keywords for VS Code and related editors, which otherwise mark comments in a `.json` file as errors. */
export const editorKeywords: readonly string[] = ['allowComments', 'allowTrailingCommas'];

const { listen, ...otherSettings } = settings;

export const configurationFile: AnyOption = section('Configuration of the Trunkline dispatcher.', {
  listen,
  ...fileOptions,
  ...otherSettings,
}).with({
  title: 'a Trunkline configuration, an object in braces',
  ...Object.fromEntries(editorKeywords.map((keyword) => [keyword, true])),
});

const { properties } = configurationFile.schema;

/**
 * JSON Schema of the configuration file as it is written, whereas `configurationFile` applies once its contracts are
 * expanded. `config/schema/trunkline.schema.json` is generated from this object.
 */
export const configurationSchema: Schema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  ...configurationFile.schema,
  required: ['listen'],
  properties: {
    ...properties,
    services: {
      ...properties!.services,
      items: { ...service.schema, required: [], if: { required: ['name'] }, else: { required: ['code'] } },
    },
  },
  if: { required: ['contracts'] },
  else: {
    required: ['services'],
    properties: { services: { type: 'array', items: { type: 'object', required: ['code'] } } },
  },
};

/** The contents of a configuration file. */
export type ConfigurationInput = InputOf<typeof fileOptions & typeof settings>;
export type ServiceInput = In<typeof service>;
