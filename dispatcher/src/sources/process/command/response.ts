import { type AttributeValue, TrunklineError } from '@trunkline/proto/internal';
import type { RespondOptions, Subscription } from '@trunkline/publisher';
import type { Dictionary } from '../../../options/json.js';
import { parseDocument } from '../document.js';
import type { LineWait } from './line-wait.js';

const OPENING_BRACE = 0x7b;
const MAX_UINT = 2n ** 64n - 1n;
const MIN_INT = -(2n ** 63n);

export interface LineResponse {
  readonly body: Uint8Array;
  readonly options: RespondOptions;
}

/**
 * A JSON object is a JSON body, with its scalar fields as attributes and its string fields `key` and `tag` as key and
 * tag. Any other line is text.
 * @param body What a contract leaves of the line.
 */
export function responseOf(line: Uint8Array, body = line): LineResponse {
  const fields = objectOf(line);
  if (fields === undefined || body.length === 0) return { body, options: {} };
  const attrs: Record<string, AttributeValue> = Object.create(null);
  for (const [name, value] of Object.entries(body === line ? fields : objectOf(body)!))
    if (isAttribute(value)) attrs[name] = value;
  const [key, tag] = [textOf(fields.key), textOf(fields.tag)];
  return { body, options: { json: true, derived: true, attrs, key, tag } };
}

const textOf = (field: unknown): string => (typeof field === 'string' ? field : '');

function objectOf(line: Uint8Array): Dictionary | undefined {
  const first = line.find((byte) => byte !== 0x20 && byte !== 0x09);
  return first === OPENING_BRACE ? (parseDocument(line)?.value as Dictionary | undefined) : undefined;
}

function isAttribute(value: unknown): value is AttributeValue {
  if (typeof value === 'bigint') return value >= MIN_INT && value <= MAX_UINT;
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

/** Whether a line is too long for `LineSplitter` or for the session. */
export const isTooLarge = (error: unknown): error is Error =>
  error instanceof RangeError || (error instanceof TrunklineError && error.code === 'MESSAGE_TOO_LARGE');

/** Returns false under backpressure. */
function respond(subscription: Subscription, { body, options }: LineResponse): boolean {
  try {
    return subscription.respond(body, options);
  } catch (error) {
    if (!(error instanceof TrunklineError && error.code === 'META_INVALID')) throw error;
    // The line's fields do not fit the limits for attributes, and the body still contains them.
    return subscription.respond(body, { json: true, derived: true });
  }
}

/**
 * Sends one line, waiting while the dispatcher applies backpressure. The command's pipe then fills and blocks the
 * command, so no line is dropped.
 * @throws TrunklineError MESSAGE_TOO_LARGE
 */
export function sendLine(subscription: Subscription, line: LineResponse, wait?: LineWait): Promise<void> | undefined {
  if (line.options.key) wait?.add(line.options.key);
  return respond(subscription, line) ? undefined : retry(subscription, line, wait);
}

/** Retries sending a line each time backpressure clears, until the line is sent. Rejects if the subscription ends. */
async function retry(subscription: Subscription, line: LineResponse, wait?: LineWait): Promise<void> {
  if (wait !== undefined) wait.isBlocked = true;
  do await subscription.drained();
  while (!respond(subscription, line));
  if (wait !== undefined) wait.isBlocked = false;
}
