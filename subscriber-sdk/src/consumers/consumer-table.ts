import {
  HEADER_BYTES,
  knownCode,
  type Log,
  OFFSET,
  readU32,
  readU53,
  type Session,
  type SessionContext,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import * as payload from '@trunkline/proto/internal/payload';
import type { ConsumeFields } from '../options.js';
import { type SharedWindow, WindowShare } from '../window-share.js';
import { Consumer, type QueueHandler } from './consumer.js';

interface ConsumerEntry {
  readonly request: number;
  readonly consumer: Consumer;
}

/** Holds a client's queue consumers and routes messages from the dispatcher to them. */
export class ConsumerTable {
  private readonly entries = new Map<number, ConsumerEntry>();
  private readonly lines = new Map<number, Consumer>();
  private session: Session | undefined = undefined;
  private window: SharedWindow | undefined = undefined;

  constructor(
    private readonly context: SessionContext,
    private readonly log: Log,
    /** Allocates a request ID that no other consumer or subscription of the session uses. */
    private readonly reserve: () => number,
    private readonly release: (request: number) => void,
  ) {}

  get size(): number {
    return this.entries.size;
  }

  add(fields: ConsumeFields, handler: QueueHandler | undefined): Consumer {
    const { context, log } = this;
    const consumer = new Consumer(fields, handler, { context, log, leave: () => this.leave(entry) });
    const request = this.reserve();
    const entry: ConsumerEntry = { request, consumer };
    this.entries.set(request, entry);
    this.send(entry);
    return consumer;
  }

  /** Sends the consumer's REQUEST. A REQUEST is never repeated within a session. */
  private send(entry: ConsumerEntry): void {
    const { session } = this;
    if (session === undefined) return;
    const { fields } = entry.consumer;
    const { code, group, filter, window, concurrency } = fields;
    const after = entry.consumer.resumeAfter();
    const again = { from: payload.StartFrom.AFTER, sequence: after ?? 0, epoch: entry.consumer.epoch };
    const start = after === undefined ? fields.start : again;
    const request = { request: entry.request, group, filter, window, concurrency, start, reportsEnds: true };
    const bytes = payload.request.encode(request);
    const length = HEADER_BYTES + bytes.length;
    if (length > session.peerMaxMessage) {
      this.remove(entry);
      const text = `the request is ${length} bytes, but the dispatcher accepts at most ${session.peerMaxMessage}`;
      // End the consumer in a microtask, so that the caller of `consume` can add listeners first.
      Promise.resolve().then(() => entry.consumer.ended(TrunklineError.ofCall('MESSAGE_TOO_LARGE', text)));
      return;
    }
    session.send({ type: Type.REQUEST, code }, bytes);
  }

  private remove(entry: ConsumerEntry): void {
    this.entries.delete(entry.request);
    this.release(entry.request);
    this.closeLine(entry.consumer);
  }

  private closeLine({ target }: Consumer): void {
    if (target === undefined) return;
    this.lines.delete(target.line);
    target.share.close();
  }

  /** Removes a consumer that the application closed, and sends CANCEL to the dispatcher. */
  private leave(entry: ConsumerEntry): void {
    this.remove(entry);
    if (this.session?.state !== 'open') return;
    const bytes = payload.cancel.encode({ request: entry.request });
    this.session.send({ type: Type.CANCEL, code: entry.consumer.code }, bytes);
  }

  open(session: Session, window: SharedWindow): void {
    this.session = session;
    this.window = window;
    for (const entry of [...this.entries.values()]) {
      this.send(entry);
    }
  }

  lost(): void {
    this.session = undefined;
    this.lines.clear();
    for (const { consumer } of [...this.entries.values()]) consumer.lost();
  }

  /** Sends the pending acknowledgements of all consumers. */
  flush(): void {
    for (const { consumer } of this.entries.values()) consumer.flush();
  }

  /** @param failed True if the client was closed by a failure or by the peer, not by the application. */
  close(error: TrunklineError, failed: boolean): void {
    this.session = undefined;
    for (const entry of [...this.entries.values()]) {
      this.remove(entry);
      if (failed) entry.consumer.ended(error);
      else void entry.consumer.close();
    }
    this.lines.clear();
  }

  /** Handles a control message. Returns false if the message is not for a consumer. */
  control(session: Session, type: number, batch: Uint8Array, at: number): boolean {
    // If the client has no consumers, return before decoding. The message would otherwise be decoded twice, once here
    // and once by its actual recipient.
    if (this.entries.size === 0 && type !== Type.SETTLED && type !== Type.TIMESTAMP) return false;
    if (type === Type.ACCEPTED) return this.accepted(session, batch, at);
    if (type === Type.REFUSED) return this.refused(session, batch, at);
    if (type === Type.AGAIN) return this.again(session, batch, at);
    if (type === Type.NOTICE) return this.notice(session, batch, at);
    const consumer = this.lines.get(readU32(batch, at + OFFSET.line));
    if (type === Type.SETTLED) {
      const settled = session.decode(payload.settled, batch, at);
      if (settled !== undefined) consumer?.settledBy(settled);
      return true;
    }
    if (type === Type.TIMESTAMP) {
      if (consumer !== undefined) consumer.publishedAt = readU53(batch, at + OFFSET.sequence);
      return true;
    }
    // Of the remaining message types, handle only GAP, END and RECALL, whose `line` header field identifies a consumer.
    // In other types, such as PUBLISHED, that field may hold a publisher's ID with the same value.
    if (consumer === undefined || (type !== Type.GAP && type !== Type.END && type !== Type.RECALL)) return false;
    if (type === Type.RECALL) {
      const recall = session.decode(payload.recall, batch, at);
      if (recall !== undefined) consumer.recalled(recall);
    } else if (type === Type.GAP) {
      const gap = session.decode(payload.gap, batch, at);
      if (gap !== undefined) consumer.gap(gap);
    } else {
      const end = session.decode(payload.end, batch, at);
      if (end !== undefined) this.end(consumer, end.code, end.message);
    }
    return true;
  }

  /**
   * Handles AGAIN, which means that the dispatcher lost contact with the cluster node that stores the queue. The
   * consumer subscribes again, as it would after a reconnect.
   */
  private again(session: Session, batch: Uint8Array, at: number): boolean {
    const entry = this.entries.get(session.decode(payload.again, batch, at)?.request ?? 0);
    if (entry?.consumer.target === undefined) return false;
    this.closeLine(entry.consumer);
    entry.consumer.lost();
    // A state listener may have closed the consumer.
    if (this.entries.get(entry.request) === entry) this.send(entry);
    return true;
  }

  /**
   * Handles a NOTICE, which explains why a consumer's request is still pending. Returns false if the NOTICE is not for
   * a consumer.
   */
  private notice(session: Session, batch: Uint8Array, at: number): boolean {
    const { ranges = [], code = '', message = '' } = session.decode(payload.notice, batch, at) ?? {};
    const consumer = this.entries.get(ranges[0] ?? 0)?.consumer;
    if (consumer?.code !== readU32(batch, at + OFFSET.code)) return false;
    consumer.waits({ code: knownCode(code, 'DISCONNECTED'), message });
    return true;
  }

  private end(consumer: Consumer, code: string, message: string): void {
    for (const entry of this.entries.values()) if (entry.consumer === consumer) this.remove(entry);
    consumer.ended(TrunklineError.ofCall(knownCode(code, 'SERVICE_REMOVED'), message || undefined));
  }

  private accepted(session: Session, batch: Uint8Array, at: number): boolean {
    const answer = session.decode(payload.accepted, batch, at);
    if (answer === undefined) return true;
    const entry = this.entries.get(answer.request);
    if (entry === undefined) return false;
    const line = readU32(batch, at + OFFSET.line);
    // Ignore a duplicate ACCEPTED.
    if (entry.consumer.target?.line === line) return true;
    this.lines.set(line, entry.consumer);
    const { epoch, snapshot, resumed } = answer;
    const sequence = readU53(batch, at + OFFSET.sequence);
    const { request, consumer: subscription } = entry;
    const share = new WindowShare(this.window!, { code: subscription.code, request, subscription });
    entry.consumer.acceptedIn(
      { session, line, share, isPaced: answer.paced === true },
      { sequence, epoch, generation: 0, snapshot, resumed },
    );
    return true;
  }

  private refused(session: Session, batch: Uint8Array, at: number): boolean {
    const answer = session.decode(payload.refused, batch, at);
    if (answer === undefined) return true;
    const entry = this.entries.get(answer.request);
    if (entry === undefined) return false;
    this.remove(entry);
    const { code, message, retryable, position } = answer;
    const more = { retryable, position: position === 0 ? undefined : position };
    entry.consumer.ended(TrunklineError.ofCall(knownCode(code, 'REFUSED'), message || undefined, more));
    return true;
  }

  /**
   * Delivers consecutive queue messages to the consumer that their headers identify. Returns false if there is no such
   * consumer.
   */
  data(batch: Uint8Array, start: number, end: number): boolean {
    if (this.lines.size === 0) return false;
    const consumer = this.lines.get(readU32(batch, start + OFFSET.line));
    if (consumer === undefined) return false;
    consumer.target?.share.hold(end - start);
    for (let at = start; at < end; at += readU32(batch, at)) consumer.receive(batch, at);
    consumer.received();
    consumer.target?.share.arrived(end - start);
    return true;
  }
}
