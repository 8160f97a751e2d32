import {
  Fifo,
  isThenable,
  LONGEST_TURN,
  type Log,
  type payload,
  type Resumable,
  type Session,
  type SessionContext,
  sameBytes,
  TrunklineError,
  Waiters,
  type WaitingEvent,
} from '@trunkline/proto';
import { type CallablePromise, callablePromise } from '../callable-promise.js';
import { Events } from '../events.js';
import { type LoopSource, MessageIterator } from '../iterator.js';
import type { ConsumeFields } from '../options.js';
import type { AcceptedEvent, GapEvent, ReadingEvents } from '../subscriptions/subscription.js';
import type { WindowShare } from '../window-share.js';
import { MAX_REASON, type NackOptions, notHeld, QueueMessage } from './queue-message.js';
import { type ConsumptionProgress, Settlements } from './settlements.js';

/** Called with each message. In `ack: 'auto'` its return acknowledges the message, and its throw rejects it. */
export type QueueHandler = (message: QueueMessage) => unknown;

export type ConsumptionState = 'pending' | 'active' | 'disconnected' | 'ended';

export interface ConsumptionEvents extends ReadingEvents<ConsumptionState> {
  /**
   * It is over, and it was not this program that closed it: it was refused, the queue is gone, or the connection is
   * closed for good. The error has all that the `end` event of a subscription has.
   */
  end: readonly [end: TrunklineError];
}

/** What a consumption needs of its client. */
export interface ConsumptionSide {
  readonly context: SessionContext;
  readonly log: Log;
  /** It ended from this side. */
  leave(consumption: Consumption): void;
}

/** Where the messages of a consumption come from in one session. */
interface ConsumptionTarget {
  readonly session: Session;
  readonly line: number;
  /** What waits for its handlers. */
  readonly share: WindowShare;
}

const NOTHING = new Uint8Array(0);
/** While handlers are quick the clock is read only once for so many messages: for a small one it costs as much as the rest. */
const MAX_UNTIMED = 8;

/**
 * Reads a queue as a member of a group. Messages come to the handler, or to a `for await` loop, in order. What is not
 * acknowledged when the session ends goes to the group again; the consumption goes on with the next session.
 */
export class Consumption
  extends Events<ConsumptionEvents>
  implements AsyncIterable<QueueMessage>, AsyncDisposable, Resumable
{
  state: ConsumptionState = 'pending';
  /** @internal Where its messages come from in this session. */
  target: ConsumptionTarget | undefined = undefined;
  private readonly waiting = new Fifo<QueueMessage>();
  /** Messages that a handler or the loop has begun with and that are not settled. */
  private readonly unsettled = new Set<QueueMessage>();
  private readonly progress: ConsumptionProgress = { begun: 0, received: 0 };
  private readonly settlements: Settlements;
  /** Those who asked for `accepted` and have no answer yet. */
  private readonly acceptance = new Waiters();
  private readonly private: boolean;
  /** Of a private group: everything up to here was settled, or is still open in `open`. */
  private seen = 0;
  /** Of a private group: it was accepted once, so that it has a place to go on from. */
  private begun = false;
  /** @internal The history that `seen` belongs to. */
  epoch: Uint8Array = NOTHING;
  /** Where it last asked to go on. */
  private askedAfter = 0;
  private readonly open = new Set<number>();
  private wasAccepted = false;
  private running = 0;
  /** Set after a message that took long: the next one waits for a later turn, so that what was settled leaves first. */
  private rests = false;
  /** How many messages may be handled before the clock is read. */
  private untimed = 1;
  private life = 0;
  private loop: MessageIterator<QueueMessage> | undefined = undefined;
  /** How it ended. */
  private endedBy: TrunklineError | undefined = undefined;
  /** The same where it was not this program that closed it: a loop throws it. */
  private failure: TrunklineError | undefined = undefined;

  /** @internal Made by `client.consume`. */
  constructor(
    /** @internal */
    readonly fields: ConsumeFields,
    private readonly handler: QueueHandler | undefined,
    private readonly side: ConsumptionSide,
  ) {
    super(side.log);
    this.private = fields.group === '';
    const { flusher } = side.context;
    const report = (error: TrunklineError) => this.report(error);
    this.settlements = new Settlements(flusher, fields.code, () => this.target, this.progress, report);
  }

  get code(): number {
    return this.fields.code;
  }

  /**
   * `accepted(signal)` resolves once the dispatcher has accepted it, at once if it has already. Also a promise of the
   * same, so that `await consumption.accepted` does as well.
   * @throws TrunklineError what it was refused with, how it ended before, ABORTED
   */
  get accepted(): CallablePromise {
    const promise = this.untilAccepted();
    // The caller may only call the property, or not wait for it at all. Then the `end` event reports a refusal.
    promise.catch(() => {});
    return callablePromise(promise, (signal) => this.untilAccepted(signal));
  }

  private untilAccepted(signal?: AbortSignal): Promise<void> {
    if (this.wasAccepted) return Promise.resolve();
    if (this.endedBy !== undefined) return Promise.reject(this.endedBy);
    return this.acceptance.wait(signal);
  }

  /** Messages that came and that nobody took yet. */
  get buffered(): number {
    return this.waiting.size;
  }

  // ---- acknowledging ----

  /** @internal */
  ack(message: QueueMessage): Promise<void> {
    if (!this.holds(message)) return Promise.reject(this.late(message));
    this.open.delete(message.sequence);
    this.unsettled.delete(message);
    return this.settlements.ack(message.sequence);
  }

  /** @internal */
  async nack(message: QueueMessage, { delayMs, reason }: Required<NackOptions>): Promise<void> {
    if (!this.holds(message)) throw this.late(message);
    this.unsettled.delete(message);
    await this.settlements.nack(message.sequence, delayMs, reason);
  }

  /** @internal @param timeMs 0: the queue's own */
  async extend(message: QueueMessage, timeMs: number): Promise<void> {
    if (!this.holds(message)) throw this.late(message);
    await this.settlements.extend(message.sequence, timeMs);
  }

  private holds(message: QueueMessage): boolean {
    return this.target !== undefined && message.life === this.life;
  }

  private late({ sequence, life }: QueueMessage): TrunklineError {
    const reason = life === 0 ? 'took too long' : 'was delivered in a session that has ended';
    return notHeld(sequence, `${reason}: it comes again`);
  }

  /** A handler or the loop has begun with a message. The dispatcher has to know if that takes longer than this step. */
  private begin(message: QueueMessage): void {
    if (message.settled || !this.holds(message)) return;
    this.unsettled.add(message);
    this.settlements.report();
  }

  private settleFor(message: QueueMessage, failure: TrunklineError | undefined): void {
    if (message.settled) return;
    message.settled = true;
    if (!this.holds(message)) return;
    if (this.unsettled.size > 0) this.unsettled.delete(message);
    if (failure === undefined) {
      this.open.delete(message.sequence);
      this.settlements.ackSilently(message.sequence);
    } else {
      this.settlements.nackSilently(message.sequence, failure.message.slice(0, MAX_REASON));
    }
  }

  // ---- the handler ----

  private drain(): void {
    const { handler } = this;
    if (handler === undefined || this.rests || this.waiting.size === 0) return;
    const { clock } = this.side.context;
    const share = this.target?.share;
    let bytes = 0;
    let count = 0;
    let began = clock.now();
    while (this.running < this.fields.concurrency && this.waiting.size > 0) {
      const message = this.waiting.shift()!;
      bytes += message.length;
      this.call(handler, message);
      if (++count < this.untimed || this.waiting.size === 0) continue;
      const now = clock.now();
      if (now - began >= LONGEST_TURN) {
        this.untimed = 1;
        this.rests = true;
        this.side.context.turns.add(this);
        break;
      }
      this.untimed = Math.min(MAX_UNTIMED, this.untimed * 2);
      count = 0;
      began = now;
    }
    share?.consume(bytes);
  }

  /** @internal */
  resume(): boolean {
    this.rests = false;
    this.drain();
    return false;
  }

  private call(handler: QueueHandler, message: QueueMessage): void {
    const auto = this.fields.auto;
    this.progress.begun = message.place;
    let result: unknown;
    try {
      result = handler(message);
    } catch (error) {
      this.handlerFailed(message, error);
      return;
    }
    if (!isThenable(result)) {
      if (auto) this.settleFor(message, undefined);
      else this.begin(message);
      return;
    }
    this.begin(message);
    this.running++;
    Promise.resolve(result).then(
      () => {
        this.running--;
        if (auto) this.settleFor(message, undefined);
        this.drain();
      },
      (error: unknown) => {
        this.running--;
        this.handlerFailed(message, error);
        this.drain();
      },
    );
  }

  private handlerFailed(message: QueueMessage, error: unknown): void {
    this.failed(error, 'message');
    const reason = error instanceof Error ? error.message : String(error);
    this.settleFor(message, new TrunklineError('HANDLER_FAILED', reason, { cause: error }));
  }

  // ---- loops ----

  /**
   * Messages as a loop takes them. In `ack: 'auto'` the next step acknowledges the message, and leaving the loop
   * rejects it. Leaving the loop ends the consumption.
   * @throws TrunklineError STATE_INVALID: there is a handler, or another loop
   */
  [Symbol.asyncIterator](): MessageIterator<QueueMessage> {
    if (this.handler !== undefined || this.loop !== undefined) {
      throw new TrunklineError('STATE_INVALID', 'a consumption has one handler, or one loop');
    }
    this.loop = new MessageIterator<QueueMessage>(this.source, this.waiting);
    if (this.state === 'ended') this.loop.end(this.failure);
    return this.loop;
  }

  /** What the loop needs of the consumption. */
  private readonly source: LoopSource<QueueMessage> = {
    acknowledges: true,
    take: (message) => {
      this.target?.share.consume(message.length);
      try {
        this.progress.begun = message.place;
        // Reading the meta decodes it, which throws where it is malformed.
        const readable = message.meta !== undefined;
        this.begin(message);
        return readable;
      } catch (error) {
        this.handlerFailed(message, error);
        return false;
      }
    },
    done: (message, left) => {
      if (this.fields.auto)
        this.settleFor(message, left ? new TrunklineError('ABORTED', 'the loop was left') : undefined);
    },
    leave: () => this.close(),
  };

  // ---- from the dispatcher ----

  /** @internal Where it begins in the next session: a private group goes on behind what it has done. */
  resumeAfter(): number | undefined {
    if (!this.private || !this.begun) return undefined;
    let after = this.seen;
    for (const sequence of this.open) after = Math.min(after, sequence - 1);
    this.askedAfter = after;
    return after;
  }

  /** @internal */
  receive(batch: Uint8Array, at: number): void {
    const message = new QueueMessage(this, this.life, ++this.progress.received, batch, at);
    if (this.unsettled.size > 0 && message.redelivered) this.replace(message.sequence);
    if (this.private && !this.isNew(message)) {
      this.target?.share.consume(message.length);
      message.settled = true;
      this.settlements.ackSilently(message.sequence);
      return;
    }
    this.waiting.push(message);
  }

  /** A new delivery replaces the one that the handler is late with: what it says of the old one has no effect. */
  private replace(sequence: number): void {
    for (const message of this.unsettled) if (message.sequence === sequence) this.takeBack(message);
  }

  private takeBack(message: QueueMessage): void {
    message.life = 0;
    this.unsettled.delete(message);
  }

  /** @internal The dispatcher took messages back: one took too long, and others get what nobody has begun with. */
  recalled({ ranges }: payload.Recall): void {
    const isRecalled = ({ sequence }: QueueMessage) => {
      for (let index = 0; index + 1 < ranges.length; index += 2) {
        if (sequence >= ranges[index]! && sequence <= ranges[index + 1]!) return true;
      }
      return false;
    };
    this.waiting.retain((message) => {
      if (!isRecalled(message)) return true;
      this.target?.share.consume(message.length);
      return false;
    });
    for (const message of this.unsettled) if (isRecalled(message)) this.takeBack(message);
  }

  /** A private group that goes on in a new session gets again what came behind an open message. */
  private isNew({ sequence }: QueueMessage): boolean {
    if (sequence <= this.seen && !this.open.has(sequence)) return false;
    this.seen = Math.max(this.seen, sequence);
    this.open.add(sequence);
    return true;
  }

  /** @internal A run was received. */
  received(): void {
    if (this.handler !== undefined) this.drain();
    else this.loop?.give();
  }

  /** @internal */
  acceptedIn(target: ConsumptionTarget, accepted: AcceptedEvent): void {
    this.life++;
    this.target = target;
    Object.assign(this.progress, { begun: 0, received: 0 });
    if (this.private) this.checkHistory(accepted.epoch, accepted.sequence);
    this.wasAccepted = true;
    this.acceptance.resolve();
    if (this.has('accepted')) this.emit('accepted', { ...accepted, epoch: accepted.epoch.slice() });
    this.move('active');
  }

  /** Of a private group. A queue that began anew has other messages under the same sequences. */
  private checkHistory(epoch: Uint8Array, position: number): void {
    const other = this.begun && !sameBytes(this.epoch, epoch);
    const anew = other || position < this.askedAfter;
    this.epoch = epoch.slice();
    if (this.begun && !anew) return;
    this.askedAfter = 0;
    this.seen = position;
    this.open.clear();
    if (!this.begun) this.begun = true;
    else this.gap({ count: 0, first: 0, last: 0, reason: 'history lost' });
  }

  /** @internal */
  settledBy(settled: payload.Settled): void {
    if (this.private) this.reopen(settled.failed);
    this.settlements.settled(settled);
  }

  /** Of a private group. What could not be settled comes again. */
  private reopen(failed: readonly number[]): void {
    for (let index = 0; index + 1 < failed.length; index += 2) {
      const last = Math.min(failed[index + 1]!, this.seen, failed[index]! + this.fields.window);
      for (let sequence = failed[index]!; sequence <= last; sequence++) this.open.add(sequence);
    }
  }

  /** @internal */
  gap(gap: GapEvent): void {
    // Lost messages do not come again, so a resume need not go back to them.
    for (const sequence of this.open) if (sequence >= gap.first && sequence <= gap.last) this.open.delete(sequence);
    // One without a count names messages that became dead letters.
    if (gap.count > 0 || gap.first === 0) this.emit('gap', gap);
  }

  /** @internal */
  waits(waiting: WaitingEvent): void {
    if (!this.emit('waiting', waiting)) this.side.log.warn({ code: waiting.code }, waiting.message);
  }

  /** @internal The session is gone: what it held comes again. */
  lost(): void {
    if (this.state === 'ended') return;
    this.forget();
    if (this.state === 'active') this.move('disconnected');
  }

  private forget(): void {
    const share = this.target?.share;
    this.target = undefined;
    this.life++;
    for (const message of this.waiting.take()) share?.consume(message.length);
    this.unsettled.clear();
    this.settlements.lost();
  }

  /** @internal Over, not by this side. */
  ended(error: TrunklineError): void {
    if (this.state === 'ended') return;
    this.forget();
    this.endedBy = error;
    this.failure = error;
    this.move('ended');
    this.acceptance.reject(error);
    this.loop?.end(error);
    if (!this.emit('end', error)) this.report(error);
  }

  private move(state: ConsumptionState): void {
    if (this.state === state) return;
    this.state = state;
    this.emit('state', state);
  }

  /**
   * Ends it. Acknowledgements that were given before are sent first; everything else that it holds goes to the group
   * again at once. Always resolves; no message is handed out after it.
   */
  async close(): Promise<void> {
    if (this.state === 'ended') return;
    this.flush();
    this.side.leave(this);
    this.forget();
    this.endedBy = new TrunklineError('CLOSED', 'the consumption was closed');
    this.move('ended');
    this.acceptance.reject(this.endedBy);
    this.loop?.end(undefined);
  }

  /** @internal Sends the acknowledgements that were given until now. */
  flush(): void {
    if (this.target !== undefined) this.settlements.flush();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
