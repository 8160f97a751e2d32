import { type Flushable, type Flusher, knownCode, type Session, TrunklineError, Type } from '@trunkline/proto/internal';
import * as payload from '@trunkline/proto/internal/payload';
import { notHeld } from './queue-message.js';

/**
 * Maximum length of the list of sequence ranges in one ACK, NACK or EXTEND, where each range takes two entries. The
 * limit keeps the message below the dispatcher's maximum message size.
 */
const MAX_RANGES = 1024;

interface SettleWaiter {
  readonly sequence: number;
  resolve(): void;
  reject(error: TrunklineError): void;
}

/**
 * Type and options of an ACK, NACK or EXTEND. Consecutive calls with the same type and options are sent as one message.
 */
interface SettleOptions {
  readonly type: number;
  /** Undefined in a NACK leaves the delay to the queue's retry policy. */
  readonly delayMs: number | undefined;
  readonly reason: string;
  readonly permanent?: boolean;
  readonly handBack?: boolean;
  readonly stop?: boolean;
  readonly late?: boolean;
  readonly ended?: boolean;
}

const ACK: SettleOptions = { type: Type.ACK, delayMs: 0, reason: '' };
const LATE_ACK: SettleOptions = { ...ACK, late: true };
const ENDED: SettleOptions = { type: Type.EXTEND, delayMs: 0, reason: '', ended: true };
const IGNORED: SettleWaiter = { sequence: 0, resolve() {}, reject() {} };

/** An ACK, NACK or EXTEND message that is being assembled. */
interface SettleCall {
  readonly terms: SettleOptions;
  readonly ranges: number[];
  readonly waiters: SettleWaiter[];
}

/** A consumer's progress through the messages delivered to it in the current session. */
export interface ConsumerProgress {
  /** 1-based index of the last message that a handler has started processing. */
  begun: number;
  received: number;
}

/**
 * Collects a consumer's `ack`, `nack` and `extend` calls until the next flush, and sends them in as few protocol
 * messages as possible.
 */
export class Settlements implements Flushable {
  private calls: SettleCall[] = [];
  private readonly waiting = new Map<number, readonly SettleWaiter[]>();
  private lastCall = 0;
  private dirty = false;
  /** Index of the last message that a handler has started processing, as most recently reported to the dispatcher. */
  private reported = 0;

  constructor(
    private readonly flusher: Flusher,
    private readonly code: number,
    private readonly target: () => { session: Session; line: number } | undefined,
    private readonly progress: Readonly<ConsumerProgress>,
    /** Called when an automatic acknowledgement or rejection fails, since no promise exists to report the error. */
    private readonly failed: (error: TrunklineError) => void,
    /** Called after outcomes are written to a session. */
    private readonly written?: (session: Session) => void,
  ) {}

  get size(): number {
    return this.waiting.size;
  }

  /** Acknowledges a message without creating a promise. Only a failure is reported. */
  ackSilently(sequence: number): void {
    this.add(ACK, sequence);
  }

  nackSilently(sequence: number, reason: string, permanent = false): void {
    this.add({ type: Type.NACK, delayMs: undefined, reason, permanent }, sequence);
  }

  ack(sequence: number): Promise<void> {
    return this.wait(ACK, sequence);
  }

  /** Acknowledges a recalled message, without affecting a newer delivery of it. */
  ackLate(sequence: number): Promise<void> {
    return this.wait(LATE_ACK, sequence);
  }

  /** Reports that no handler works on a recalled message. */
  reportEnd(sequence: number): void {
    this.add(ENDED, sequence);
  }

  nack(sequence: number, delayMs: number | undefined, reason: string, permanent = false): Promise<void> {
    return this.wait({ type: Type.NACK, delayMs, reason, permanent }, sequence);
  }

  extend(sequence: number, delayMs: number): Promise<void> {
    return this.wait({ type: Type.EXTEND, delayMs, reason: '' }, sequence);
  }

  /** Returns the messages that no handler has started. With `stop`, the dispatcher also sends no more. */
  handBack(sequences: readonly number[], stop: boolean): void {
    const terms = { type: Type.EXTEND, delayMs: 0, reason: '', handBack: true, stop };
    this.calls.push({ terms, ranges: [], waiters: [IGNORED] });
    for (const sequence of sequences) this.add(terms, sequence, IGNORED);
    this.flush();
  }

  /** Tells the dispatcher how many handlers wait for a message, after the outcomes of the messages that they finished. */
  reportIdle(idle: number): void {
    this.flush();
    const target = this.target();
    const bytes = payload.settle.encode({ ...this.progress, reportsIdle: true, idle });
    target?.session.send({ type: Type.EXTEND, code: this.code, line: target.line }, bytes);
  }

  /** Resolves when the dispatcher has processed all calls made so far, or the session is lost. */
  async confirmed(): Promise<void> {
    const terms = { type: Type.EXTEND, delayMs: 0, reason: '' };
    this.calls.push({ terms, ranges: [], waiters: [IGNORED] });
    this.flush();
    const replies = [...this.waiting].map(
      ([call, waiters]) =>
        new Promise<void>((resolve) =>
          this.waiting.set(call, [...waiters, { sequence: 0, resolve, reject: () => resolve() }]),
        ),
    );
    await Promise.all(replies);
  }

  private wait(terms: SettleOptions, sequence: number): Promise<void> {
    return new Promise((resolve, reject) => this.add(terms, sequence, { sequence, resolve, reject }));
  }

  private add(terms: SettleOptions, sequence: number, waiter?: SettleWaiter): void {
    let call = this.calls[this.calls.length - 1];
    const joins =
      call !== undefined &&
      sameOptions(call.terms, terms) &&
      call.waiters.length > 0 === (waiter !== undefined) &&
      call.ranges.length < MAX_RANGES;
    if (call === undefined || !joins) {
      call = { terms, ranges: [], waiters: [] };
      this.calls.push(call);
    }
    const { ranges } = call;
    if (ranges.length > 0 && ranges[ranges.length - 1] === sequence - 1) ranges[ranges.length - 1] = sequence;
    else ranges.push(sequence, sequence);
    if (waiter !== undefined) call.waiters.push(waiter);
    this.report();
  }

  /**
   * Schedules a flush, which sends the pending acknowledgements and tells the dispatcher which messages the handlers
   * have started.
   */
  report(): void {
    if (this.dirty) return;
    this.dirty = true;
    this.flusher.add(this);
  }

  flush(): void {
    this.dirty = false;
    const { calls } = this;
    this.calls = [];
    const target = this.target();
    if (target === undefined) {
      for (const { waiters } of calls) for (const waiter of waiters) waiter.reject(disconnectedError());
      return;
    }
    const { session, line } = target;
    const { begun, received } = this.progress;
    if (calls.length === 0 && begun !== this.reported) {
      session.send(
        { type: Type.EXTEND, code: this.code, line },
        payload.settle.encode({ begun, received, reportsIdle: true }),
      );
    }
    this.reported = begun;
    for (const { terms, ranges, waiters } of calls) {
      let call = 0;
      if (waiters.length > 0) {
        this.lastCall = (this.lastCall % 0xffffffff) + 1;
        call = this.lastCall;
        this.waiting.set(call, waiters);
      }
      const { type, delayMs = 0, reason, permanent = false, handBack = false, stop = false } = terms;
      const immediate = type === Type.NACK && terms.delayMs === 0;
      const bytes = payload.settle.encode({
        call,
        ranges,
        delayMs,
        reason,
        begun,
        received,
        immediate,
        handBack,
        stop,
        reportsIdle: true,
        permanent,
        late: terms.late === true,
        ended: terms.ended === true,
      });
      session.send({ type, code: this.code, line }, bytes);
    }
    if (calls.some(({ terms }) => terms.type !== Type.EXTEND)) this.written?.(session);
  }

  /** Handles the dispatcher's SETTLED reply. */
  settled({ call, failed, code, message }: payload.Settled): void {
    const bad = (sequence: number) => {
      for (let index = 0; index + 1 < failed.length; index += 2) {
        if (sequence >= failed[index]! && sequence <= failed[index + 1]!) return true;
      }
      return false;
    };
    const errorFor = (sequence: number) => {
      const known = knownCode(code, 'NOT_HELD');
      return known === 'NOT_HELD' ? notHeld(sequence) : TrunklineError.ofCall(known, message || undefined);
    };
    const waiters = this.waiting.get(call);
    this.waiting.delete(call);
    for (const waiter of waiters ?? []) {
      if (bad(waiter.sequence)) waiter.reject(errorFor(waiter.sequence));
      else waiter.resolve();
    }
    if (waiters === undefined && failed.length > 0) this.failed(errorFor(failed[0]!));
  }

  /** Rejects all pending calls because the session was lost. */
  lost(): void {
    this.reported = 0;
    const waiting = [...this.waiting.values()];
    this.waiting.clear();
    for (const waiters of waiting) for (const waiter of waiters) waiter.reject(disconnectedError());
    for (const { waiters } of this.calls.splice(0)) for (const waiter of waiters) waiter.reject(disconnectedError());
  }
}

function sameOptions(one: SettleOptions, other: SettleOptions): boolean {
  return (
    one.type === other.type &&
    one.delayMs === other.delayMs &&
    one.reason === other.reason &&
    one.permanent === other.permanent &&
    one.handBack === other.handBack &&
    one.late === other.late &&
    one.ended === other.ended
  );
}

function disconnectedError(): TrunklineError {
  const message = 'the session or the consumer ended before the dispatcher replied: the message may be redelivered';
  return TrunklineError.ofCall('DISCONNECTED', message, { retryable: true });
}
