import {
  Fifo,
  isThenable,
  keepUnproxied,
  type Lenient,
  type Log,
  type payload,
  reasonOf,
  type Session,
  type SessionContext,
  sameBytes,
  TrunklineError,
  Waiters,
  type WaitingEvent,
} from '@trunkline/proto/internal';
import { type CallablePromise, callablePromise } from '../callable-promise.js';
import { Events } from '../events.js';
import { type LoopSource, MessageIterator } from '../iterator.js';
import type { ConsumeFields } from '../options.js';
import type { AcceptedEvent, GapEvent, ReadingEvents } from '../subscriptions/subscription.js';
import type { WindowShare } from '../window-share.js';
import { PermanentError } from './permanent-error.js';
import { MAX_REASON, type NackOptions, notHeld, QueueMessage, RUNNING } from './queue-message.js';
import { ResumePosition } from './resume-position.js';
import { type ConsumerProgress, Settlements } from './settlements.js';
import { TimeSlice } from './time-slice.js';
import { SELF, unproxied } from './unproxied.js';

/**
 * Handles one queue message and may return a promise. With `ack: 'auto'`, returning acknowledges the message. Throwing
 * rejects the message, which is then redelivered, unless the error is a `PermanentError`.
 */
export type QueueHandler = (message: QueueMessage) => unknown;

/**
 * State of a consumer: `pending` until the dispatcher first accepts it, `active` while it can receive messages,
 * `disconnected` until it is accepted again after a lost session, and finally `ended`.
 */
export type ConsumerState = 'pending' | 'active' | 'disconnected' | 'ended';

/** Events of a `Consumer`, with the arguments that their listeners receive. */
export interface ConsumerEvents extends ReadingEvents<ConsumerState> {
  /**
   * The consumer ended without the application closing it: the request was refused, the queue was deleted, or the
   * connection closed permanently. The error has all fields of a subscription's `end` event.
   */
  end: readonly [end: TrunklineError];
}

/** The parts of the client that a consumer depends on. */
export interface ConsumerSide {
  readonly context: SessionContext;
  readonly log: Log;
  /** Called when the application closes the consumer. */
  leave(consumer: Consumer): void;
}

/**
 * The session in which a consumer currently receives messages, and the number (line ID) that identifies the consumer in
 * message headers.
 */
interface ConsumerTarget {
  readonly session: Session;
  readonly line: number;
  /** The part of the receive window taken by messages that are buffered for the handler. */
  readonly share: WindowShare;
  /** Whether the queue has a `rate`, so that `concurrency` limits the unsettled messages. */
  readonly isPaced: boolean;
}

const NOTHING = new Uint8Array(0);

/**
 * Reads a queue, alone or as a member of a consumer group. Create a consumer with `client.consume`. Messages are
 * delivered in order to the handler or to a `for await` loop. When the session is lost, unacknowledged messages return
 * to the group for redelivery, and the consumer resumes after the reconnect.
 */
export class Consumer extends Events<ConsumerEvents> implements AsyncIterable<QueueMessage>, AsyncDisposable {
  static {
    keepUnproxied(Consumer, 'Consumer');
  }

  /** Current state of the consumer. */
  state: ConsumerState = 'pending';
  /**
   * The current session and the number that identifies this consumer in message headers. Undefined while the dispatcher
   * has not accepted the consumer.
   * @internal
   */
  target: ConsumerTarget | undefined = undefined;
  /**
   * Publish time of the next messages from the dispatcher, which reports it before the first delivery.
   * @internal
   */
  publishedAt = 0;
  /** @internal */
  readonly [SELF] = this;
  private readonly waiting = new Fifo<QueueMessage>();
  /** The gaps of a recording that follow buffered messages, each with the number of deliveries before it. */
  private readonly gaps = new Fifo<{ readonly gap: GapEvent; readonly place: number }>();
  /** Messages whose processing has started and that are not yet acknowledged or rejected. */
  private readonly unsettled = new Set<QueueMessage>();
  /** Recalled messages whose key waits for the report that their handler has ended. */
  private readonly overrunning = new Set<QueueMessage>();
  private readonly progress: ConsumerProgress = { begun: 0, received: 0 };
  private readonly settlements: Settlements;
  /** Pending `accepted` calls. */
  private readonly acceptance = new Waiters();
  private whenAccepted: Promise<void> | undefined = undefined;
  /**
   * ID of the queue's sequence numbering. It changes if the queue loses its messages and starts numbering again.
   * @internal
   */
  epoch: Uint8Array = NOTHING;
  /** Undefined for a member of a group, and until the dispatcher has accepted the consumer. */
  private resumePosition: ResumePosition | undefined = undefined;
  private wasAccepted = false;
  /** The reason for waiting that has been logged since the last acceptance. */
  private loggedWait = '';
  private hasWarnedOfLimit = false;
  private running = 0;
  /** Whether the dispatcher may still count a handler as occupied by a message that it has taken back. */
  private owesIdleReport = false;
  /** Created only for the messages whose `signal` is read. */
  private readonly controllers = new WeakMap<QueueMessage, AbortController>();
  /**
   * The message that the body of the `for await` loop is processing. Like a handler, the body keeps running when the
   * message times out or its session ends.
   */
  private iterated: QueueMessage | undefined = undefined;
  private readonly slice: TimeSlice;
  private life = 0;
  /** The latest `life` whose ignored outcomes have been logged, and the latest whose silence has been. */
  private readonly lastWarnedLives = { ignored: 0, silence: 0 };
  private loop: MessageIterator<QueueMessage> | undefined = undefined;
  /** Reason why the consumer ended. */
  private endedBy: TrunklineError | undefined = undefined;
  /** The error that a `for await` loop throws. Undefined if the application closed the consumer. */
  private failure: TrunklineError | undefined = undefined;
  private stopping: Promise<void> | undefined = undefined;
  /** Set while `stop` waits for the messages in progress. */
  private onFinished: (() => void) | undefined = undefined;

  /** @internal Use `client.consume` to create a consumer. */
  constructor(
    /** @internal */
    readonly fields: ConsumeFields,
    private readonly handler: QueueHandler | undefined,
    private readonly side: ConsumerSide,
  ) {
    super(side.log);
    this.slice = new TimeSlice(side.context, () => this.resume());
    const { flusher } = side.context;
    const report = (error: TrunklineError) => this.report(error);
    this.settlements = new Settlements(
      flusher,
      fields.code,
      () => this.target,
      this.progress,
      report,
      (session) => this.checkArrival(session),
    );
  }

  /** Service code of the queue. */
  get code(): number {
    return this.fields.code;
  }

  /**
   * Resolves when the dispatcher has accepted the consumer, or immediately if it already has. Both `await
   * consumer.accepted(signal)` and `await consumer.accepted` work.
   * @throws TrunklineError ABORTED, or the error with which the consumer was refused or ended.
   */
  get accepted(): CallablePromise {
    if (this.whenAccepted === undefined) {
      this.whenAccepted = this.untilAccepted();
      // A caller may never await this promise. The `end` event still reports a refusal.
      this.whenAccepted.catch(() => {});
    }
    return callablePromise(this.whenAccepted, (signal) => this.untilAccepted(signal));
  }

  private untilAccepted(signal?: AbortSignal): Promise<void> {
    if (this.wasAccepted) return Promise.resolve();
    if (this.endedBy !== undefined) return Promise.reject(this.endedBy);
    return this.acceptance.wait(signal);
  }

  /** Number of received messages that have not yet been passed to the handler or loop. */
  get buffered(): number {
    return this.waiting.size;
  }

  // ---- Acknowledgements ----

  /** @internal */
  ack(message: QueueMessage): Promise<void> {
    this.finishIteration(message);
    if (message.life === -this.life) return this.settlements.ackLate(message.sequence);
    if (!this.holds(message)) return Promise.reject(this.notHeldError(message));
    this.resumePosition?.acknowledged(message.sequence);
    this.release(message);
    return this.settlements.ack(message.sequence);
  }

  /** @internal */
  async nack(message: QueueMessage, { delayMs, reason = '', permanent }: Lenient<NackOptions>): Promise<void> {
    this.finishIteration(message);
    if (!this.holds(message)) throw this.notHeldError(message);
    this.release(message);
    await this.settlements.nack(message.sequence, delayMs, reason, permanent);
  }

  /** @internal Extends the acknowledgement timeout. A `timeMs` of 0 selects the queue's `ackTimeout`. */
  async extend(message: QueueMessage, timeMs: number): Promise<void> {
    if (!this.holds(message)) throw this.notHeldError(message);
    const extended = this.settlements.extend(message.sequence, timeMs);
    this.sendProgress(message);
    await extended;
  }

  /** @internal */
  signalOf(message: QueueMessage): AbortSignal {
    const controller = this.controllers.get(message) ?? new AbortController();
    this.controllers.set(message, controller);
    if (message.life < 0 || (!message.settled && !this.holds(message))) this.abort(message);
    return controller.signal;
  }

  private abort(message: QueueMessage): void {
    this.controllers.get(message)?.abort(this.notHeldError(message));
  }

  /** Tells the dispatcher about free handlers after a timeout, because it sends nothing while it counts all as occupied. */
  private reportIdle(): void {
    if (!this.owesIdleReport || this.waiting.size > 0) return;
    const { concurrency } = this.fields;
    const idle = this.handler === undefined ? (this.loop?.pending ?? 0) : concurrency - this.running;
    if (idle === 0) return;
    this.owesIdleReport = idle + this.unsettled.size < concurrency;
    this.settlements.reportIdle(idle);
  }

  private holds(message: QueueMessage): boolean {
    return this.target !== undefined && message.life === this.life;
  }

  private notHeldError({ sequence, life }: QueueMessage): TrunklineError {
    const reason = life < 0 ? 'exceeded the acknowledgement timeout' : 'was delivered in a session that has ended';
    return notHeld(sequence, `${reason} and will be redelivered`);
  }

  /**
   * Records that the handler has started processing a message. The next flush reports this progress to the dispatcher.
   */
  private begin(message: QueueMessage): void {
    if (message.settled || !this.holds(message)) return;
    this.unsettled.add(message);
    this.settlements.report();
  }

  /**
   * Writes the pending settlements and the progress before application code continues with a message. That code may block
   * or end the process, and the dispatcher would then blame the previous message. A burst shares one write, so its
   * messages can be blamed wrongly, but only on their first delivery.
   */
  private sendProgress(message: QueueMessage): void {
    if (this.slice.isBurst && !message.redelivered) return;
    this.flush();
    this.target?.session.flushNow();
  }

  private release(message: QueueMessage): void {
    this.unsettled.delete(message);
    this.checkFinished();
  }

  private finishIteration(message: QueueMessage): void {
    if (this.iterated !== message) return;
    this.iterated = undefined;
    this.checkFinished();
  }

  private checkFinished(): void {
    if (this.onFinished === undefined || this.iterated !== undefined) return;
    if (this.running + this.unsettled.size === 0) this.onFinished();
  }

  private settleFor(message: QueueMessage, failure: TrunklineError | undefined): void {
    if (message.settled) return;
    message.settled = true;
    if (!this.holds(message)) {
      if (message.life < 0) this.warnOfTimeout(message);
      else this.warnOfLostSession(message);
      return;
    }
    if (this.unsettled.size > 0) this.release(message);
    if (failure === undefined) {
      this.resumePosition?.acknowledged(message.sequence);
      this.settlements.ackSilently(message.sequence);
    } else {
      const isPermanent = failure.cause instanceof PermanentError;
      this.settlements.nackSilently(message.sequence, failure.message.slice(0, MAX_REASON), isPermanent);
    }
  }

  /** After a job has blocked the event loop, its outcome may go to a session that the dispatcher has ended. */
  private checkArrival({ lastReceived, liveness }: Session): void {
    const silence = Math.round(this.side.context.clock.now() - lastReceived);
    if (silence <= liveness.allowed) return;
    const { life } = this;
    void this.settlements.confirmed().then(() => {
      if (this.life !== life) this.warnOfSilence(life, silence);
    });
  }

  private warnOfLostSession({ life, sequence }: QueueMessage): void {
    if (this.state === 'ended' || life <= this.lastWarnedLives.ignored) return;
    this.lastWarnedLives.ignored = life;
    const text = `the outcome of message ${sequence} is ignored: its session has ended. The same applies to the other jobs of that session. See the dispatcher's log for the cause`;
    this.side.log.warn({ code: this.code }, text);
  }

  private warnOfSilence(life: number, silence: number): void {
    if (this.state === 'ended' || life <= this.lastWarnedLives.silence) return;
    this.lastWarnedLives.silence = life;
    const what = `an outcome that followed ${silence} ms of silence may be lost`;
    const remedy =
      "If a job blocks the event loop, move it to a thread or raise the dispatcher's session.patience, which applies regardless of ackTimeout";
    this.side.log.warn({ code: this.code }, `${what}: its session has ended. ${remedy}`);
  }

  private warnOfTimeout({ sequence }: QueueMessage): void {
    const cause = "it exceeded the queue's ackTimeout, or an operator redelivered it";
    const text = `the outcome of message ${sequence} is ignored: ${cause}. For long jobs, raise ackTimeout or call message.extend()`;
    this.side.log.warn({ code: this.code, sequence }, text);
  }

  /** Called when the application waits for a message. This is no error, because other code may settle the messages. */
  private warnIfFull(): void {
    const { auto, window, concurrency } = this.fields;
    if (auto || this.hasWarnedOfLimit || this.stopping !== undefined) return;
    const isPaced = this.target?.isPaced === true && concurrency <= window;
    if (this.unsettled.size < (isPaced ? concurrency : window)) return;
    this.hasWarnedOfLimit = true;
    const [first] = this.unsettled;
    const limit = isPaced
      ? `concurrency (${concurrency}), which is the limit on a queue with a rate`
      : `window (${window})`;
    const remedy = 'Call ack() or nack() on every message, also on one that you skip, or raise the limit';
    const text = `no message arrives until one is settled or times out: unsettled messages fill the consumer's ${limit}. ${remedy}`;
    this.side.log.warn({ code: this.code, sequence: first!.sequence }, text);
  }

  // ---- Handler ----

  /** Passes buffered messages to the handler or the `for await` loop. */
  private drain(): void {
    const { handler } = this;
    if (handler === undefined) {
      if ((this.loop?.pending ?? 0) > 0) this.reachGaps();
      this.loop?.give();
      return;
    }
    const share = this.target?.share;
    let bytes = 0;
    while (this.running < this.fields.concurrency && this.admit()) {
      const message = this.waiting.shift()!;
      bytes += message.length;
      this.call(handler, message);
    }
    if (bytes > 0) share?.consume(bytes);
    this.reportIdle();
    if (this.running === 0) this.warnIfFull();
  }

  /** Called when the application can take a message. Returns whether it gets one now. */
  private admit(): boolean {
    if (this.gaps.size > 0) this.reachGaps();
    return this.waiting.size > 0 && this.slice.admit();
  }

  /** Emits the gaps that no buffered message precedes. */
  private reachGaps(): void {
    while (this.gaps.size > 0 && this.gaps.peek()!.place < (this.waiting.peek()?.place ?? Number.POSITIVE_INFINITY))
      this.emit('gap', this.gaps.shift()!.gap);
  }

  /** @internal Continues after the consumer has yielded to the event loop. */
  resume(): boolean {
    this.drain();
    return false;
  }

  private call(handler: QueueHandler, message: QueueMessage): void {
    const auto = this.fields.auto;
    this.progress.begun = message.place;
    this.sendProgress(message);
    let pending: Promise<unknown> | undefined;
    try {
      const result = handler(message);
      if (isThenable(result)) pending = Promise.resolve(result);
    } catch (error) {
      this.handlerFailed(message, error);
      return;
    }
    if (pending === undefined) {
      if (auto) this.settleFor(message, undefined);
      else this.begin(message);
      return;
    }
    this.begin(message);
    this.running++;
    message[RUNNING] = true;
    pending.then(
      () => {
        if (auto) this.settleFor(message, undefined);
        this.handlerEnded(message);
      },
      (error: unknown) => {
        this.handlerFailed(message, error);
        this.handlerEnded(message);
      },
    );
  }

  private handlerEnded(message: QueueMessage): void {
    this.running--;
    this.reportEnd(message);
    this.checkFinished();
    this.drain();
  }

  private reportEnd(message: QueueMessage): void {
    message[RUNNING] = false;
    if (this.overrunning.size > 0 && this.overrunning.delete(message)) this.settlements.reportEnd(message.sequence);
  }

  private handlerFailed(message: QueueMessage, error: unknown): void {
    this.failed(error, 'message');
    this.settleFor(message, TrunklineError.ofCall('HANDLER_FAILED', reasonOf(error), { cause: error }));
  }

  // ---- Iteration ----

  /**
   * Iterates over the messages with `for await`. With `ack: 'auto'`, the next iteration acknowledges the current
   * message, and leaving the loop rejects it. Leaving the loop also closes the consumer.
   * @throws TrunklineError STATE_INVALID if the consumer already has a handler or another loop.
   */
  [Symbol.asyncIterator](): MessageIterator<QueueMessage> {
    return unproxied(this).iterate();
  }

  private iterate(): MessageIterator<QueueMessage> {
    if (this.handler !== undefined || this.loop !== undefined) {
      throw TrunklineError.ofCall('STATE_INVALID', 'the consumer already has a handler or a for-await loop');
    }
    this.loop = new MessageIterator<QueueMessage>(this.source, this.waiting);
    if (this.state === 'ended' || this.stopping !== undefined) this.loop.end(this.failure);
    return this.loop;
  }

  /** Connects the `for await` iterator to this consumer. */
  private readonly source: LoopSource<QueueMessage> = {
    acknowledges: true,
    admit: () => this.admit(),
    caughtUp: () => {
      this.reachGaps();
      this.reportIdle();
      this.warnIfFull();
    },
    take: (message) => {
      this.target?.share.consume(message.length);
      try {
        this.progress.begun = message.place;
        this.sendProgress(message);
        // Reading `meta` decodes the metadata and throws if it is malformed.
        const readable = message.meta !== undefined;
        this.begin(message);
        if (readable) this.iterated = message;
        message[RUNNING] = readable;
        return readable;
      } catch (error) {
        this.handlerFailed(message, error);
        return false;
      }
    },
    done: (message, left) => {
      if (this.fields.auto)
        this.settleFor(message, left ? TrunklineError.ofCall('ABORTED', 'the for-await loop exited') : undefined);
      this.reportEnd(message);
      this.finishIteration(message);
    },
    leave: () => {
      const closed = this.close();
      // An exception that has left the loop may end the process before the next turn of the event loop.
      this.side.context.flusher.flush();
      return closed;
    },
  };

  // ---- Messages from the dispatcher ----

  /**
   * Returns the sequence number after which a consumer without a group should resume when it reconnects.
   * @internal
   */
  resumeAfter(): number | undefined {
    return this.resumePosition?.request();
  }

  /** @internal */
  receive(batch: Uint8Array, at: number): void {
    const message = new QueueMessage(this, this.life, ++this.progress.received, batch, at);
    if (this.unsettled.size > 0 && message.redelivered) this.replace(message.sequence);
    if (this.resumePosition?.receive(message) === false) {
      this.target?.share.consume(message.length);
      message.settled = true;
      this.settlements.ackSilently(message.sequence);
      return;
    }
    this.waiting.push(message);
  }

  /** Takes back an in-flight message that has been redelivered, so that its outcome does not settle the new delivery. */
  private replace(sequence: number): void {
    for (const message of this.unsettled) if (message.sequence === sequence) this.takeBack(message);
  }

  private takeBack(message: QueueMessage): void {
    message.life = -this.life;
    this.release(message);
    this.abort(message);
  }

  /**
   * Handles RECALL by dropping the listed messages. After an acknowledgement timeout, the dispatcher takes back this
   * consumer's buffered messages to deliver them to other consumers. It asks for them if another consumer is idle, and
   * for a purge, a removal, a pause or its own shutdown.
   * @internal
   */
  recalled({ ranges, handBack, awaitsEnd }: payload.Recall): void {
    if (handBack && this.waiting.size > 0) this.handBack(false);
    if (this.resumePosition !== undefined && ranges.length > 0) {
      const held = new Set([...this.waiting.values(), ...this.unsettled].map(({ sequence }) => sequence));
      this.resumePosition.reopen(ranges, this.fields.window, held);
    }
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
    const taken = [...this.unsettled].filter(isRecalled);
    const running = awaitsEnd ? taken.filter((message) => message[RUNNING]) : [];
    for (const message of running) this.overrunning.add(message);
    // A listener of an earlier signal may have settled the message or closed the consumer.
    for (const message of taken) if (this.unsettled.has(message)) this.takeBack(message);
    if (awaitsEnd) this.reportEnds(ranges, new Set(running.map(({ sequence }) => sequence)));
    this.owesIdleReport ||= ranges.length > 0;
    this.reportIdle();
  }

  /** Frees the keys of the recalled messages on which no handler is working. */
  private reportEnds(ranges: readonly number[], running: ReadonlySet<number>): void {
    for (let index = 0; index + 1 < ranges.length; index += 2) {
      const last = Math.min(ranges[index + 1]!, ranges[index]! + this.fields.window);
      for (let sequence = ranges[index]!; sequence <= last; sequence++) {
        if (!running.has(sequence)) this.settlements.reportEnd(sequence);
      }
    }
  }

  /** Returns the buffered messages to the group. */
  private handBack(stop: boolean): void {
    const { share } = this.target!;
    const messages = this.waiting.take();
    for (const { length } of messages) share.consume(length);
    this.settlements.handBack(
      messages.map(({ sequence }) => sequence),
      stop,
    );
  }

  /**
   * Passes newly buffered messages to the handler or the `for await` loop.
   * @internal
   */
  received(): void {
    if (this.stopping !== undefined) this.handBack(true);
    else this.drain();
  }

  /** @internal */
  acceptedIn(target: ConsumerTarget, accepted: AcceptedEvent): void {
    this.life++;
    this.target = target;
    Object.assign(this.progress, { begun: 0, received: 0 });
    if (this.fields.group === '') this.resumeIn(accepted);
    this.wasAccepted = true;
    this.loggedWait = '';
    this.acceptance.resolve();
    if (this.hasListener('accepted')) this.emit('accepted', { ...accepted, epoch: accepted.epoch.slice() });
    this.move('active');
  }

  /** Continues from the position of a consumer without a group, unless the queue has restarted its sequence numbering. */
  private resumeIn({ epoch, sequence }: AcceptedEvent): void {
    const before = this.resumePosition;
    const isSameEpoch = epoch.length > 0 && sameBytes(this.epoch, epoch);
    const isKept = before !== undefined && isSameEpoch && sequence >= before.requested;
    this.epoch = epoch.slice();
    this.resumePosition = isKept ? before : new ResumePosition(sequence);
    this.resumePosition.beginSession();
    if (before !== undefined && !isKept) this.gap({ count: 0, first: 0, last: 0, reason: 'history lost' });
  }

  /** @internal */
  settledBy(settled: payload.Settled): void {
    this.settlements.settled(settled);
  }

  /** @internal */
  gap(gap: GapEvent): void {
    if (gap.reason === 'recording') {
      this.gaps.push({ gap, place: this.progress.received });
      this.drain();
      return;
    }
    const loss = this.resumePosition === undefined ? gap : this.resumePosition.applyGap(gap);
    // A gap with a sequence range but a count of 0 lists dead-lettered or scheduled messages, which are not lost.
    if (loss !== undefined && (loss.count > 0 || loss.first === 0)) this.emit('gap', loss);
  }

  /** @internal */
  waits(waiting: WaitingEvent): void {
    if (this.emit('waiting', waiting) || waiting.message === this.loggedWait) return;
    this.loggedWait = waiting.message;
    this.side.log.warn({ code: waiting.code }, waiting.message);
  }

  /** @internal Called when the session is lost. The dispatcher redelivers the unacknowledged messages. */
  lost(): void {
    if (this.state === 'ended') return;
    if (this.stopping !== undefined) {
      this.end();
      return;
    }
    this.resetSession();
    if (this.state === 'active') this.move('disconnected');
  }

  private resetSession(): void {
    const share = this.target?.share;
    this.target = undefined;
    this.life++;
    for (const message of this.waiting.take()) share?.consume(message.length);
    // The dispatcher repeats these gaps in the next session.
    this.gaps.take();
    this.slice.stop();
    // A listener may close the consumer, so it must not run in the middle of this change of state.
    for (const message of this.unsettled) void Promise.resolve().then(() => this.abort(message));
    this.unsettled.clear();
    this.overrunning.clear();
    this.owesIdleReport = false;
    this.settlements.lost();
    this.checkFinished();
  }

  /** @internal Ends the consumer because of a refusal or failure. */
  ended(error: TrunklineError): void {
    if (this.state === 'ended') return;
    this.resetSession();
    this.endedBy = error;
    this.failure = error;
    this.move('ended');
    this.acceptance.reject(error);
    this.loop?.end(error);
    if (!this.emit('end', error)) this.report(error);
  }

  private move(state: ConsumerState): void {
    if (this.state === state) return;
    this.state = state;
    this.emit('state', state);
  }

  /**
   * Stops the consumer gracefully. No further message is delivered, the messages that no handler has started return to
   * the group, and the others can still be settled. Resolves when the running handlers have returned and the dispatcher
   * has received the outcome of their messages. The consumer is then closed. Never rejects.
   *
   * Do not await the result in the consumer's own handler or loop, which would wait for itself.
   */
  stop(): Promise<void> {
    return unproxied(this).beginStop();
  }

  private beginStop(): Promise<void> {
    this.stopping ??= Promise.resolve().then(() => this.closeWhenFinished());
    if (this.target === undefined) void this.close();
    else {
      this.target.share.stop();
      this.handBack(true);
      this.loop?.end(undefined);
    }
    return this.stopping;
  }

  private async closeWhenFinished(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.onFinished = resolve;
      this.checkFinished();
    });
    await this.settlements.confirmed();
    await this.close();
  }

  /**
   * Closes the consumer. Pending acknowledgements are sent first, and all other messages that the consumer holds return
   * to the group immediately. No message is delivered after this call. Never rejects.
   */
  async close(): Promise<void> {
    if (this.state === 'ended') return;
    this.flush();
    unproxied(this).end();
  }

  private end(): void {
    this.side.leave(this);
    this.resetSession();
    this.endedBy = TrunklineError.ofCall('CLOSED', 'the consumer was closed');
    this.move('ended');
    this.acceptance.reject(this.endedBy);
    this.loop?.end(undefined);
  }

  /** @internal Sends the pending acknowledgements. */
  flush(): void {
    if (this.target !== undefined) this.settlements.flush();
  }

  /** Closes the consumer at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
