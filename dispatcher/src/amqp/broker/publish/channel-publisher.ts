import { encodeMeta, readU32 } from '@trunkline/proto/internal';
import type { Allocator } from '../../../core/slabs.js';
import { MIB } from '../../../options/units.js';
import { readU16BE } from '../../codec/big-endian.js';
import { CONTENT, decodeProperties, encodeHeader } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import { StoredMessages } from '../format/stored-content.js';
import type { ChannelPort, PublishedContent } from '../ports.js';
import type { AmqpQueue } from '../queues/amqp-queue.js';
import type { Route } from '../routing/router.js';
import { extractCopies } from './carbon-copies.js';
import { type OutcomeListener, PublishOutcome } from './publish-outcome.js';
import { PublishRun, storedSize } from './publish-run.js';
import { fixedTarget, type Target } from './publish-target.js';
import { BROKER_PROPERTIES, PublishedProperties } from './published-properties.js';

/** @limit Message body | {bytes} | Channel error 406 */
export const MAX_BODY = 128 * MIB;
/** Reply code of `basic.return` for an unroutable message. */
const NO_ROUTE = 312;
export const REPLY_TO = 'amq.rabbitmq.reply-to';

/** The connection state and callbacks that a channel's publisher uses. */
export interface PublisherTerms extends OutcomeListener {
  /** Authenticated name of the user. The `user_id` property of a published message must match this name. */
  readonly user: string;
  /** Name of the queue that `amq.rabbitmq.reply-to` resolves to, if the channel consumes direct replies. */
  readonly replyQueue: string | undefined;
  /** The bytes that the channel buffers for an incomplete message and an uncommitted transaction. */
  readonly bufferedBytes: number;
  refusedUserId(userId: string): void;
  /** Called with the number of messages that matched no queue. */
  unrouted(count: number): void;
  /** Called with the destination queues when a new batch of messages begins. */
  routed(queues: readonly AmqpQueue[]): void;
  /** Returns false if a shutdown would discard the messages, so that they must not be confirmed. */
  admit(queues: readonly AmqpQueue[], count: number): boolean;
}

/** Collects consecutive messages with the same route into batches, and passes each batch to its destination queues. */
export class ChannelPublisher {
  private readonly run: PublishRun;
  private readonly properties = new PublishedProperties();
  private readonly returned = new StoredMessages();
  /**
   * The destination of the transaction's previous message. Consecutive messages with the same destination can share a
   * batch.
   */
  private reserved: Target | undefined = undefined;

  constructor(
    private readonly terms: PublisherTerms,
    private readonly port: ChannelPort,
    allocator: Allocator,
  ) {
    this.run = new PublishRun(allocator);
  }

  /** @throws AmqpError */
  publish(target: Target, content: PublishedContent): void {
    const { bytes, headerStart, bodyStart, bodyEnd } = content;
    if (bodyEnd - bodyStart > MAX_BODY) {
      const text = `message size ${bodyEnd - bodyStart} is larger than max size ${MAX_BODY}`;
      throw new AmqpError('PRECONDITION_FAILED', text);
    }
    if ((readU16BE(bytes, headerStart + CONTENT.flags) & BROKER_PROPERTIES) !== 0)
      this.publishWithProperties(target, content);
    else this.add(target, content, 0, undefined);
  }

  /**
   * Validates a message and determines its destination queues, without publishing it yet.
   * @throws AmqpError
   */
  reserve(target: Target, content: PublishedContent): Target {
    const { properties } = this;
    properties.read(content.bytes, content.headerStart);
    this.checkSender(properties.replyTo);
    const { timeToLive, mayHaveCopies } = properties;
    let route = target.route();
    if (mayHaveCopies || route.byHeaders) {
      const addressed = extractCopies({ headers: properties.headers }, timeToLive);
      route = target.route(addressed.properties.headers, addressed.copies);
    }
    properties.release();
    const known = this.reserved?.encoded === target.encoded ? this.reserved.route().queues : undefined;
    const { queues } = route;
    const isSame = known === queues || (known?.length === 1 && queues.length === 1 && known[0] === queues[0]);
    if (!isSame) this.reserved = fixedTarget(target, queues);
    return this.reserved!;
  }

  /** @throws AmqpError PRECONDITION_FAILED if `user_id` or `reply_to` of the current message does not fit its sender. */
  private checkSender(replyTo: string | undefined): void {
    const { userId } = this.properties;
    const { user, replyQueue } = this.terms;
    if (userId !== undefined && userId !== user) {
      this.terms.refusedUserId(userId);
      const text = `user_id property set to '${userId}' but authenticated user was '${user}'`;
      throw new AmqpError('PRECONDITION_FAILED', text);
    }
    if (replyTo === REPLY_TO && replyQueue === undefined) {
      throw new AmqpError('PRECONDITION_FAILED', 'fast reply consumer does not exist');
    }
  }

  private publishWithProperties(target: Target, content: PublishedContent): void {
    const { properties } = this;
    properties.read(content.bytes, content.headerStart);
    const { replyTo, timeToLive, priority } = properties;
    this.checkSender(replyTo);
    if (replyTo === REPLY_TO) this.addAlone(target, content, timeToLive, { replyTo: this.terms.replyQueue! });
    else if (properties.mayHaveCopies) this.addAlone(target, content, timeToLive, {});
    else this.add(target, content, priority, timeToLive === undefined ? undefined : encodeMeta({ ttlMs: timeToLive }));
    properties.release();
  }

  private add(target: Target, content: PublishedContent, priority: number, meta: Uint8Array | undefined): void {
    const { run } = this;
    if (!run.fits(target, content, priority) || run.route.byHeaders || !run.hasCapacity(storedSize(target, content))) {
      this.flush();
      let route = target.route();
      if (route.byHeaders) {
        this.properties.read(content.bytes, content.headerStart);
        route = target.route(this.properties.headers);
        this.properties.release();
      }
      this.begin(target, route, content, priority);
    }
    run.add(target, content, meta);
  }

  /** @throws AmqpError RESOURCE_ERROR */
  private begin(target: Target, route: Route<AmqpQueue>, content: PublishedContent, priority: number): void {
    const { terms } = this;
    // The messages of a transaction were admitted when they were published, and a commit must not fail halfway.
    if (target.hasLostQueue === undefined) {
      terms.flow.admit(route.queues, content.bodyEnd - content.bodyStart, terms.bufferedBytes);
    }
    this.run.begin(target, route, content, priority);
    terms.routed(route.queues);
  }

  /**
   * Publishes a message without batching. Needed if the message has CC or BCC headers, or if its properties must be
   * rewritten.
   */
  private addAlone(
    target: Target,
    content: PublishedContent,
    timeToLive: number | undefined,
    changed: { readonly replyTo?: string },
  ): void {
    const { bytes, headerStart, headerEnd, bodyStart, bodyEnd } = content;
    const given = decodeProperties(bytes, headerStart + CONTENT.flags, headerEnd);
    const { copies, properties, meta } = extractCopies({ ...given, ...changed }, timeToLive);
    this.flush();
    this.begin(target, target.route(properties.headers, copies), content, given.priority ?? 0);
    this.run.add(target, content, meta, encodeHeader(properties, bodyEnd - bodyStart));
    this.flush();
  }

  /** Passes the current batch of messages to its destination queues. */
  flush(): void {
    const { run } = this;
    if (run.count === 0) return;
    const { queues } = run.route;
    const { flow } = this.terms;
    try {
      if (queues.length === 0) this.unroutable();
      else if (this.terms.admit(queues, run.count) || !this.canWithhold)
        flow.backpressure.scheduler.submit(flow, new PublishOutcome(this.terms, this.port, queues, run));
    } finally {
      // Clear the batch even after an error, or closing the channel would try to publish it again.
      run.taken();
    }
  }

  /** Only a missing confirm tells a publisher that a batch was not accepted. A transaction must not fail halfway. */
  private get canWithhold(): boolean {
    return this.run.number > 0 && this.run.target?.hasLostQueue === undefined;
  }

  /** Releases the channel's buffer, because blocked messages keep a closed channel alive. */
  close(): void {
    this.run.release();
  }

  /**
   * Handles a batch of messages that matches no queue. Mandatory messages are returned to the publisher, and all
   * messages are confirmed.
   */
  private unroutable(): void {
    const { run, returned, port } = this;
    const { buffer, start, end, number, count } = run;
    if (run.mandatory) {
      for (let at = start; at < end; at += readU32(buffer, at)) {
        port.returned(NO_ROUTE, 'NO_ROUTE', returned.begin(buffer, at, at + readU32(buffer, at)));
      }
    }
    returned.release();
    this.terms.unrouted(count);
    if (number > 0) port.confirmed(number, count);
  }
}
