import { Flag, HEADER_BYTES, Type, writeResponseHeader } from '@trunkline/proto/internal';
import type { Allocator } from '../../../core/slabs.js';
import { AMQP_FORM } from '../../../queues/index.js';
import { CONTENT } from '../../codec/content.js';
import { TargetBuffer } from '../../codec/target-buffer.js';
import type { PublishedContent } from '../ports.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';
import type { Route } from '../routing/router.js';
import type { Target } from './publish-target.js';

/** Size of the buffers that published messages are packed into. A larger message gets a dedicated buffer. */
const SLAB_BYTES = 65_536;
const NOTHING = new Uint8Array(0);

/**
 * A batch of consecutive published messages with the same route, encoded for storage. A queue appends the whole batch
 * at once.
 */
export class PublishRun implements PublishedMessages {
  private slab = TargetBuffer.EMPTY;
  buffer = this.slab.bytes;
  start = 0;
  end = 0;
  count = 0;
  number = 0;
  priority = 0;
  mandatory = false;
  target: Target | undefined = undefined;
  route: Route<AmqpQueue> = { queues: [], byHeaders: false, lasting: false };

  constructor(private readonly allocator: Allocator) {}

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
  add(target: Target, content: PublishedContent, meta: Uint8Array = NOTHING, header?: Uint8Array): void {
    const { encoded } = target;
    const { bytes, headerStart, headerEnd, bodyStart, bodyEnd } = content;
    const properties = (header?.length ?? headerEnd - headerStart) - CONTENT.flags;
    const length = HEADER_BYTES + meta.length + encoded.length + properties + bodyEnd - bodyStart;
    // A batch that ended for lack of space must not be followed by a batch of one message that just fits.
    if (!this.hasCapacity(this.count === 0 ? Math.max(length, storedSize(target, content)) : length)) {
      this.use(new TargetBuffer(this.allocator.allocate(Math.max(length, SLAB_BYTES))));
    }
    const { slab } = this;
    const flags = meta.length === 0 ? AMQP_FORM : AMQP_FORM | Flag.TIMED;
    const fields = { type: Type.PUBLISH, code: properties, flags, line: 0, generation: 0, metaLength: meta.length };
    writeResponseHeader(slab.view, this.end, length, fields);
    let at = slab.put(encoded, slab.put(meta, this.end + HEADER_BYTES));
    at =
      header === undefined
        ? slab.copy(bytes, headerStart + CONTENT.flags, headerEnd, at)
        : slab.put(header.subarray(CONTENT.flags), at);
    this.end = slab.copy(bytes, bodyStart, bodyEnd, at);
    this.count++;
  }

  /**
   * Starts a new batch in the unused part of the buffer. The previous batch must stay intact, because the queues still
   * refer to its bytes.
   */
  taken(): void {
    this.slab.releaseSource();
    // An idle channel must not keep the dedicated buffer of a large message alive.
    if (this.buffer.length > SLAB_BYTES) this.release();
    this.start = this.end;
    this.count = 0;
    this.target = undefined;
  }

  release(): void {
    this.use(TargetBuffer.EMPTY);
  }

  private use(slab: TargetBuffer): void {
    this.slab = slab;
    this.buffer = slab.bytes;
    this.start = 0;
    this.end = 0;
  }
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
