import { lackMemory, MAX_BLOCKED, MAX_UNSTORED } from '../../../memory/budget.js';
import { MIB } from '../../../options/units.js';
import { AmqpError } from '../../codec/reply.js';
import type { ConnectionPort } from '../ports.js';
import type { AmqpQueue } from '../queues/amqp-queue.js';
import type { Backpressure } from './backpressure.js';
import type { LargeMessageSender } from './large-messages.js';
import type { PublishSource } from './publish-backlog.js';

/** @limit Unstored publishes per connection | {bytes} | Reading stops until half is stored. */
const MAX_UNCONFIRMED = 8 * MIB;
/**
 * Maximum number of unfinished appends of one connection's wide fan-outs to in-memory queues. They are limited by CPU
 * time, so reading further ahead gains no throughput, and the decoding delays other clients.
 */
const MAX_WIDE_APPENDS = 256;
/**
 * During an alarm, the dispatcher keeps reading a connection until this many published bytes are waiting. A worker that
 * publishes a few results can therefore still acknowledge messages, which frees memory.
 */
const MAX_HELD = 256 * 1024;
/** Fraction of the memory limit for the waiting publishes of all connections, above which they are paused. */
const ALL_HELD = 1 / 8;
/** A connection that buffers more bytes than this for incomplete messages may have to wait for other connections. */
const LARGE = 256 * 1024;
/** Messages and transactions up to this size are always accepted if their queues can take them at once, in bytes. */
const SMALL = 64 * 1024;
/** The reason that RabbitMQ gives in `connection.blocked` for a memory alarm. */
const LOW_MEMORY = 'low on memory';

/** Tracks the memory that one connection's publishes use, and decides whether the connection may read its socket. */
export class ConnectionFlow implements PublishSource, LargeMessageSender {
  private unconfirmedBytes = 0;
  private wideAppends = 0;
  private heldBytes = 0;
  private incomingBytes = 0;
  private unreadBytes = 0;
  private blockedRuns = 0;
  /** The destination queues and the size of the latest message or transaction that the connection had to buffer. */
  private expected: { readonly queues: readonly AmqpQueue[]; readonly bytes: number } | undefined = undefined;
  paused = false;
  private isNotified: boolean;
  private closed = false;
  /**
   * Set whenever the connection reads from its socket. Used to detect a client that has stalled in the middle of a
   * large message.
   */
  hasRead = false;

  constructor(
    readonly backpressure: Backpressure,
    readonly port: ConnectionPort,
  ) {
    backpressure.flows.add(this);
    this.isNotified = this.blockedReason !== undefined;
  }

  /** Why the connection's publishes are blocked, or undefined if they are not. */
  get blockedReason(): string | undefined {
    const { storeFailure, memory } = this.backpressure;
    if (storeFailure !== undefined || !memory.alarm) return storeFailure;
    return this.blockedRuns > 0 || (this.paused && this.incomingLacksMemory) ? LOW_MEMORY : undefined;
  }

  private get incomingLacksMemory(): boolean {
    const { expected } = this;
    return this.incomingBytes > LARGE && expected !== undefined && lackMemory(expected.queues, expected.bytes);
  }

  get canStoreIncoming(): boolean {
    return this.backpressure.scheduler.hasRoom && !this.incomingLacksMemory;
  }

  /** Whether the connection must stop reading. If so, `port.resume` follows later. */
  get congested(): boolean {
    this.hasRead = true;
    this.paused = this.exceeds(1);
    this.notify();
    return this.paused;
  }

  /** @param share The fraction of the limits on unfinished publishes that applies. */
  private exceeds(share: number): boolean {
    const { memory, largeMessages, storeFailure } = this.backpressure;
    if (this.unconfirmedBytes > MAX_UNCONFIRMED * share || this.heldBytes > MAX_HELD) return true;
    // A blocked fan-out takes no time, and may be waiting for this connection's acknowledgements.
    const isBlocked = this.blockedRuns > 0 || storeFailure !== undefined;
    if (this.wideAppends > MAX_WIDE_APPENDS * share && !isBlocked) return true;
    if (this.heldBytes > 0 && memory.blocked.bytes > memory.limit * ALL_HELD) return true;
    return this.incomingBytes > LARGE && !largeMessages.mayContinue(this);
  }

  /** Resumes a paused connection once its backlog has halved, and tells the client whether it is blocked. */
  review(): void {
    const resumes = this.paused && !this.exceeds(1 / 2);
    if (resumes) this.paused = false;
    this.notify();
    if (resumes) this.port.resume();
  }

  private notify(): void {
    const reason = this.blockedReason;
    if (this.isNotified === (reason !== undefined) || this.closed) return;
    this.isNotified = reason !== undefined;
    if (reason === undefined) this.port.unblocked();
    else this.port.blocked(reason);
  }

  /**
   * Checks that the dispatcher can keep another message until its queues take it. Pausing alone sets no bound, because
   * each new connection delivers a message before it can be paused.
   * @param own The part of `bytes` that is already counted.
   * @throws AmqpError RESOURCE_ERROR
   */
  admit(queues: readonly AmqpQueue[], bytes: number, own: number): void {
    const { memory, scheduler, storeFailure } = this.backpressure;
    if (!memory.underPressure) return;
    if (storeFailure !== undefined || lackMemory(queues, bytes)) this.checkWaiting(MAX_BLOCKED, own);
    else if (bytes > SMALL || !scheduler.hasRoom) this.checkWaiting(MAX_UNSTORED, own);
  }

  /** Like `admit`, for a message or transaction that the connection buffers until it is complete. */
  expect(queues: readonly AmqpQueue[], bytes: number, own: number): void {
    if (bytes > LARGE) this.expected = { queues, bytes };
    this.admit(queues, bytes, own);
  }

  /** @throws AmqpError RESOURCE_ERROR if there is no memory for the connection's unread input. */
  checkUnread(): void {
    if (this.unreadBytes > MAX_HELD && this.backpressure.memory.underPressure) this.checkWaiting(MAX_UNSTORED, 0);
  }

  private checkWaiting(share: number, own: number): void {
    const { memory } = this.backpressure;
    if (memory.blocked.bytes + memory.incoming.bytes - own <= memory.share(share)) return;
    const text = 'the message was not accepted, because waiting publishes have reached their share of memory.limit';
    throw new AmqpError('RESOURCE_ERROR', text);
  }

  /** Adjusts the memory used by publishes that are not stored yet. */
  unconfirmed(change: number): void {
    this.unconfirmedBytes += change;
    if (change < 0) this.review();
  }

  /** Adjusts the number of unfinished appends of wide fan-outs. Takes effect with the next call of `unconfirmed`. */
  fanningOut(change: number): void {
    this.wideAppends += change;
  }

  held(change: number): void {
    this.heldBytes += change;
    if (change < 0) this.review();
  }

  blocked(change: number): void {
    this.blockedRuns += change;
    this.review();
  }

  /** Adjusts the bytes buffered for incomplete messages and uncommitted transactions. */
  incoming(change: number): void {
    const { memory, largeMessages } = this.backpressure;
    this.incomingBytes += change;
    memory.incoming.add(change);
    if (this.incomingBytes > LARGE) largeMessages.add(this);
    else largeMessages.delete(this);
    if (this.incomingBytes === 0) this.expected = undefined;
  }

  /** Sets the size of the input that the connection has received but not decoded. */
  unread(bytes: number): void {
    if (bytes === this.unreadBytes || this.closed) return;
    this.backpressure.memory.blocked.add(bytes - this.unreadBytes);
    this.unreadBytes = bytes;
  }

  close(): void {
    this.unread(0);
    this.closed = true;
    this.backpressure.flows.delete(this);
  }
}
