import { Flag, HEADER_BYTES, Type, writeHeader } from '@trunkline/proto';
import { AMQP_FORM } from '../../../queues/index.js';
import { CONTENT } from '../../codec/content.js';
import type { PublishedContent } from '../ports.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';
import type { Route } from '../routing/router.js';
import type { Target } from './publish-target.js';

/** Size of the buffers that published messages are packed into. A larger message gets a dedicated buffer. */
const SLAB_BYTES = 65_536;
/** Up to this number of bytes, a loop copies faster than `Uint8Array.set`. */
const SHORT = 48;
const NOTHING = new Uint8Array(0);

/**
 * A batch of consecutive published messages with the same route, encoded for storage. A queue appends the whole batch
 * at once.
 */
export class PublishRun implements PublishedMessages {
  buffer: Uint8Array = NOTHING;
  start = 0;
  end = 0;
  count = 0;
  number = 0;
  priority = 0;
  mandatory = false;
  target: Target | undefined = undefined;
  route: Route<AmqpQueue> = { queues: [], byHeaders: false, lasting: false };

  /** Whether a message can be added to this batch. */
  fits(target: Target, { mandatory, number }: PublishedContent, priority: number): boolean {
    return (
      this.count > 0 &&
      target === this.target &&
      priority === this.priority &&
      mandatory === this.mandatory &&
      (number === 0 || number === this.number + this.count)
    );
  }

  begin(target: Target, route: Route<AmqpQueue>, { mandatory, number }: PublishedContent, priority: number): void {
    this.target = target;
    this.route = route;
    this.number = number;
    this.priority = priority;
    this.mandatory = mandatory;
  }

  hasCapacity(bytes: number): boolean {
    return this.end + bytes <= this.buffer.length;
  }

  /**
   * Appends a message to the batch.
   * @param header Replacement payload for the content header frame, if the properties were rewritten.
   */
  add({ encoded }: Target, content: PublishedContent, meta: Uint8Array = NOTHING, header?: Uint8Array): void {
    const { bytes, headerStart, headerEnd, bodyStart, bodyEnd } = content;
    const properties = (header?.length ?? headerEnd - headerStart) - CONTENT.flags;
    const length = HEADER_BYTES + meta.length + encoded.length + properties + bodyEnd - bodyStart;
    if (!this.hasCapacity(length)) this.takeSlab(length);
    const { buffer } = this;
    let at = this.end;
    const flags = meta.length === 0 ? AMQP_FORM : AMQP_FORM | Flag.TIMED;
    writeHeader(buffer, at, length, { type: Type.PUBLISH, code: properties, flags, metaLength: meta.length });
    at = copy(meta, 0, meta.length, buffer, at + HEADER_BYTES);
    at = copy(encoded, 0, encoded.length, buffer, at);
    at =
      header === undefined
        ? copy(bytes, headerStart + CONTENT.flags, headerEnd, buffer, at)
        : copy(header, CONTENT.flags, header.length, buffer, at);
    this.end = copy(bytes, bodyStart, bodyEnd, buffer, at);
    this.count++;
  }

  /**
   * Starts a new batch in the unused part of the buffer. The previous batch must stay intact, because the queues still
   * refer to its bytes.
   */
  taken(): void {
    // An idle channel must not keep the dedicated buffer of a large message alive.
    if (this.buffer.length > SLAB_BYTES) {
      this.buffer = NOTHING;
      this.end = 0;
    }
    this.start = this.end;
    this.count = 0;
    this.target = undefined;
  }

  private takeSlab(length: number): void {
    this.buffer = new Uint8Array(Math.max(length, SLAB_BYTES));
    this.start = 0;
    this.end = 0;
  }
}

/** Copies a byte range, and returns the end offset in the destination. */
function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): number {
  if (end - start > SHORT) to.set(from.subarray(start, end), at);
  else for (let index = start; index < end; index++) to[at + index - start] = from[index]!;
  return at + end - start;
}

/** Returns an upper bound on the stored size of a message, in bytes. */
export function storedSize(
  { encoded }: Target,
  { headerStart, headerEnd, bodyStart, bodyEnd }: PublishedContent,
): number {
  return HEADER_BYTES + encoded.length + headerEnd - headerStart + bodyEnd - bodyStart + META_BYTES;
}

/** Bytes reserved for the metadata of a message that expires. */
const META_BYTES = 16;
