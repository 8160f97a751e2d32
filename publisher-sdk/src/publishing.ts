import {
  Flag,
  HEADER_BYTES,
  integer,
  knownCode,
  type Lenient,
  type Log,
  MessageEncoder,
  type Meta,
  nextPublisher,
  OFFSET,
  onAbort,
  payload,
  readU32,
  type Session,
  type SessionContext,
  Timer,
  TrunklineError,
  Type,
  writeHeader,
} from '@trunkline/proto/internal';
import { Backlog, type UnconfirmedPublish } from './publish-backlog.js';
import { Batch, type PublishMessage } from './publish-many.js';
import { checkSignal, hasId, knownInMessage, type PublishOptions, timeoutOf } from './publish-options.js';

/**
 * Maximum number of unconfirmed messages per provider, across all queues. At this limit, `publish` rejects with
 * LIMIT_EXCEEDED.
 * @commonLimit Unconfirmed publishes or pushes of a provider | {count} or {bytes MAX_UNCONFIRMED_BYTES} | Rejected, but
 * `publishMany` waits.
 */
export const MAX_UNCONFIRMED = 65_536;
/** Maximum total size of a provider's unconfirmed messages, in bytes. */
export const MAX_UNCONFIRMED_BYTES = 64 * 1024 * 1024;
const SLAB_BYTES = 65_536;

/**
 * Slows the scan for timed-out publishes when many are unconfirmed, to limit its cost. The scan may be delayed by one
 * millisecond for every `OPEN_PER_MS` unconfirmed messages.
 */
const OPEN_PER_MS = 1000;

/**
 * Publishes messages to queues. Unconfirmed messages are resent in the next session with the same publish number, which
 * lets the queue deduplicate them.
 */
export class Publishing {
  /** Identifies this publisher within the process. */
  readonly index = nextPublisher();
  private readonly backlogs = new Map<number, Backlog>();
  private readonly encoder = new MessageEncoder();
  private session: Session | undefined = undefined;
  private slab: Uint8Array = new Uint8Array(0);
  private slabUsed = 0;
  private count = 0;
  private bytes = 0;
  /** Whether sending is blocked on flow-control credit. */
  private waiting = false;
  /** `publishMany` calls with messages that are waiting for capacity in the backlog. */
  private readonly batches = new Set<Batch>();
  private waiters: { resolve(): void; reject(error: TrunklineError): void }[] = [];
  private closedBy: TrunklineError | undefined = undefined;
  private context: SessionContext | undefined = undefined;
  private readonly timer = new Timer({ onTimer: () => this.expire() });

  constructor(private readonly log: Log) {}

  /** Number of messages that are not confirmed yet. */
  get unconfirmed(): number {
    return this.count;
  }

  /**
   * @throws TrunklineError OPTION_INVALID, META_INVALID, BODY_INVALID, MESSAGE_TOO_LARGE or LIMIT_EXCEEDED. The message
   * was not sent.
   */
  publish(code: number, body: unknown, options: Lenient<PublishOptions> = {}): Promise<number> {
    const timeout = timeoutOf(options);
    const { signal } = options;
    checkSignal(signal);
    return new Promise((resolve, reject) => {
      if (signal === undefined) {
        this.add(code, body, options, timeout, resolve, reject);
        return;
      }
      let done = () => {};
      const stored = (sequence: number) => {
        done();
        resolve(sequence);
      };
      const failed = (error: TrunklineError) => {
        done();
        reject(error);
      };
      const entry = this.add(code, body, options, timeout, stored, failed);
      done = onAbort(signal, () =>
        this.fail(entry, TrunklineError.ofCall('ABORTED', outcomeMessage(entry), { cause: signal.reason })),
      );
    });
  }

  /** Like `publish`, but resolves with the earlier message's sequence number for a duplicate, and otherwise with 0. */
  publishUnlessKnown(code: number, body: unknown, options: Lenient<Omit<PublishOptions, 'signal'>>): Promise<number> {
    return new Promise((resolve, reject) => {
      const stored = (sequence: number, isDuplicate?: boolean) => resolve(isDuplicate ? sequence : 0);
      this.add(code, body, options, timeoutOf(options), stored, reject);
    });
  }

  /**
   * Validates all messages before sending any, then publishes them as capacity becomes available.
   * @throws TrunklineError The same errors as `publish`, or PublishManyError if some messages were not confirmed.
   */
  publishMany(
    code: number,
    messages: readonly Lenient<PublishMessage>[],
    options: Lenient<PublishOptions> = {},
  ): Promise<number[]> {
    const timeout = timeoutOf(options);
    const { signal } = options;
    checkSignal(signal);
    if (!Array.isArray(messages)) throw TrunklineError.ofCall('OPTION_INVALID', 'messages must be an array');
    if (options.id !== undefined) {
      throw TrunklineError.ofCall('OPTION_INVALID', 'set id on each message: messages that share an ID are duplicates');
    }
    this.backlog(code);
    for (const message of messages) {
      if (typeof message !== 'object' || message === null) {
        throw TrunklineError.ofCall('OPTION_INVALID', 'a message must be an object');
      }
      // The keys of a bare array or byte body are its indexes.
      if (!(Symbol.iterator in message)) knownInMessage.check(message, this.log);
      if (!('body' in message) && (Symbol.iterator in message || knownInMessage.hasUnknown(message)))
        knownInMessage.warnOnce('a message has no body and is stored empty: pass each one as { body }', this.log);
      const { body, ...meta } = message;
      hasId(meta);
      this.checkSize(HEADER_BYTES + this.encoder.encode(body, { ...options, ...meta }, this.log));
    }
    if (messages.length === 0) return Promise.resolve([]);
    const deadline = this.now + timeout;
    const batch: Batch = new Batch(
      // Copy the array, because the caller may modify it later.
      [...messages],
      deadline,
      ({ body, ...meta }, stored, failed) => this.take(code, body, { ...options, ...meta }, deadline, stored, failed),
      () => unlisten?.(),
    );
    const abort = () => {
      const cause = { cause: signal!.reason };
      this.batches.delete(batch);
      for (const entry of batch.entries) {
        this.settle(entry)?.failed(TrunklineError.ofCall('ABORTED', outcomeMessage(entry), cause));
      }
      batch.refuseRest(TrunklineError.ofCall('ABORTED', NOT_SENT, cause));
      this.shift();
    };
    const unlisten = signal && onAbort(signal, abort);
    this.batches.add(batch);
    this.takeBatches();
    if (!batch.taken) this.arm(deadline);
    return batch.promise;
  }

  /**
   * Resolves immediately if there is capacity for a publish, and otherwise when the backlog has fallen to half of its
   * limit.
   * @throws TrunklineError The error that closed the provider.
   */
  drained(): Promise<void> {
    if (this.closedBy !== undefined) return Promise.reject(this.closedBy);
    if (this.hasCapacity) return Promise.resolve();
    return new Promise((resolve, reject) => this.waiters.push({ resolve, reject }));
  }

  private get isFull(): boolean {
    return this.count >= MAX_UNCONFIRMED || this.bytes >= MAX_UNCONFIRMED_BYTES;
  }

  /**
   * Whether `publish` can accept a message. False while the backlog of unconfirmed messages is full, or while messages
   * from `publishMany` are waiting to enter the backlog.
   */
  private get hasCapacity(): boolean {
    return !this.isFull && this.batches.size === 0;
  }

  private get now(): number {
    return this.context?.clock.now() ?? 0;
  }

  private takeBatches(): void {
    for (const batch of this.batches) {
      while (!batch.taken && !this.isFull) batch.takeNext();
      if (!batch.taken) return;
      this.batches.delete(batch);
    }
  }

  /** Passes freed capacity to pending `publishMany` calls first, then to `drained` callers. */
  private capacityFreed(): void {
    if (this.batches.size > 0) this.takeBatches();
    const half = this.count <= MAX_UNCONFIRMED / 2 && this.bytes <= MAX_UNCONFIRMED_BYTES / 2;
    if (this.waiters.length === 0 || !half || !this.hasCapacity) return;
    for (const { resolve } of this.waiters.splice(0)) resolve();
  }

  private checkCapacity(): void {
    if (this.hasCapacity) return;
    const message = `${this.count} messages are already unconfirmed: await drained() before publishing more`;
    throw TrunklineError.ofCall('LIMIT_EXCEEDED', message, { retryable: true });
  }

  private checkSize(length: number): void {
    const max = this.session?.peerMaxMessage;
    if (max === undefined || length <= max) return;
    throw TrunklineError.ofCall(
      'MESSAGE_TOO_LARGE',
      `the message is ${length} bytes, but the dispatcher accepts at most ${max}`,
    );
  }

  private add(
    code: number,
    body: unknown,
    meta: Lenient<PublishOptions>,
    timeout: number,
    stored: UnconfirmedPublish['stored'],
    failed: (error: TrunklineError) => void,
  ): UnconfirmedPublish {
    this.checkCapacity();
    return this.take(code, body, meta, this.now + timeout, stored, failed);
  }

  private take(
    code: number,
    body: unknown,
    meta: Lenient<Partial<Meta>> & { readonly json?: boolean | undefined },
    deadline: number,
    stored: UnconfirmedPublish['stored'],
    failed: (error: TrunklineError) => void,
  ): UnconfirmedPublish {
    const backlog = this.backlog(code);
    const idFlag = hasId(meta) ? Flag.ID : 0;
    const length = HEADER_BYTES + this.encoder.encode(body, meta, this.log);
    this.checkSize(length);
    const start = this.reserve(length);
    const { metaLength } = this.encoder;
    const flags = this.encoder.flags | idFlag | (meta.json === true ? Flag.JSON : 0);
    const sequence = backlog.end;
    writeHeader(this.slab, start, length, { type: Type.PUBLISH, code, line: this.index, sequence, flags, metaLength });
    this.encoder.write(this.slab, start + HEADER_BYTES);
    const entry: UnconfirmedPublish = {
      buffer: this.slab,
      start,
      end: start + length,
      deadline,
      sent: false,
      settled: false,
      stored,
      failed,
    };
    backlog.push(entry);
    this.count++;
    this.bytes += length;
    this.arm(deadline);
    if (!this.waiting && backlog.next === sequence) this.send(backlog);
    return entry;
  }

  /** Ensures that the timeout timer fires no later than `deadline`. */
  private arm(deadline: number): void {
    const { timers } = this.context!;
    if (this.timer.active && this.timer.deadline <= deadline) return;
    timers.start(this.timer, Math.max(0, deadline - this.now));
  }

  private backlog(code: number): Backlog {
    integer('code', code, 1, 0xffffffff);
    let backlog = this.backlogs.get(code);
    if (backlog === undefined) {
      backlog = new Backlog(code);
      this.backlogs.set(code, backlog);
    }
    return backlog;
  }

  private reserve(length: number): number {
    if (this.slabUsed + length > this.slab.length) {
      const bytes = Math.max(SLAB_BYTES, length);
      this.slab = this.context?.allocate?.(bytes) ?? new Uint8Array(bytes);
      this.slabUsed = 0;
    }
    const at = this.slabUsed;
    this.slabUsed += length;
    return at;
  }

  // ---- Sessions ----

  get usable(): boolean {
    return this.context !== undefined;
  }

  use(context: SessionContext): void {
    this.context = context;
  }

  /** Resends all unconfirmed messages, in order, in a new session. */
  open(session: Session): void {
    if (this.session !== undefined) return;
    this.session = session;
    for (const backlog of this.backlogs.values()) backlog.next = backlog.first;
    this.sendAll();
    this.capacityFreed();
  }

  lost(session: Session): void {
    if (this.session === session) this.session = undefined;
  }

  /**
   * @param keep Amount of flow-control credit that publishes must leave for responses on the same session, in bytes.
   */
  onCredit(session: Session, keep = 0): void {
    if (this.session !== session || !this.waiting) return;
    this.sendAll(keep);
    // Some flow-control credit was reserved for responses. In a microtask, after the waiting subscriptions have sent
    // theirs, use whatever is left for publishes.
    if (this.waiting && keep > 0) Promise.resolve().then(() => this.onCredit(session));
  }

  private sendAll(keep = 0): void {
    this.waiting = false;
    for (const backlog of [...this.backlogs.values()]) {
      if (this.session === undefined || this.send(backlog, keep)) continue;
      // Move this queue's backlog to the end of the sending order, so that a busy queue cannot starve the others.
      this.backlogs.delete(backlog.code);
      this.backlogs.set(backlog.code, backlog);
      return;
    }
  }

  /** Sends a backlog's unsent messages. Returns false if credit ran out. */
  private send(backlog: Backlog, keep = 0): boolean {
    const { session } = this;
    if (session === undefined) return true;
    const { end } = backlog;
    while (backlog.next < end) {
      const entry = backlog.at(backlog.next)!;
      if (!entry.settled) {
        if (entry.end - entry.start > session.peerMaxMessage) {
          const max = session.peerMaxMessage;
          this.settle(entry)?.failed(
            TrunklineError.ofCall(
              'MESSAGE_TOO_LARGE',
              `the message is too large: the dispatcher accepts at most ${max} bytes`,
            ),
          );
        } else if (session.credit <= keep) {
          // A failed reservation makes the session call `onCredit` when more flow-control credit arrives. Reserve zero
          // bytes just to request that call.
          if (session.credit <= 0) session.reserveData(0);
          this.waiting = true;
          return false;
        } else {
          session.sendData(entry.buffer, entry.start, entry.end, 1);
          entry.sent = true;
        }
      }
      backlog.next++;
    }
    return true;
  }

  /**
   * Handles AGAIN, with which the dispatcher asks for a queue's unconfirmed messages to be resent because they may have
   * been lost. Returns false if the AGAIN is not for this publisher.
   */
  again(session: Session, batch: Uint8Array, at: number): boolean {
    const line = readU32(batch, at + OFFSET.line);
    if (line !== this.index || session.decode(payload.again, batch, at)?.request !== 0) return false;
    const code = readU32(batch, at + OFFSET.code);
    session.send({ type: Type.AGAIN, code, line });
    const backlog = this.backlogs.get(code);
    if (backlog === undefined || session !== this.session) return true;
    backlog.next = backlog.first;
    this.sendAll();
    this.capacityFreed();
    return true;
  }

  /** Handles a PUBLISHED confirmation. Returns false if the message is not for this publisher. */
  published(session: Session, batch: Uint8Array, at: number): boolean {
    if (readU32(batch, at + OFFSET.line) !== this.index) return false;
    const backlog = this.backlogs.get(readU32(batch, at + OFFSET.code));
    const fields = session.decode(payload.published, batch, at);
    if (backlog === undefined || fields === undefined) return true;
    const { stored, refused, duplicate } = fields;
    for (let index = 0; index + 2 < stored.length; index += 3) {
      const first = Math.max(stored[index]!, backlog.first);
      const end = Math.min(stored[index]! + stored[index + 1]!, backlog.end);
      const shift = stored[index + 2]! - stored[index]!;
      for (let number = first; number < end; number++)
        this.settle(backlog.at(number))?.stored(number + shift, duplicate);
    }
    for (const { first, count, code, message, retryable } of refused) {
      const error = TrunklineError.ofCall(knownCode(code, 'REFUSED'), message || undefined, { retryable });
      const end = Math.min(first + count, backlog.end);
      for (let number = Math.max(first, backlog.first); number < end; number++)
        this.settle(backlog.at(number))?.failed(error);
    }
    backlog.shift();
    this.capacityFreed();
    return true;
  }

  private settle(entry: UnconfirmedPublish | undefined): UnconfirmedPublish | undefined {
    if (entry === undefined || entry.settled) return undefined;
    entry.settled = true;
    entry.buffer = NOTHING;
    this.count--;
    this.bytes -= entry.end - entry.start;
    if (this.count === 0 && this.batches.size === 0) this.context?.timers.stop(this.timer);
    return entry;
  }

  private fail(entry: UnconfirmedPublish, error: TrunklineError): void {
    this.settle(entry)?.failed(error);
    this.shift();
  }

  private shift(): void {
    for (const backlog of this.backlogs.values()) backlog.shift();
    this.capacityFreed();
  }

  private expire(): void {
    const { now } = this;
    let next = Number.POSITIVE_INFINITY;
    for (const backlog of this.backlogs.values()) {
      for (const entry of backlog.open()) {
        if (entry.deadline <= now) this.settle(entry)?.failed(TrunklineError.ofCall('TIMEOUT', outcomeMessage(entry)));
        else next = Math.min(next, entry.deadline);
      }
    }
    for (const batch of this.batches) {
      if (batch.deadline > now) next = Math.min(next, batch.deadline);
      else {
        this.batches.delete(batch);
        batch.refuseRest(TrunklineError.ofCall('TIMEOUT', NOT_SENT));
      }
    }
    this.shift();
    // Each timeout check scans all unconfirmed messages, so check less often when there are many.
    if (next < Number.POSITIVE_INFINITY) this.arm(Math.max(next, now + Math.floor(this.count / OPEN_PER_MS)));
  }

  /** Rejects all unconfirmed publishes, because no confirmation can arrive after the provider has closed. */
  close(reason: TrunklineError): void {
    this.session = undefined;
    this.closedBy = reason;
    for (const backlog of this.backlogs.values()) {
      for (const entry of backlog.open()) {
        const error = TrunklineError.ofCall('DISCONNECTED', outcomeMessage(entry), { cause: reason });
        this.settle(entry)?.failed(error);
      }
      backlog.shift();
    }
    for (const batch of this.batches)
      batch.refuseRest(TrunklineError.ofCall('DISCONNECTED', NOT_SENT, { cause: reason }));
    this.batches.clear();
    this.context?.timers.stop(this.timer);
    for (const { reject } of this.waiters.splice(0)) reject(reason);
  }
}

const NOTHING = new Uint8Array(0);
const NOT_SENT = 'the message was not sent';

function outcomeMessage({ sent }: UnconfirmedPublish): string {
  return sent ? 'no confirmation was received: the message may have been stored' : NOT_SENT;
}
