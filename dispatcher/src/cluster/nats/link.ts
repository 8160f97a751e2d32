import { Fifo, joinBytes, type Link, type LinkEvents } from '@trunkline/proto/internal';
import type { NatsPort } from './transport.js';

/** The part of `NatsTransport` that a link uses. */
export interface NatsLinkOwner {
  readonly port: NatsPort;
  readonly maxBatch: number;
  forget(link: NatsLink): void;
}

/** Initial backoff before an outgoing link retries an unreachable node, in ms. */
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 2000;
/**
 * Maximum number of unacknowledged bytes of large batches. All links of a node share one NATS connection, so without a
 * limit, one large batch on a slow network would delay the heartbeats of all other links.
 */
const WINDOW = 1024 * 1024;
/** Size of the fragments of a large batch, in bytes. */
const PACED_PART = 128 * 1024;
/** Time without an acknowledgement after which a fragment counts as lost, in ms. */
const STALL_MS = 10_000;
const NOTHING = new Uint8Array(0);

/** A NATS message that waits for room in the window. */
interface Outgoing {
  readonly subject: string;
  readonly data: Uint8Array;
}

/** A link to another node over NATS. A lost message breaks the link, as it would break a socket. */
export class NatsLink implements Link {
  readonly label: string;
  /**
   * Subject suffix of this link's incoming messages. It consists of the peer's name, `d` if the peer dialed or `a` if
   * it accepted, and the link ID.
   */
  readonly key: string;
  private readonly subject: string;
  private readonly reply: string;
  private up: boolean;
  private closed = false;
  private retry: NodeJS.Timeout | undefined = undefined;
  private backoff = INITIAL_BACKOFF_MS;
  trouble = '';
  /** Fragments received so far of a large batch. `partsOf` is the batch's number. */
  private parts: Uint8Array[] = [];
  private partsOf = 0;
  private lastPart = Number.NEGATIVE_INFINITY;
  private sentInParts = 0;
  private readonly acknowledgements: string;
  private readonly waiting = new Fifo<Outgoing>();
  /** Number of bytes in `waiting`. */
  unsent = 0;
  private unacknowledged = 0;
  private progressAt = 0;

  constructor(
    private readonly owner: NatsLinkOwner,
    peer: string,
    private readonly end: 'd' | 'a',
    id: string,
    readonly events: LinkEvents,
  ) {
    const { port } = owner;
    this.key = `${peer}.${end === 'd' ? 'a' : 'd'}.${id}`;
    this.label = `nats:${peer}`;
    this.subject = port.subjectOf(peer, `link.${port.node}.${end}.${id}`);
    this.reply = port.subjectOf(port.node, `lost.${this.key}`);
    this.acknowledgements = port.subjectOf(peer, `ack.${port.node}.${end}.${id}`);
    this.up = end === 'a';
  }

  /** Brings an outgoing link up, provided that NATS is connected. */
  connected(): void {
    if (this.closed || this.up || this.owner.port.client === undefined) return;
    clearTimeout(this.retry);
    this.up = true;
    this.events.onUp?.(this);
  }

  send(batch: Uint8Array): void {
    if (!this.up || this.closed) return;
    const { maxPayload } = this.owner.port;
    if (batch.length > Math.min(maxPayload, WINDOW)) this.sendInParts(batch, Math.min(maxPayload, PACED_PART));
    else if (this.waiting.size === 0) this.publish(this.subject, batch);
    else this.enqueue(this.subject, batch);
    if (this.waiting.size === 0) return;
    this.sendWaiting();
    if (this.waiting.size > 0 && performance.now() - this.progressAt > STALL_MS)
      queueMicrotask(() => this.lost('a fragment was not acknowledged'));
  }

  private enqueue(subject: string, data: Uint8Array): void {
    this.waiting.push({ subject, data });
    this.unsent += data.length;
  }

  private sendWaiting(window = WINDOW): void {
    while (this.waiting.size > 0 && this.unacknowledged < window) {
      const { subject, data } = this.waiting.shift()!;
      this.unsent -= data.length;
      if (subject !== this.subject) this.unacknowledged += data.length;
      this.progressAt = performance.now();
      this.publish(subject, data);
    }
  }

  /** Handles the peer's acknowledgement of a fragment of the given size. */
  acknowledged(bytes: number): void {
    this.unacknowledged = Math.max(0, this.unacknowledged - bytes);
    this.sendWaiting();
  }

  private sendInParts(batch: Uint8Array, size: number): void {
    const number = ++this.sentInParts;
    const count = Math.ceil(batch.length / size);
    for (let index = 0; index < count; index++) {
      const part = batch.subarray(index * size, (index + 1) * size);
      this.enqueue(`${this.subject}.${number}.${index}.${count}`, part);
    }
  }

  private publish(subject: string, data: Uint8Array): void {
    if (this.owner.port.publish(subject, data, this.reply)) return;
    // Report the failure asynchronously, because callers of `send` do not expect reentrant events.
    queueMicrotask(() => this.lost('no connection to NATS'));
  }

  /** Adds a fragment of a large batch. Returns the batch once it is complete. */
  joined(number: number, index: number, count: number, data: Uint8Array): Uint8Array | undefined {
    const { parts } = this;
    this.owner.port.publish(`${this.acknowledgements}.${data.length}`, NOTHING);
    if (index === 0) {
      parts.length = 0;
      this.partsOf = number;
    }
    // Drop the batch if a fragment is missing or the batch is too large. The session detects the loss.
    if (number !== this.partsOf || index !== parts.length || count * data.length > this.owner.maxBatch + data.length) {
      parts.length = 0;
      this.partsOf = 0;
      return undefined;
    }
    this.lastPart = performance.now();
    parts.push(data);
    return parts.length < count ? undefined : joinBytes(parts.splice(0));
  }

  partSilence(): number {
    return this.parts.length === 0 ? Number.POSITIVE_INFINITY : performance.now() - this.lastPart;
  }

  /** Resets the reconnect backoff after a message from the peer. */
  arrived(): void {
    this.backoff = INITIAL_BACKOFF_MS;
  }

  /** Takes the link down because a message could not be delivered. */
  lost(reason: string): void {
    if (!this.up || this.closed) return;
    this.up = false;
    this.trouble = reason;
    this.parts = [];
    this.waiting.take();
    this.unsent = 0;
    this.unacknowledged = 0;
    if (this.end === 'a') {
      this.closed = true;
      this.owner.forget(this);
    } else {
      this.retry = setTimeout(() => this.connected(), this.backoff);
      this.backoff = Math.min(MAX_BACKOFF_MS, this.backoff * 2);
    }
    this.events.onDown?.(this, reason);
  }

  close(): void {
    this.sendWaiting(Number.POSITIVE_INFINITY);
    this.closed = true;
    clearTimeout(this.retry);
    this.owner.forget(this);
  }
}
