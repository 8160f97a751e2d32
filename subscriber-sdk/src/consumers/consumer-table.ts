import {
  HEADER_BYTES,
  knownCode,
  type Log,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  type SessionContext,
  TrunklineError,
  Type,
} from '@trunkline/proto';
import type { ConsumeFields } from '../options.js';
import { type SharedWindow, WindowShare } from '../window-share.js';
import { Consumption, type QueueHandler } from './consumption.js';

interface ConsumerEntry {
  readonly request: number;
  readonly consumption: Consumption;
}

/** The consumptions of a client: brings what the dispatcher says to the right ones. */
export class ConsumerTable {
  private readonly entries = new Map<number, ConsumerEntry>();
  private readonly lines = new Map<number, Consumption>();
  private session: Session | undefined = undefined;
  private window: SharedWindow | undefined = undefined;

  constructor(
    private readonly context: SessionContext,
    private readonly log: Log,
    /** Request ids are one space for all requests of a session. */
    private readonly reserve: () => number,
    private readonly release: (request: number) => void,
  ) {}

  get size(): number {
    return this.entries.size;
  }

  add(fields: ConsumeFields, handler: QueueHandler | undefined): Consumption {
    const { context, log } = this;
    const consumption = new Consumption(fields, handler, { context, log, leave: () => this.leave(entry) });
    const request = this.reserve();
    const entry: ConsumerEntry = { request, consumption };
    this.entries.set(request, entry);
    this.send(entry);
    return consumption;
  }

  /** Within a session a REQUEST is not repeated (PROTOCOL.md M-56). */
  private send(entry: ConsumerEntry): void {
    const { session } = this;
    if (session === undefined) return;
    const { fields } = entry.consumption;
    const { code, group, filter, window, concurrency } = fields;
    const after = entry.consumption.resumeAfter();
    const again = { from: payload.StartFrom.AFTER, sequence: after ?? 0, epoch: entry.consumption.epoch };
    const start = after === undefined ? fields.start : again;
    const request = { request: entry.request, group, filter, window, concurrency, start };
    const bytes = payload.request.encode(request);
    const length = HEADER_BYTES + bytes.length;
    if (length > session.peerMaxMessage) {
      this.remove(entry);
      const text = `request has ${length} bytes, at most ${session.peerMaxMessage}`;
      // The end comes after `consume` has returned, because its caller has no listeners before.
      Promise.resolve().then(() => entry.consumption.ended(new TrunklineError('MESSAGE_TOO_LARGE', text)));
      return;
    }
    session.send({ type: Type.REQUEST, code }, bytes);
  }

  private remove(entry: ConsumerEntry): void {
    this.entries.delete(entry.request);
    this.release(entry.request);
    this.closeLine(entry.consumption);
  }

  private closeLine({ target }: Consumption): void {
    if (target === undefined) return;
    this.lines.delete(target.line);
    target.share.close();
  }

  /** It ended from this side. */
  private leave(entry: ConsumerEntry): void {
    this.remove(entry);
    if (this.session?.state !== 'open') return;
    const bytes = payload.cancel.encode({ request: entry.request });
    this.session.send({ type: Type.CANCEL, code: entry.consumption.code }, bytes);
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
    for (const { consumption } of [...this.entries.values()]) consumption.lost();
  }

  /** Sends the acknowledgements that were given until now. */
  flush(): void {
    for (const { consumption } of this.entries.values()) consumption.flush();
  }

  /** `failed`: it was not this side that closed. */
  close(error: TrunklineError, failed: boolean): void {
    this.session = undefined;
    for (const entry of [...this.entries.values()]) {
      this.remove(entry);
      if (failed) entry.consumption.ended(error);
      else void entry.consumption.close();
    }
    this.lines.clear();
  }

  /** Returns whether the message is the table's business. */
  control(session: Session, type: number, batch: Uint8Array, at: number): boolean {
    // A client without consumptions must not decode each message twice.
    if (this.entries.size === 0 && type !== Type.SETTLED) return false;
    if (type === Type.ACCEPTED) return this.accepted(session, batch, at);
    if (type === Type.REFUSED) return this.refused(session, batch, at);
    if (type === Type.AGAIN) return this.again(session, batch, at);
    if (type === Type.NOTICE) return this.notice(session, batch, at);
    const consumption = this.lines.get(readU32(batch, at + OFFSET.line));
    if (type === Type.SETTLED) {
      const settled = session.decode(payload.settled, batch, at);
      if (settled !== undefined) consumption?.settledBy(settled);
      return true;
    }
    // In other types the line may mean something else: in PUBLISHED it is the publisher.
    if (consumption === undefined || (type !== Type.GAP && type !== Type.END && type !== Type.RECALL)) return false;
    if (type === Type.RECALL) {
      const recall = session.decode(payload.recall, batch, at);
      if (recall !== undefined) consumption.recalled(recall);
    } else if (type === Type.GAP) {
      const gap = session.decode(payload.gap, batch, at);
      if (gap !== undefined) consumption.gap(gap);
    } else {
      const end = session.decode(payload.end, batch, at);
      if (end !== undefined) this.end(consumption, end.code, end.message);
    }
    return true;
  }

  /** The dispatcher has lost the node that has the queue: for this consumption that is as a lost session. */
  private again(session: Session, batch: Uint8Array, at: number): boolean {
    const entry = this.entries.get(session.decode(payload.again, batch, at)?.request ?? 0);
    if (entry?.consumption.target === undefined) return false;
    this.closeLine(entry.consumption);
    entry.consumption.lost();
    // A listener may have closed it.
    if (this.entries.get(entry.request) === entry) this.send(entry);
    return true;
  }

  /** A NOTICE for a consumer names that one alone. */
  private notice(session: Session, batch: Uint8Array, at: number): boolean {
    const { ranges = [], code = '', message = '' } = session.decode(payload.notice, batch, at) ?? {};
    const consumption = this.entries.get(ranges[0] ?? 0)?.consumption;
    if (consumption?.code !== readU32(batch, at + OFFSET.code)) return false;
    consumption.waits({ code: knownCode(code, 'DISCONNECTED'), message });
    return true;
  }

  private end(consumption: Consumption, code: string, message: string): void {
    for (const entry of this.entries.values()) if (entry.consumption === consumption) this.remove(entry);
    consumption.ended(new TrunklineError(knownCode(code, 'SERVICE_REMOVED'), message || undefined));
  }

  private accepted(session: Session, batch: Uint8Array, at: number): boolean {
    const answer = session.decode(payload.accepted, batch, at);
    if (answer === undefined) return true;
    const entry = this.entries.get(answer.request);
    if (entry === undefined) return false;
    const line = readU32(batch, at + OFFSET.line);
    // The dispatcher repeated its answer.
    if (entry.consumption.target?.line === line) return true;
    this.lines.set(line, entry.consumption);
    const { epoch, snapshot, resumed } = answer;
    const sequence = readU53(batch, at + OFFSET.sequence);
    const { request, consumption: subscription } = entry;
    const share = new WindowShare(this.window!, { code: subscription.code, request, subscription });
    entry.consumption.acceptedIn({ session, line, share }, { sequence, epoch, generation: 0, snapshot, resumed });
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
    entry.consumption.ended(new TrunklineError(knownCode(code, 'REFUSED'), message || undefined, more));
    return true;
  }

  /** Returns whether anybody here has the line. */
  data(batch: Uint8Array, start: number, end: number): boolean {
    if (this.lines.size === 0) return false;
    const consumption = this.lines.get(readU32(batch, start + OFFSET.line));
    if (consumption === undefined) return false;
    consumption.target?.share.hold(end - start);
    for (let at = start; at < end; at += readU32(batch, at)) consumption.receive(batch, at);
    consumption.received();
    consumption.target?.share.arrived(end - start);
    return true;
  }
}
