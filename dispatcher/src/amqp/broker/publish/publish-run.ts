import { Flag, HEADER_BYTES, Type, writeHeader } from '@trunkline/proto';
import { AMQP_FORM } from '../../../queues/index.js';
import { CONTENT } from '../../codec/content.js';
import type { PublishedContent } from '../ports.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';
import type { Route } from '../routing/router.js';
import type { Target } from './publish-target.js';

/** Messages are put together in buffers of this size; a larger one gets its own. */
const SLAB_BYTES = 65_536;
/** Below this length a loop copies faster than a call into the runtime. */
const SHORT = 48;
const NOTHING = new Uint8Array(0);

/**
 * Messages that go the same way, in the form of the store. Most clients publish many to one place: the queues then take them all at
 * once.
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

  /** Whether a message with these terms can be added behind the others. */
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

  hasRoom(bytes: number): boolean {
    return this.end + bytes <= this.buffer.length;
  }

  /** Adds a message. @param header payload of its header frame, where it is another than the one that came */
  add({ encoded }: Target, content: PublishedContent, meta: Uint8Array = NOTHING, header?: Uint8Array): void {
    const { bytes, headerStart, headerEnd, bodyStart, bodyEnd } = content;
    const properties = (header?.length ?? headerEnd - headerStart) - CONTENT.flags;
    const length = HEADER_BYTES + meta.length + encoded.length + properties + bodyEnd - bodyStart;
    if (!this.hasRoom(length)) this.takeSlab(length);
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

  /** The messages so far are taken: the queues still read them, and the next ones stand behind them. */
  taken(): void {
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

/** Returns where the copy ends. */
function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): number {
  if (end - start > SHORT) to.set(from.subarray(start, end), at);
  else for (let index = start; index < end; index++) to[at + index - start] = from[index]!;
  return at + end - start;
}

/** How many bytes a message takes at most. */
export function storedSize(
  { encoded }: Target,
  { headerStart, headerEnd, bodyStart, bodyEnd }: PublishedContent,
): number {
  return HEADER_BYTES + encoded.length + headerEnd - headerStart + bodyEnd - bodyStart + META_BYTES;
}

/** Room for a meta that says when a message expires. */
const META_BYTES = 16;
