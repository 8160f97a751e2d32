import { type AttributeValue, readJson, TrunklineError } from '@trunkline/proto/internal';
import type { RespondOptions, Subscription } from '@trunkline/publisher';
import type { LineWait } from './line-wait.js';

type Fields = Readonly<Record<string, unknown>>;

const OPENING_BRACE = 0x7b;
const MAX_UINT = 2n ** 64n - 1n;
const MIN_INT = -(2n ** 63n);

/**
 * Sends one output line as a response. A JSON object is sent unchanged as a JSON body, with its scalar fields as
 * attributes and its string fields `key` and `tag` as key and tag. Any other line is sent as text. Returns false under
 * backpressure.
 * @throws TrunklineError MESSAGE_TOO_LARGE
 */
function respondLine(subscription: Subscription, line: Uint8Array, body: Uint8Array, wait?: LineWait): boolean {
  const fields = objectOf(line);
  if (fields === undefined || body.length === 0) return subscription.respond(body);
  if (typeof fields.key === 'string') wait?.add(fields.key);
  try {
    return subscription.respond(body, { json: true, ...metaOf(fields, body === line ? fields : objectOf(body)!) });
  } catch (error) {
    // The line's JSON fields do not fit the limits for message attributes. Send the line without attributes, since the
    // body still contains all fields.
    if (error instanceof TrunklineError && error.code === 'META_INVALID')
      return subscription.respond(body, { json: true });
    throw error;
  }
}

function objectOf(line: Uint8Array): Fields | undefined {
  if (line.find((byte) => byte !== 0x20 && byte !== 0x09) !== OPENING_BRACE) return undefined;
  try {
    return readJson(line) as Fields;
  } catch {
    return undefined;
  }
}

function metaOf({ key, tag }: Fields, fields: Fields): Pick<RespondOptions, 'attrs' | 'key' | 'tag'> {
  const attrs: Record<string, AttributeValue> = Object.create(null);
  for (const [name, value] of Object.entries(fields)) if (isAttribute(value)) attrs[name] = value;
  return {
    attrs,
    ...(typeof key === 'string' ? { key } : {}),
    ...(typeof tag === 'string' ? { tag } : {}),
  };
}

function isAttribute(value: unknown): value is AttributeValue {
  if (typeof value === 'bigint') return value >= MIN_INT && value <= MAX_UINT;
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

/**
 * Sends one line, waiting while the dispatcher applies backpressure. The command's pipe then fills and blocks the
 * command, so no line is dropped.
 * @param body What a contract leaves of the line.
 */
export function sendLine(
  subscription: Subscription,
  line: Uint8Array,
  wait?: LineWait,
  body = line,
): Promise<void> | undefined {
  return respondLine(subscription, line, body, wait) ? undefined : retry(subscription, line, body, wait);
}

/** Retries sending a line each time backpressure clears, until the line is sent. Rejects if the subscription ends. */
async function retry(subscription: Subscription, line: Uint8Array, body: Uint8Array, wait?: LineWait): Promise<void> {
  if (wait !== undefined) wait.isBlocked = true;
  do await subscription.drained();
  while (!respondLine(subscription, line, body));
  if (wait !== undefined) wait.isBlocked = false;
}
