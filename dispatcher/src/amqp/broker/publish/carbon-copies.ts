import { encodeMeta, MAX_META } from '@trunkline/proto/internal';
import { ByteReader } from '../../codec/byte-reader.js';
import { ByteWriter } from '../../codec/byte-writer.js';
import type { ContentProperties } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable, textOf } from '../../codec/table.js';
import { fitsShortString } from '../../codec/text.js';
import { readMeta } from '../format/native-form.js';

/*
 * The CC and BCC headers give a message additional routing keys. Consumers must not see the BCC header, but a dead
 * letter is routed with all keys again, so the BCC keys are stored as short strings in the message's metadata.
 */

/**
 * Maximum size of the stored BCC keys, in bytes. Leaves room for the rest of the metadata.
 * @limit `BCC` keys of a message | {bytes} | Channel error 406
 */
const MAX_HIDDEN = MAX_META - 1024;

/** A published message after its BCC header has been moved to the metadata. */
export interface AddressedMessage {
  /** The routing keys in the CC and BCC headers. */
  readonly copies: readonly string[];
  readonly properties: ContentProperties;
  readonly meta: Uint8Array;
}

/**
 * Extracts the additional routing keys of a published message.
 * @param ttlMs Time to live to store in the metadata.
 * @throws AmqpError PRECONDITION_FAILED if CC or BCC is not an array, or if the BCC keys are too large to store.
 */
export function extractCopies(properties: ContentProperties, ttlMs: number | undefined): AddressedMessage {
  const { headers = EMPTY_TABLE } = properties;
  for (const name of ['CC', 'BCC']) {
    if ((headers.get(name)?.type ?? 'A') === 'A') continue;
    throw new AmqpError('PRECONDITION_FAILED', `invalid message: the header ${name} must be an array of strings`);
  }
  const hidden = keysIn(headers, 'BCC');
  const copies = [...keysIn(headers, 'CC'), ...hidden];
  const timed = ttlMs === undefined ? {} : { ttlMs };
  if (!headers.has('BCC')) return { copies, properties, meta: encodeMeta(timed) };
  const shown = new Map(headers);
  shown.delete('BCC');
  return {
    copies,
    properties: { ...properties, headers: shown },
    meta: encodeMeta({ ...timed, ...hiddenMeta(hidden) }),
  };
}

/** Returns the routing keys in a CC or BCC header. As in RabbitMQ, items that are not strings are ignored. */
export function keysIn(headers: FieldTable, name: 'CC' | 'BCC'): string[] {
  const field = headers.get(name);
  return field?.type === 'A' ? field.value.flatMap((item) => textOf(item) ?? []) : [];
}

/**
 * Returns the metadata fields that hold BCC keys.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function hiddenMeta(keys: readonly string[]): { readonly attrs?: { readonly bcc: Uint8Array } } {
  const writer = new ByteWriter();
  for (const key of new Set(keys)) if (fitsShortString(key)) writer.shortText(key);
  if (writer.length > MAX_HIDDEN) {
    throw new AmqpError('PRECONDITION_FAILED', `invalid message: the BCC keys exceed ${MAX_HIDDEN} bytes`);
  }
  return writer.length === 0 ? {} : { attrs: { bcc: writer.result() } };
}

/** Returns the BCC keys of the stored AMQP message at offset `at`. */
export function hiddenKeys(bytes: Uint8Array, at: number): string[] {
  const { bcc } = readMeta(bytes, at).attrs;
  const keys: string[] = [];
  if (!(bcc instanceof Uint8Array)) return keys;
  for (const reader = new ByteReader(bcc); reader.left > 0;) keys.push(reader.shortText());
  return keys;
}
