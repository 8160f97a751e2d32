import { DataMessage, Flag, integer, type Lenient, MAX_DELAY, TrunklineError } from '@trunkline/proto/internal';
import { flag, text } from '../options.js';
import type { Consumer } from './consumer.js';
import { SELF, unproxied } from './unproxied.js';

/** Maximum length of the reason given to `nack`, in characters. */
export const MAX_REASON = 1000;

/** Options of `message.nack()`. */
export interface NackOptions {
  /**
   * Minimum delay before redelivery, in milliseconds (0..2^31-1, rounded up). 0 redelivers the message immediately. Default: the
   * delay of the queue's `retry` policy.
   */
  readonly delayMs?: number;
  /** Reason that is attached to the message if it is dead-lettered. Truncated to 1000 characters. */
  readonly reason?: string;
  /** Dead-letters the message at once. Default: false. */
  readonly permanent?: boolean;
}

/** Options of `message.extend()`. */
export interface ExtendOptions {
  /** New acknowledgement timeout from now, in milliseconds (1..2^31-1, rounded up). Default: the queue's `ackTimeout`. */
  readonly timeMs?: number;
}

/** Symbol key for a message's reference to its consumer. A symbol hides the reference from copies, JSON and logs. */
const CONSUMER = Symbol('consumer');
/** @internal */
export const RUNNING = Symbol('running');

/** A message delivered from a queue. Unless acknowledged, the message is redelivered to the consumer group. */
export class QueueMessage extends DataMessage {
  /** Whether the message has been acknowledged or rejected, explicitly or automatically. */
  settled = false;

  /** @internal Whether an asynchronous handler or the body of a loop is working on the message. */
  [RUNNING] = false;

  /** Time at which the queue stored the message, in milliseconds since the Unix epoch by the dispatcher's clock. */
  readonly publishedAt: number;

  private readonly [CONSUMER]: Consumer;
  /** @internal */
  readonly [SELF] = this;

  /** @internal */
  constructor(
    consumer: Consumer,
    /** @internal Identifies the session that delivered the message. Negated if the dispatcher has recalled the message. */
    public life: number,
    /** @internal 1-based index of the message among those delivered to the consumer in this session. */
    readonly place: number,
    batch: Uint8Array,
    at: number,
  ) {
    super(batch, at);
    this[CONSUMER] = consumer;
    this.publishedAt = consumer.publishedAt;
  }

  /**
   * The ID that the publisher gave the message, if any.
   * @throws TrunklineError META_INVALID
   */
  get id(): string | undefined {
    return this.meta.id;
  }

  /**
   * Number of times the message has been delivered, including this delivery. A delivery counts once a handler has
   * started processing the message. After a dispatcher crash, the last delivery may be missing from the count.
   */
  get deliveries(): number {
    return this.generation;
  }

  /** Whether the message may have been delivered before, to this or another consumer. */
  get redelivered(): boolean {
    return (this.flags & Flag.REDELIVERED) !== 0;
  }

  /**
   * Is aborted with NOT_HELD if the message returns to the queue before it is settled: at its acknowledgement timeout,
   * when an operator redelivers it, or when the session or the consumer ends. Pass it to the calls of a job.
   */
  get signal(): AbortSignal {
    return this[CONSUMER].signalOf(unproxied(this));
  }

  /** Replaces the signal for the code that gets this message, as with one that adds a deadline. */
  set signal(value: AbortSignal) {
    Object.defineProperty(this, 'signal', { value, writable: true, enumerable: true });
  }

  /**
   * Acknowledges the message. Resolves when the acknowledgement is stored, after which the message is never
   * redelivered. Awaiting `ack`, `nack` or `extend` is optional, but otherwise a failure goes unnoticed.
   * It also counts after the acknowledgement timeout, although another attempt may have started by then.
   * @throws TrunklineError NOT_HELD if the message is already settled or its session has ended, DISCONNECTED if the
   * session or the consumer ended before the reply. In both cases the message may be redelivered.
   */
  ack(): Promise<void> {
    return ignoreUnhandled(this.settle(() => unproxied(this)[CONSUMER].ack(unproxied(this))));
  }

  /**
   * Rejects the message, so that it is redelivered to the consumer group, or with `permanent` dead-lettered.
   * @throws TrunklineError NOT_HELD, DISCONNECTED or OPTION_INVALID.
   */
  nack(options: Lenient<NackOptions> = {}): Promise<void> {
    return checked(
      () => nackTerms(options),
      (terms) => this.settle(() => unproxied(this)[CONSUMER].nack(unproxied(this), terms)),
    );
  }

  /**
   * Restarts the acknowledgement timeout, to give the handler more time for this message.
   * @throws TrunklineError NOT_HELD, DISCONNECTED or OPTION_INVALID.
   */
  extend({ timeMs }: Lenient<ExtendOptions> = {}): Promise<void> {
    return checked(
      () => (timeMs === undefined ? 0 : duration('timeMs', timeMs, 1)),
      async (time) => {
        if (this.settled) throw notHeld(this.sequence);
        await this[CONSUMER].extend(this, time);
      },
    );
  }

  private async settle(how: () => Promise<void>): Promise<void> {
    if (this.settled) throw notHeld(this.sequence);
    this.settled = true;
    await how();
  }
}

function nackTerms({ delayMs, reason = '', permanent }: Lenient<NackOptions>): NackOptions {
  const delay = delayMs === undefined ? undefined : { delayMs: duration('delayMs', delayMs, 0) };
  return {
    ...delay,
    reason: typeof reason === 'string' ? reason.slice(0, MAX_REASON) : text('reason', reason),
    permanent: flag('permanent', permanent),
  };
}

function duration(name: string, ms: number, min: number): number {
  return integer(name, Number.isFinite(ms) && ms > 0 ? Math.ceil(ms) : ms, min, MAX_DELAY);
}

/**
 * Validates the options and then makes the call. If the caller ignores the returned promise, a failed call stays
 * silent, but invalid options still cause an unhandled rejection.
 */
function checked<Terms>(check: () => Terms, call: (terms: Terms) => Promise<void>): Promise<void> {
  let terms: Terms;
  try {
    terms = check();
  } catch (error) {
    return Promise.reject(error);
  }
  return ignoreUnhandled(call(terms));
}

/**
 * Suppresses the unhandled rejection of a promise that the caller may ignore. A failed acknowledgement only causes a
 * redelivery and must not crash the process.
 */
function ignoreUnhandled(answer: Promise<void>): Promise<void> {
  answer.catch(() => {});
  return answer;
}

export function notHeld(sequence: number, message = 'is not held by this consumer'): TrunklineError {
  return TrunklineError.ofCall('NOT_HELD', `message ${sequence} ${message}`);
}
