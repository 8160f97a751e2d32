import type {
  BrokerChannel,
  BrokerConnection,
  ChannelPort,
  DeliveredMessages,
  DeliveryOrigin,
  StoredContent,
} from '../broker/ports.js';
import { readU32BE, readU64BE } from '../codec/big-endian.js';
import { ByteWriter } from '../codec/byte-writer.js';
import { decodeMethod, type MethodArguments, type MethodName, methodId } from '../codec/methods.js';
import { AmqpError } from '../codec/reply.js';
import type { ChannelConsumer, DeliveryWriter } from './channel-consumer.js';
import { handleMethod } from './channel-methods.js';
import { Confirms } from './confirms.js';
import { FRAME_EXTRA, FRAME_HEAD, FRAME_TYPE } from './frames.js';
import { contentLength, type FrameOutput } from './output.js';
import { isFence, isSettlement, PublishBarrier } from './publish-barrier.js';
import { Publishes } from './publishes.js';
import { SettledDeliveries } from './settled-deliveries.js';
import { type SettleOutcome, Transaction } from './transaction.js';
import { type SettledRun, type SettledSink, Unacknowledged } from './unacknowledged.js';

/** The connection state and callbacks that a channel uses. */
export interface ChannelOwner {
  readonly output: FrameOutput;
  readonly broker: BrokerConnection;
  /** Maximum payload of a body frame that the client accepts, in bytes. */
  readonly maxBody: number;
  readonly maxMessage: number;
  /** Whether the socket can accept more data. */
  readonly ready: boolean;
  /** Whether the client supports consumer cancel notifications. */
  readonly wantsCancel: boolean;
  newConsumerTag(): string;
  /**
   * Reports the failure of an asynchronous or deferred method. Closes the channel or the connection, depending on the
   * error.
   */
  failed(channel: AmqpChannel, error: unknown, method: number): void;
  channelClosed(channel: AmqpChannel): void;
  /** Called when the channel has finished all its asynchronous AMQP methods. */
  wentIdle(): void;
  /** Registers a channel that has publisher confirms to write before the next socket write. */
  hasConfirms(channel: AmqpChannel): void;
  /**
   * Adjusts the total size of frames that channels have queued while waiting for the broker. The connection stops
   * reading while the total is too high.
   */
  deferred(bytes: number): void;
  /** Registers a channel that has buffered input to pass to the broker at the end of the current socket read. */
  hasInput(channel: AmqpChannel): void;
}

/**
 * State of a channel. In `closing`, the broker has sent `channel.close` and discards frames until `close-ok` arrives.
 */
type ChannelState = 'open' | 'closing' | 'closed';

interface DeferredFrame {
  readonly bytes: Uint8Array;
  readonly at: number;
  readonly end: number;
}

const PUBLISH = methodId('basic.publish');
const ACK = methodId('basic.ack');
const NACK = methodId('basic.nack');
const REJECT = methodId('basic.reject');
/** Size of a `basic.ack`, `basic.nack` or `basic.reject` frame, in bytes. */
const SETTLEMENT_FRAME = FRAME_EXTRA + 13;
const CLOSE = methodId('channel.close');
const CLOSE_OK = methodId('channel.close-ok');

/**
 * An AMQP channel. Decodes publishes and acknowledgements on a fast path, and passes all other methods to
 * `handleMethod`.
 */
export class AmqpChannel implements DeliveryWriter, ChannelPort {
  readonly output: FrameOutput;
  readonly maxBody: number;
  readonly broker: BrokerChannel;
  readonly consumers = new Map<string, ChannelConsumer>();
  readonly publishes: Publishes;
  readonly barrier: PublishBarrier;
  private state: ChannelState = 'open';
  private readonly unacknowledged = new Unacknowledged();
  private readonly acks = new SettledDeliveries();
  private readonly confirms = new Confirms();
  private deliveryTag = 0;
  /**
   * Whether the channel is waiting for the broker to complete an AMQP method or earlier publishes. Incoming frames are
   * queued in the meantime.
   */
  busy = false;
  private waiting: DeferredFrame[] = [];
  /** Tags of cancelled consumers for which `basic.cancel` has not been sent yet. */
  private readonly cancelled: string[] = [];
  private hasInput = false;

  constructor(
    readonly number: number,
    readonly owner: ChannelOwner,
  ) {
    this.output = owner.output;
    this.maxBody = owner.maxBody;
    this.broker = owner.broker.openChannel(this);
    this.publishes = new Publishes(this.broker, owner.maxMessage);
    this.barrier = new PublishBarrier(this.broker, () => owner.broker.blockedReason !== undefined);
  }

  get ready(): boolean {
    return this.owner.ready;
  }

  get isOpen(): boolean {
    return this.state === 'open';
  }

  get mode(): 'plain' | 'confirms' | 'transactions' {
    const { confirming, transaction } = this.publishes;
    return confirming ? 'confirms' : transaction === undefined ? 'plain' : 'transactions';
  }

  // ---- Frames ----

  /**
   * Handles the frame from `at` to `end`, and possibly further frames up to `limit`. Returns the offset of the next
   * unhandled frame.
   * @throws AmqpError
   */
  frame(bytes: Uint8Array, at: number, end: number, limit: number): number {
    const isDeferred = this.busy || this.stopsAt(bytes, at);
    this.noteInput();
    if (isDeferred) {
      this.waiting.push({ bytes, at, end });
      this.owner.deferred(end - at);
      return end;
    }
    const type = bytes[at];
    if (this.state !== 'open') {
      if (type === FRAME_TYPE.method) this.closingMethod(readU32BE(bytes, at + FRAME_HEAD));
      return end;
    }
    if (type === FRAME_TYPE.method) return this.method(bytes, at, end, limit);
    if (type === FRAME_TYPE.header) this.publishes.header(bytes, at + FRAME_HEAD, end - 1);
    else this.publishes.body(bytes, at + FRAME_HEAD, end - 1);
    return end;
  }

  /** Defers a frame that must wait for the channel's earlier publishes. Returns true if the frame was deferred. */
  private stopsAt(bytes: Uint8Array, at: number): boolean {
    return this.barrier.applies(methodIn(bytes, at)) && this.awaitPublishes();
  }

  /**
   * Defers all further frames until the publishes so far have taken effect, and then calls `next` before those frames
   * are handled. Returns false, without calling `next`, if no publish is pending.
   */
  awaitPublishes(next?: () => void): boolean {
    if (this.state !== 'open') return false;
    this.flushInput();
    const passed = this.barrier.wait();
    if (passed === undefined) return false;
    this.busy = true;
    passed
      .then(() => {
        next?.();
        this.resume();
      })
      .catch((error) => this.owner.failed(this, error, 0));
    return true;
  }

  /** Whether the channel can accept a body frame in parts as it arrives. */
  get takesParts(): boolean {
    return this.state === 'open' && !this.busy && this.publishes.takesBody;
  }

  bodyPart(bytes: Uint8Array, start: number, end: number): void {
    if (this.state !== 'open') return;
    this.noteInput();
    this.publishes.body(bytes, start, end);
  }

  private noteInput(): void {
    if (this.hasInput) return;
    this.hasInput = true;
    this.owner.hasInput(this);
  }

  private method(bytes: Uint8Array, at: number, end: number, limit: number): number {
    const payload = at + FRAME_HEAD;
    if (end - payload < 5) throw new AmqpError('SYNTAX_ERROR', 'a method frame is too short');
    const id = readU32BE(bytes, payload);
    if (this.publishes.begun) {
      throw new AmqpError('UNEXPECTED_FRAME', 'expected the content of a message, got a method frame');
    }
    switch (id) {
      case PUBLISH: {
        if (this.broker.feedsItself) this.acks.flush(ack);
        const next = this.publishes.whole(bytes, at, end, limit);
        if (next > 0) return this.morePublishes(bytes, at, end - at, next, limit);
        this.publishes.begin(bytes, payload, end - 1);
        return end;
      }
      case ACK:
      case NACK:
      case REJECT:
        if (end - at !== SETTLEMENT_FRAME)
          throw new AmqpError('SYNTAX_ERROR', 'the payload of an acknowledgement must be 13 bytes');
        // Flush the buffered publishes and acknowledgements first, because a rejection takes effect immediately.
        if (id !== ACK) this.passBatches();
        if (this.acknowledge(id, bytes, at)) return end;
        throw new AmqpError('PRECONDITION_FAILED', `unknown delivery tag ${readU64BE(bytes, payload + 4)}`);
      default:
        this.other(id, bytes.subarray(payload, end - 1));
        return end;
    }
  }

  /**
   * Handles the complete messages from `next` on whose method frame starts like the one at `first`, which has passed
   * all checks. Returns the offset of the next unhandled frame.
   */
  private morePublishes(bytes: Uint8Array, first: number, size: number, next: number, limit: number): number {
    let at = next;
    while (at + size < limit && this.state === 'open' && !this.busy && startsAlike(bytes, first, at, size)) {
      const after = this.publishes.whole(bytes, at, at + size, limit);
      if (after === 0) break;
      at = after;
    }
    return at;
  }

  private other(id: number, payload: Uint8Array): void {
    const method = decodeMethod(payload);
    this.busy = true;
    let work: Promise<void> | undefined;
    try {
      work = handleMethod(this, method);
    } finally {
      this.busy = work !== undefined;
    }
    if (work === undefined) {
      this.writeCancelled();
      return;
    }
    work
      .then(
        () => this.resume(),
        (error) => {
          this.busy = false;
          if (this.state === 'open') this.owner.failed(this, error, id);
          if (!this.busy) this.resume();
        },
      )
      .catch((error) => this.owner.failed(this, error, id));
  }

  /** Processes the frames that were deferred while a method was pending. */
  private resume(): void {
    this.busy = false;
    this.writeCancelled();
    const { waiting } = this;
    let next = 0;
    let handled = 0;
    while (next < waiting.length && !this.busy) {
      const { bytes, at, end } = waiting[next]!;
      try {
        if (this.stopsAt(bytes, at)) break;
        this.frame(bytes, at, end, end);
      } catch (error) {
        this.owner.failed(this, error, methodIn(bytes, at));
      }
      next++;
      handled += end - at;
    }
    // If one of the queued frames started another asynchronous method, the rest must keep waiting.
    this.waiting = waiting.slice(next);
    this.flushInput();
    // Put the unprocessed frames back first, because this call may resume reading from the socket.
    this.owner.deferred(-handled);
    if (!this.busy) this.owner.wentIdle();
  }

  private closingMethod(id: number): void {
    if (id === CLOSE) this.reply('channel.close-ok', {});
    if (id === CLOSE || id === CLOSE_OK) {
      this.state = 'closed';
      this.owner.channelClosed(this);
    }
  }

  reply<Name extends MethodName>(name: Name, args: MethodArguments<Name>): void {
    this.output.method(this.number, name, args);
  }

  /**
   * Passes buffered publishes and acknowledgements to the broker.
   * @throws AmqpError
   */
  flushInput(): void {
    this.hasInput = false;
    if (this.state !== 'open') return;
    if (this.barrier.isStalled) this.settleDeferred();
    this.passBatches();
  }

  private passBatches(): void {
    // Acknowledgements can go first here, because any that depend on an earlier publish have already waited for it.
    if (this.broker.feedsItself) this.acks.flush(ack);
    this.publishes.flush();
    this.acks.flush(ack);
  }

  // ---- Acknowledgements ----

  /**
   * Applies acknowledgements that are queued behind a blocked publish. They must not wait, because only
   * acknowledgements can free the memory or disk space that unblocks the publish.
   */
  private settleDeferred(): void {
    let isFenced = this.publishes.transaction !== undefined;
    let handled = 0;
    this.waiting = this.waiting.filter(({ bytes, at, end }) => {
      const id = methodIn(bytes, at);
      isFenced ||= isFence(id);
      if (isFenced || !isSettlement(id) || end - at !== SETTLEMENT_FRAME || !this.acknowledge(id, bytes, at))
        return true;
      handled += end - at;
      return false;
    });
    if (handled > 0) this.owner.deferred(-handled);
  }

  /** Applies a `basic.ack`, `basic.nack` or `basic.reject` frame. Returns false if its delivery tag is unknown. */
  private acknowledge(id: number, bytes: Uint8Array, at: number): boolean {
    const tag = readU64BE(bytes, at + FRAME_HEAD + 4);
    const bits = bytes[at + FRAME_HEAD + 12]!;
    if (id === ACK) return this.settle('ack', tag, (bits & 1) !== 0);
    if (id === NACK) return this.settle((bits & 2) !== 0 ? 'requeue' : 'reject', tag, (bits & 1) !== 0);
    return this.settle((bits & 1) !== 0 ? 'requeue' : 'reject', tag, false);
  }

  private settle(outcome: SettleOutcome, tag: number, multiple: boolean): boolean {
    const { transaction } = this.publishes;
    const settlements = outcome === 'ack' ? this.acks : new SettledDeliveries();
    const sink: SettledSink = transaction?.settle(outcome) ?? settlements;
    if (tag === 0 && multiple) this.unacknowledged.settleAll(sink);
    else if (!this.unacknowledged.settle(tag, multiple, sink)) return false;
    if (outcome === 'requeue' && multiple) this.requeue(settlements);
    else if (outcome !== 'ack') settlements.flush((origin, ranges) => origin.nack(ranges, outcome === 'requeue'));
    return true;
  }

  /** Implements `basic.recover`, which requeues all unacknowledged messages. */
  recover(): void {
    const settlements = new SettledDeliveries();
    this.unacknowledged.settleAll(settlements);
    this.requeue(settlements);
  }

  private requeue(settlements: SettledDeliveries): void {
    this.broker.requeueTogether(() => settlements.flush((origin, ranges) => origin.nack(ranges, true)));
  }

  delivered(delivery: DeliveredMessages, noAck: boolean): number {
    const tag = this.deliveryTag + 1;
    this.deliveryTag += delivery.count;
    if (!noAck) this.unacknowledged.add(delivery.origin, tag, delivery.first, delivery.count);
    return tag;
  }

  deliveryFailed(error: unknown): void {
    // The queue is in the middle of a delivery, so its consumers must not leave yet.
    queueMicrotask(() => this.owner.failed(this, error, 0));
  }

  consumerCancelled({ tag }: ChannelConsumer): void {
    if (!this.consumers.delete(tag) || !this.owner.wantsCancel) return;
    this.cancelled.push(tag);
    // Delay `basic.cancel` while the channel has a method in progress. If that method is deleting the queue,
    // `queue.delete-ok` must be sent first.
    if (!this.busy) this.writeCancelled();
  }

  private writeCancelled(): void {
    for (const consumerTag of this.cancelled.splice(0)) {
      if (this.state === 'open') this.reply('basic.cancel', { consumerTag, noWait: true });
    }
  }

  // ---- Publishing ----

  confirmed(first: number, count: number): void {
    this.published(first, count, true);
  }

  refused(first: number, count: number): void {
    this.published(first, count, false);
  }

  private published(first: number, count: number, taken: boolean): void {
    const { transaction } = this.publishes;
    if (transaction !== undefined) transaction.recordOutcome(count, taken);
    else if (this.state === 'open' && this.confirms.add(first, count, taken)) this.owner.hasConfirms(this);
  }

  writeConfirms(): void {
    if (this.state !== 'open') return;
    this.confirms.flush((tag, multiple, taken) => this.output.confirm(this.number, tag, multiple, taken));
  }

  returned(replyCode: number, text: string, content: StoredContent): void {
    if (this.state !== 'open' || !content.next()) return;
    const head = new ByteWriter();
    head.u32(methodId('basic.return'));
    head.u16(replyCode);
    head.shortText(text);
    this.withContent(head.result(), content, NOTHING);
  }

  /**
   * Writes a method frame, such as `basic.get-ok`, followed by a message. `head` and `tail` are the encoded parts of
   * the method before and after the exchange and routing key.
   */
  withContent(head: Uint8Array, content: StoredContent, tail: Uint8Array): void {
    const { output, maxBody, number } = this;
    const { routeStart, routeEnd } = content;
    const size = head.length + routeEnd - routeStart + tail.length;
    const length = size + FRAME_EXTRA + contentLength(content, maxBody);
    const at = output.reserve(length);
    output.replyBytes += length;
    const { target } = output;
    let next = target.put(head, output.head(at, FRAME_TYPE.method, number, size));
    next = target.put(tail, target.copy(content.bytes, routeStart, routeEnd, next));
    output.content(output.endFrame(next), number, content, maxBody);
  }

  // ---- Transactions ----

  beginTransactions(): void {
    this.publishes.transaction ??= new Transaction(this.broker);
  }

  /** @throws AmqpError */
  async commit(): Promise<void> {
    const taken = await this.publishes.transaction!.commit((outcome, run) => applySettled(outcome, run));
    if (!taken) throw new AmqpError('PRECONDITION_FAILED', 'a queue rejected a message of the transaction');
  }

  rollback(): void {
    this.unacknowledged.restore(this.publishes.transaction!.rollback());
  }

  // ---- Closing ----

  /** Closes the channel because of a client error, after its earlier publishes have taken effect. */
  fail(error: AmqpError, method: number): void {
    const close = () => this.closeWith(error, method);
    // A client that is blocked must still learn of its error, and its unacknowledged messages must be requeued.
    if (this.busy || this.owner.broker.blockedReason !== undefined || !this.awaitPublishes(close)) close();
  }

  get consumedQueues(): readonly string[] {
    return this.state === 'open' ? this.broker.consumedQueues() : [];
  }

  /** Closes the channel at once if the user has lost a permission that a consumer or an unfinished publish needs. */
  permissionsChanged(): void {
    if (this.state !== 'open') return;
    try {
      this.broker.checkPermissions(this.publishes.forgetTargets());
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      this.closeWith(error, 0);
    }
  }

  private closeWith({ code, message }: AmqpError, method: number): void {
    if (this.state !== 'open') return;
    this.end('closing');
    this.reply('channel.close', {
      replyCode: code,
      replyText: replyText(message),
      classId: method >>> 16,
      methodId: method & 0xffff,
    });
  }

  /** Marks the channel as closed when its connection ends. The connection itself notifies the broker. */
  connectionClosed(): void {
    this.state = 'closed';
    this.consumers.clear();
    this.publishes.discard();
    this.waiting = [];
  }

  /** Closes the channel and requeues its unacknowledged messages. */
  end(state: 'closing' | 'closed'): void {
    if (this.state === 'open') {
      // Publishes and acknowledgements received before the close still take effect.
      this.flushInput();
      this.writeConfirms();
      this.state = state;
      this.consumers.clear();
      this.publishes.discard();
      this.broker.close();
    }
    this.state = state;
  }
}

function startsAlike(bytes: Uint8Array, one: number, other: number, size: number): boolean {
  for (let index = 0; index < FRAME_HEAD + 4; index++) if (bytes[one + index] !== bytes[other + index]) return false;
  return bytes[other + size - 1] === bytes[one + size - 1];
}

const NOTHING = new Uint8Array(0);

const ack = (origin: DeliveryOrigin, ranges: Parameters<DeliveryOrigin['ack']>[0]) => origin.ack(ranges);

function applySettled(outcome: SettleOutcome, { origin, first, last }: SettledRun): void {
  if (outcome === 'ack') origin.ack([{ first, last }]);
  else origin.nack([{ first, last }], outcome === 'requeue');
}

/** Returns the method ID of a frame for error replies, or 0 if the frame is not a method frame. */
export function methodIn(bytes: Uint8Array, at: number): number {
  return bytes[at] === FRAME_TYPE.method ? readU32BE(bytes, at + FRAME_HEAD) : 0;
}

/** Truncates an error message to fit an AMQP short string. */
export function replyText(text: string): string {
  const bytes = new TextEncoder().encodeInto(text, new Uint8Array(255));
  // The message may quote a binary property, and clients decode the reply text as UTF-8.
  return text.slice(0, bytes.read).toWellFormed();
}
