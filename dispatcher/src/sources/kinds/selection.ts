// The options that find data in responses and messages.

import { either, list, section } from '../../options/containers.js';
import { asDictionary, type Dictionary, type Path } from '../../options/json.js';
import { choice, duration, flag, matching, nonEmpty } from '../../options/values.js';
import type { Problems } from '../template-check.js';
import { match, pointer, refuseKeys, TEN_YEARS } from './values.js';

const LOCATION = 'a JSON Pointer such as "/id", or "#" for the name of the item';
const location = (text: string) => matching('^(#|\\$?(/([^~/]|~[01])*)*)$', LOCATION, text);

/** One or several pointers into an item. */
export const locations = (text: string) =>
  either(
    `${LOCATION}, or a list of these`,
    text,
    location(''),
    list('a list of JSON Pointers', '', location('')).with({ minItems: 1 }),
  );

const itemOptions = {
  each: pointer('Location of the items, with `*` for every element of an array or member of an object.'),
  where: match('Values that an item must have, by pointer. A row that changes and fails this test leaves its table.'),
  key: locations('Location of the key in each item, or a list of locations for a compound key.'),
  removed: match('Values that mark an item as removed, by pointer.'),
};

/** The options of a source that is polled for its complete state. */
export const stateOptions = {
  every: duration('Time from a response, or the end of a command, to the next request.'),
  ...itemOptions,
  body: location('The part of the response, or of each item, that subscribers receive. Default: all of it.').having({
    secret: 'value',
  }),
  missing: choice(
    ['stale', 'empty'],
    'What a response without a list at `each` means: `"stale"` keeps the last state, and `"empty"` is an empty list.',
  ).with({ default: 'stale' }),
  saveResults: flag(
    'Whether the results of polls [survive restarts and takeovers](source-reference.md#saved-results).',
  ).having({ defaultText: 'as in the source, or `false`' }),
  maxSavedAge: duration(
    'Maximum [age](source-reference.md#saved-results) of a saved result that a stream receives.',
    TEN_YEARS,
  ).having({ defaultText: 'as in the source, or none' }),
};

export const snapshotOptions = {
  snapshotStart: match(
    'Values by pointer of the message that begins a new [snapshot](source-reference.md#snapshots) of a table.',
  ),
  snapshot: match('Values by pointer of a message that is the whole table. With `{}`, every message is.'),
  snapshotTimeout: duration(
    "Longest time from a table's first key until its snapshot [counts as complete](source-reference.md#complete-state).",
  ).having({ defaultText: '`"3s"`' }),
};

export const DEFAULT_KEEPALIVES: readonly string[] = [
  'ping',
  'pong',
  'heartbeat',
  'heart_beat',
  'keepalive',
  'keep-alive',
  'keep_alive',
  '{}',
];

export const keepalives = list(
  'a list of strings',
  'The texts that a feed sends as [keepalives](source-reference.md#keepalives) or confirmations, and that are no lost data.',
  nonEmpty('a string', 'The text of a whole message, in any case.'),
).having({ defaultText: '`ping`, `pong` and similar' });

export const when = match('Values that a message must have, by pointer. Other messages are ignored.');

/** Whether the options of a feed declare a table, from which keys can be removed. */
export const declaresTable = (messages: Partial<Record<'removed' | 'snapshot' | 'snapshotStart', unknown>> = {}) =>
  (messages.removed ?? messages.snapshot ?? messages.snapshotStart) !== undefined;

/** @param source The entry in `sources`, whose module can supply the keys. */
export function checkSnapshots(problems: Problems, at: Path, messages: unknown, source: Dictionary): void {
  const given = asDictionary(messages);
  if ((given.key ?? source.module) !== undefined) return;
  refuseKeys(problems, at, given, Object.keys(snapshotOptions), 'requires "key"');
}

export const feedOptions = {
  topic: nonEmpty('a string', "Template of a stream's topic, spelled as in the feed's messages.").having({
    isTemplate: true,
  }),
  messages: section('How to find the data of this service in the messages of a feed.', {
    event: nonEmpty('a string', 'Name of the server-sent events to read. Default: all.'),
    when,
    ...itemOptions,
    topic: locations('Location of the topic in each item. The values of a list of locations are joined with `:`.'),
    body: location('The part of each item that subscribers receive. Default: all of it.'),
    ...snapshotOptions,
  }),
};
