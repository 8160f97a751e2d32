import { Fifo, Flag, isData, OFFSET, readU32, type Session, sameBytes } from '@trunkline/proto/internal';

/** Bytes that are sent from one backlog before the next has its turn. */
const TURN_BYTES = 64 * 1024;

/** The encoded messages of one subscription that wait for credit, in order. The first one is always a response. */
export class Backlog {
  readonly messages = new Fifo<Uint8Array>();
  bytes = 0;
  last: Uint8Array | undefined = undefined;
  /** Whether the backlog has held initial responses. Only `Backlogs` changes this. */
  isInitial = false;

  constructor(
    readonly line: number,
    readonly generation: number,
    /** Called when the backlog has been sent or discarded. */
    readonly onEmpty: () => void,
  ) {}
}

/**
 * Sends the backlogs of a session's subscriptions in turns. A backlog outlives a subscription that its handler ends.
 */
export class Backlogs {
  /** By line ID, in the order of their turns. */
  private readonly byLine = new Map<number, Backlog>();
  bytes = 0;
  /** The part of `bytes` that is in backlogs with initial responses. */
  initialBytes = 0;

  constructor(private readonly session: Session) {}

  get size(): number {
    return this.byLine.size;
  }

  of(line: number): Backlog | undefined {
    return this.byLine.size === 0 ? undefined : this.byLine.get(line);
  }

  hasCode(code: number): boolean {
    return [...this.byLine.values()].some(({ last }) => last !== undefined && readU32(last, OFFSET.code) === code);
  }

  markInitial(backlog: Backlog): void {
    if (!backlog.isInitial) this.initialBytes += backlog.bytes;
    backlog.isInitial = true;
  }

  private account(backlog: Backlog, bytes: number): void {
    backlog.bytes += bytes;
    this.bytes += bytes;
    if (backlog.isInitial) this.initialBytes += bytes;
  }

  push(backlog: Backlog, message: Uint8Array): void {
    // A handler may repeat a report for every response that it cannot send.
    if (!isData(message[OFFSET.type]!) && backlog.last !== undefined && sameBytes(backlog.last, message)) return;
    if (backlog.messages.size === 0) this.byLine.set(backlog.line, backlog);
    backlog.messages.push(message);
    backlog.last = message;
    this.account(backlog, message.length);
  }

  /** Sends messages until no more than `keep` bytes of credit remain. */
  send(keep: number): void {
    for (const backlog of this.byLine.values()) {
      if (this.session.credit <= keep) return;
      this.takeTurn(backlog, keep);
      this.byLine.delete(backlog.line);
      if (backlog.messages.size > 0) this.byLine.set(backlog.line, backlog);
      else backlog.onEmpty();
    }
  }

  private takeTurn(backlog: Backlog, keep: number): void {
    const { session } = this;
    const until = backlog.bytes - TURN_BYTES;
    for (let message = backlog.messages.peek(); message !== undefined; message = backlog.messages.peek()) {
      if (isResponse(message) && (session.credit <= keep || backlog.bytes <= until)) return;
      backlog.messages.shift();
      this.account(backlog, -message.length);
      session.sendEncoded(message);
    }
  }

  discard(backlog: Backlog): void {
    this.byLine.delete(backlog.line);
    this.account(backlog, -backlog.bytes);
    backlog.onEmpty();
  }

  discardAll(): void {
    for (const backlog of this.byLine.values()) this.discard(backlog);
  }
}

/** The end-of-keys marker has the type of a response, but needs no credit. */
const isResponse = (message: Uint8Array): boolean =>
  isData(message[OFFSET.type]!) && (message[OFFSET.flags]! & Flag.SNAPSHOT_END) === 0;
