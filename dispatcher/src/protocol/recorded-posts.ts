import { Fifo, Timer, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { PublishRefusal } from '../queues/index.js';
import type { RecordedPost } from '../streams/recorder.js';
import type { PushOutcome, Receipt } from './pushes.js';

interface PendingEvent {
  state: 'storing' | 'stored' | 'refused';
  /** Called in the event's turn. A refusal replaces it, which releases the event although earlier ones still wait. */
  finish: ((error: TrunklineError | undefined) => void) | undefined;
}

const failure = ({ code, message, retryable }: PublishRefusal): TrunklineError =>
  new TrunklineError(code, `the event was not delivered, because its recording failed: ${message}`, { retryable });

/** The home of the queue may have stored an event without confirming it. */
const isUncertain = ({ code }: PublishRefusal): boolean => code === 'TIMEOUT' || code === 'DISCONNECTED';

const unconfirmed = ({ code, message }: Pick<PublishRefusal, 'code' | 'message'>): TrunklineError =>
  new TrunklineError(code, `${message}; the event may have been recorded`, { retryable: true });

/** The events of one service that wait for their commit. They are delivered in the order of their arrival. */
export class RecordedPosts {
  private readonly pending = new Fifo<PendingEvent>();

  /**
   * @param finish Called in order if the event is stored, and otherwise at once with an error.
   * @param skip Called in order after such an error, if the event may have been stored nevertheless.
   */
  add(deadline: number, finish: (error: TrunklineError | undefined) => void, skip: () => void): RecordedPost {
    const event: PendingEvent = { state: 'storing', finish };
    this.pending.push(event);
    const settle = (refusal?: PublishRefusal, mayBeStored = false) => {
      if (event.state !== 'storing') return;
      event.state = refusal === undefined ? 'stored' : 'refused';
      if (refusal !== undefined) {
        event.finish!(isUncertain(refusal) ? unconfirmed(refusal) : failure(refusal));
        event.finish = mayBeStored ? skip : undefined;
      }
      while ((this.pending.peek()?.state ?? 'storing') !== 'storing') this.pending.shift()!.finish?.(undefined);
    };
    return { deadline, settle };
  }
}

/** Collects the outcomes of consecutive events until all are known, or until the deadline. */
export class AwaitedOutcomes {
  readonly all: Promise<PushOutcome[]>;
  private readonly outcomes: (PushOutcome | undefined)[];
  private resolve!: (outcomes: PushOutcome[]) => void;
  private readonly timer = new Timer({ onTimer: () => this.end() });

  constructor(
    private readonly core: Core,
    private open: number,
    deadline: number,
  ) {
    this.outcomes = Array.from({ length: open });
    this.all = new Promise((resolve) => {
      this.resolve = resolve;
    });
    core.context.timers.start(this.timer, Math.max(0, deadline - core.now()));
  }

  set(index: number, outcome: Receipt | TrunklineError | 'unowned'): void {
    this.outcomes[index] = outcome;
    if (--this.open === 0) this.end();
  }

  private end(): void {
    this.core.context.timers.stop(this.timer);
    const late = {
      code: 'TIMEOUT',
      message: 'the recording queue has not confirmed the event within the timeout',
    } as const;
    this.resolve(this.outcomes.map((outcome) => outcome ?? unconfirmed(late)));
  }
}
