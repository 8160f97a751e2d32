// The option `contracts`, and the format of the files that it names.

import { dictionary, distinctAndNotEmpty, either, list, section, shorthand } from '../../options/containers.js';
import type { In } from '../../options/option.js';
import { deadLetterOption } from '../../options/tables/queues.js';
import { provider } from '../../options/tables/streams.js';
import { maxCode } from '../../options/units.js';
import { choice, flag, integer, pathText, plain, string } from '../../options/values.js';

export const contractsOption = list(
  'a list of contract files such as ["shop.contract.json"]',
  'The [contract files](configuration.md#contracts) whose services the dispatcher serves, each as a path or, at an edge, as `{"file": PATH, "providers": [RELAY, …]}`.',
  shorthand('a path, or {"file": PATH, "providers": [RELAY, …]}', 'A contract file.', 'file', {
    file: pathText('Path of the file that `trunkline contract` has written.').required(),
    providers: list(
      'a list of relays such as [{"address": "tcp://central:7400", "kind": "dispatcher"}]',
      "The central dispatchers from which an edge obtains the contract's services.",
      provider,
    ).with(distinctAndNotEmpty),
  }),
);

/** The only version of the file format. */
export const FORMAT = 1;

const jsonSchema = either(
  'a JSON Schema object, or true',
  '',
  plain<object>('', { type: 'object' }),
  plain<true>('', { type: 'boolean', const: true }),
);

/** A value that is validated as the service option of the same name. */
const setting = plain<unknown>('');

const contractService = section('', {
  code: integer(1, maxCode, '').required(),
  kind: choice(['value', 'events', 'table', 'call', 'command', 'push', 'queue']).required(),
  params: jsonSchema,
  body: jsonSchema,
  defaults: list('a list of params such as ["params.speed"]', '', string('a string', '')),
  perUser: flag(''),
  authorize: integer(1, maxCode, ''),
  public: flag(''),
  deadline: setting,
  maxWait: setting,
  idempotent: flag(''),
  cache: setting,
  keep: section('', { ring: setting.required() }),
  linger: setting,
  deadLetter: deadLetterOption(''),
  maxDeliveries: setting,
  order: setting,
  rate: setting,
});

export const contractFile = section('', {
  contract: setting.required(),
  services: dictionary('', contractService, {
    title: 'a name of up to 64 letters, digits and "_" that starts with a letter',
    pattern: '^[A-Za-z][A-Za-z0-9_]{0,63}$',
  }).required(),
});

/** A service as its contract file describes it. */
export type ContractService = In<typeof contractService>;
export type Kind = ContractService['kind'];
