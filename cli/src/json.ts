import { attributesJson, bodyText, type PrintedMessage, toJson } from '@trunkline/dispatcher/internal/cli';
import { type DataMessage, printable } from '@trunkline/proto/internal';

export {
  attributesJson,
  jsonBodyFields,
  messageJson,
  type PrintedMessage,
  toJson,
} from '@trunkline/dispatcher/internal/cli';

/** Returns the body as text for display, or as base64 if the body is not valid UTF-8. */
export function readableBody(message: DataMessage): string {
  return bodyText(message) ?? `base64:${Buffer.from(message.body).toString('base64')}`;
}

/**
 * Formats a message as one human-readable line.
 * @throws TrunklineError META_INVALID
 */
export function messageLine(message: PrintedMessage): string {
  const { sequence, snapshot = false, tag, key, attrs, deliveries = 1 } = message;
  const parts = [
    snapshot ? `${sequence} (kept)` : String(sequence),
    tag === '' ? '' : `tag=${tag}`,
    key === '' ? '' : `key=${key}`,
    message.isJson || Object.keys(attrs).length === 0 ? '' : toJson(attributesJson(attrs)),
    readableBody(message),
    message.removed ? '(removed)' : '',
    deliveries > 1 ? `(delivery ${deliveries})` : message.redelivered ? '(redelivered)' : '',
  ];
  return printable(parts.filter((part) => part !== '').join('  '));
}
