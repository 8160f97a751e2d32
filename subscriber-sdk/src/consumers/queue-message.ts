import { DataMessage, Flag, integer, TrunklineError } from '@trunkline/proto';
import { text } from '../options.js';
import type { Consumption } from './consumption.js';

const MAX_TIME = 2 ** 31 - 1;
/** Longest reason of a rejection, characters. */
export const MAX_REASON = 1000;

export interface NackOptions {
  /** Not delivered again before, ms, 0..2^31-1. Default 0. */
  readonly delayMs?: number;
  /** Goes with the message if it is brought to the dead letter queue; at most 1000 characters. */
  readonly reason?: string;
}

export interface ExtendOptions {
  /** Time from now on, ms, 1..2^31-1. Default: the queue's ackTimeout. */
  readonly timeMs?: number;
}

/** Name of a field that nobody else sees; see `DataMessage`. */
const CONSUMPTION = Symbol('consumption');

/** A message of a queue. The group gets it again unless it is acknowledged. */
export class QueueMessage extends DataMessage {
  /** Acknowledged or rejected already, by the handler or for it. */
  settled = false;

  private readonly [CONSUMPTION]: Consumption;

  constructor(
    consumption: Consumption,
    /** @internal The session that it came in: what is held ends with it. 0: the dispatcher took the message back. */
    public life: number,
    /** @internal Its place among the messages that came in this session, from 1 on. */
    readonly place: number,
    batch: Uint8Array,
    at: number,
  ) {
    super(batch, at);
    this[CONSUMPTION] = consumption;
  }

  /**
   * How often the message was delivered, this time counted. A delivery counts if a handler began with the message. After a
   * kill of the dispatcher the last delivery may be missing.
   */
  get deliveries(): number {
    return this.generation;
  }

  /** Whether somebody may have got the message before. */
  get redelivered(): boolean {
    return (this.flags & Flag.REDELIVERED) !== 0;
  }

  /**
   * Done with. Resolves when that is stored: then the message never comes again. Nobody has to wait for it, here as for
   * the others; a caller who does not is not notified of a failure.
   * @throws TrunklineError NOT_HELD: too late, or the second time: the message may come again, to somebody;
   * DISCONNECTED: the session or the consumption ended before the answer
   */
  ack(): Promise<void> {
    return optional(this.settle(() => this[CONSUMPTION].ack(this)));
  }

  /** Have it delivered again. @throws TrunklineError NOT_HELD, DISCONNECTED, OPTION_INVALID */
  nack(options: NackOptions = {}): Promise<void> {
    return checked(
      () => nackTerms(options),
      (terms) => this.settle(() => this[CONSUMPTION].nack(this, terms)),
    );
  }

  /** Needs more time. @throws TrunklineError NOT_HELD, DISCONNECTED, OPTION_INVALID */
  extend({ timeMs }: ExtendOptions = {}): Promise<void> {
    return checked(
      () => (timeMs === undefined ? 0 : integer('timeMs', timeMs, 1, MAX_TIME)),
      async (time) => {
        if (this.settled) throw notHeld(this.sequence);
        await this[CONSUMPTION].extend(this, time);
      },
    );
  }

  private async settle(how: () => Promise<void>): Promise<void> {
    if (this.settled) throw notHeld(this.sequence);
    this.settled = true;
    await how();
  }
}

function nackTerms({ delayMs = 0, reason = '' }: NackOptions): Required<NackOptions> {
  integer('delayMs', delayMs, 0, MAX_TIME);
  if (text('reason', reason).length <= MAX_REASON) return { delayMs, reason };
  throw new TrunklineError('OPTION_INVALID', `reason has at most ${MAX_REASON} characters`);
}

/** Options that are wrong reject in any case, whether or not the caller waits for the answer. */
function checked<Terms>(check: () => Terms, call: (terms: Terms) => Promise<void>): Promise<void> {
  let terms: Terms;
  try {
    terms = check();
  } catch (error) {
    return Promise.reject(error);
  }
  return optional(call(terms));
}

/** Who does not wait for the answer needs none, as the message comes again then: it must not end the process. */
function optional(answer: Promise<void>): Promise<void> {
  answer.catch(() => {});
  return answer;
}

export function notHeld(sequence: number, message = 'is not held (any more)'): TrunklineError {
  return new TrunklineError('NOT_HELD', `message ${sequence} ${message}`);
}
