// The form of a message in logs. Nothing here throws, because a malformed message is the one most likely to be logged.
import { attempt } from '../attempt.js';
import { typeName } from './header.js';
import { markedJson } from './json.js';
import type { DataMessage } from './message.js';
import { paramsKey } from './params.js';

/** The members that only some kinds of message have. */
const OPTIONAL = ['snapshot', 'removed', 'final', 'deliveries', 'redelivered', 'publishedAt', 'settled'];
/** The enumerable fields that describe the batch or the session. */
const INTERNAL = ['batch', 'at', 'life', 'place', 'isRunning'];

/** `JSON.stringify` would throw for a bigint. */
const withoutBigints = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_name, member) => (typeof member === 'bigint' ? String(member) : member)));

function metaOf(message: DataMessage): object {
  const { attrs, ...rest } = message.meta;
  const fields: Record<string, unknown> = Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== ''));
  const marked = Object.entries(attrs).map(([name, value]) => [name, markedJson(value)]);
  if (marked.length > 0) fields.attrs = withoutBigints(Object.fromEntries(marked));
  return fields;
}

/** JSON is parsed, so that a logger can redact its fields. */
function bodyOf(message: DataMessage): unknown {
  const json = message.isJson ? attempt(() => withoutBigints(message.json())) : undefined;
  if (json !== undefined) return json;
  return attempt(() => message.text()) ?? { base64: btoa(paramsKey(message.body)) };
}

/** Returns the header, metadata and body of a message as plain data. */
export function loggedMessage(message: DataMessage): object {
  const { type, code, line, sequence, generation, flags } = message;
  const present = OPTIONAL.map((name) => [name, Reflect.get(message, name)]).filter(([, value]) => value);
  return {
    ...{ type: typeName(type), code, line, sequence, generation, flags },
    ...Object.fromEntries(present),
    ...attempt(() => metaOf(message)),
    body: bodyOf(message),
  };
}

/** Serializers detect a cycle by identity, so a message has the same result each time. */
const results = new WeakMap<DataMessage, Record<string, unknown>>();

/** Like `loggedMessage`, with the fields that a program has added to the message. */
export function serializedMessage(message: DataMessage): object {
  const own = Object.entries(message).filter(([name]) => !INTERNAL.includes(name));
  const result = results.get(message) ?? {};
  results.set(message, result);
  for (const name of Object.keys(result)) delete result[name];
  return Object.assign(result, loggedMessage(message), Object.fromEntries(own));
}
