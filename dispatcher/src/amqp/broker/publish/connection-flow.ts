import { MIB } from '../../../queues/index.js';
import type { ConnectionPort } from '../ports.js';
import type { Backpressure } from './backpressure.js';
import type { PublishSource } from './publish-scheduler.js';

/** Maximum memory for one connection's publishes that are not stored yet, in bytes. */
const MAX_UNCONFIRMED = 8 * MIB;
/**
 * During an alarm, the dispatcher keeps reading a connection until this many published bytes are waiting. A worker that
 * publishes a few results can therefore still acknowledge messages, which frees memory.
 */
const MAX_HELD = 256 * 1024;
/** Fraction of the memory limit for the waiting publishes of all connections. */
const ALL_HELD = 1 / 8;
/** A connection that buffers more bytes than this for incomplete messages may have to wait for other connections. */
const LARGE = MIB;

/** Tracks the memory that one connection's publishes use, and decides whether the connection may read its socket. */
export class ConnectionFlow implements PublishSource {
  private unconfirmedBytes = 0;
  private heldBytes = 0;
  private incomingBytes = 0;
  private paused = false;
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
  }

  /** Whether the connection must stop reading. If so, `port.resume` follows later. */
  get congested(): boolean {
    this.hasRead = true;
    this.paused = this.exceeds(MAX_UNCONFIRMED);
    return this.paused;
  }

  private exceeds(maxUnconfirmed: number): boolean {
    const { memory, largeMessages } = this.backpressure;
    if (this.unconfirmedBytes > maxUnconfirmed || this.heldBytes > MAX_HELD) return true;
    if (this.heldBytes > 0 && memory.blocked.bytes > memory.limit * ALL_HELD) return true;
    return this.incomingBytes > LARGE && !largeMessages.mayContinue(this);
  }

  /** Resumes a paused connection once its backlog has halved. */
  review(): void {
    if (!this.paused || this.exceeds(MAX_UNCONFIRMED / 2)) return;
    this.paused = false;
    this.port.resume();
  }

  /** Adjusts the memory used by publishes that are not stored yet. */
  unconfirmed(change: number): void {
    this.unconfirmedBytes += change;
    if (change < 0) this.review();
  }

  held(change: number): void {
    this.heldBytes += change;
    if (change < 0) this.review();
  }

  /** Adjusts the bytes buffered for incomplete messages and uncommitted transactions. */
  incoming(change: number): void {
    const { memory, largeMessages } = this.backpressure;
    this.incomingBytes += change;
    memory.incoming.add(change);
    if (this.incomingBytes > LARGE) largeMessages.add(this);
    else largeMessages.delete(this);
  }

  close(): void {
    this.backpressure.flows.delete(this);
  }
}
