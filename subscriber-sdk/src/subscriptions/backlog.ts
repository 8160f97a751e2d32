import {
  BEHIND,
  CAUGHT_UP,
  type Fifo,
  type Session,
  type SessionContext,
  Timer,
  type TimerOwner,
} from '@trunkline/proto/internal';
import { ageOf, Message, release, stamp } from '../message.js';

/** A buffered message, or an event that keeps its order with the messages. */
export type Item = Message | (() => void);

/** A fast reader's clock is read only after this many buffered messages, or when a batch has arrived. */
const MAX_STRIDE = 8;
/** Late responses are collected until they pause for `GATHER_PAUSE` ms, and at most `GATHER_PAUSES` times that long. */
const GATHER_PAUSE = 50;
const GATHER_PAUSES = 20;

/** The subscription whose buffers a `Backlog` shortens. */
export interface BacklogOwner {
  /** Whether the dispatcher has been asked to hold responses back, so that it may have newer ones. */
  readonly isThrottled: boolean;
  /** Whether a buffered message must be delivered even if a later one replaces it. */
  isPinned(message: Message): boolean;
  skipped(count: number): void;
  /** Called when the messages that the application receives begin or cease to be late. */
  lateChanged(): void;
  drain(): void;
}

/**
 * Lets a reader that is 5 seconds late skip to the newest message per key (PROTOCOL.md §49). The messages that remain
 * form a round, which is delivered whole. Otherwise, the keys at the end of a large table would never be reached.
 */
export class Backlog implements TimerOwner {
  /** Whether the application receives late messages that cannot be skipped. */
  isLate = false;
  /** The time at which the arriving responses were current. */
  private since = 0;
  /** The last buffered event other than a gap. It speaks for the messages before it, so later ones do not replace them. */
  barrier: Item | undefined = undefined;
  /** Runs while responses that arrive late are collected, because newer ones are about to follow. */
  gathering: Timer | undefined = undefined;
  private pauses = 0;
  private hasGathered = false;
  private round: WeakSet<Message> | undefined = undefined;
  private session: Session | undefined = undefined;
  private heardAt = 0;
  private checkedAt = 0;
  private stride = 1;
  private untilCheck = 0;

  constructor(
    private readonly owner: BacklogOwner,
    private readonly context: SessionContext,
  ) {}

  /**
   * Called before each run of responses.
   * @param waits Whether earlier messages are queued, whose reader must not be held up.
   */
  arriving(session: Session, since: number, waits: boolean): void {
    this.session = session;
    this.since = since;
    if (session.lastReceived - since <= BEHIND) return;
    this.hasGathered = true;
    if (this.gathering !== undefined || waits) return;
    this.pauses = 0;
    this.gathering = new Timer(this);
    this.context.timers.start(this.gathering, GATHER_PAUSE);
  }

  /** Records the age of an arriving response, and returns whether it must wait because responses are being collected. */
  receive(message: Message): boolean {
    stamp(message, this.since);
    return this.gathering !== undefined;
  }

  onTimer(timer: Timer): void {
    const continues = this.hasGathered && ++this.pauses < GATHER_PAUSES;
    this.hasGathered = false;
    if (continues) this.context.timers.start(timer, GATHER_PAUSE);
    else {
      this.stop();
      this.owner.drain();
    }
  }

  stop(): void {
    if (this.gathering !== undefined) this.context.timers.stop(this.gathering);
    this.gathering = undefined;
    this.untilCheck = 0;
  }

  /** Counts a buffered message that is about to be delivered, and returns whether to call `review`. */
  isDue(): boolean {
    return --this.untilCheck <= 0 || this.session?.lastReceived !== this.heardAt;
  }

  /**
   * Skips if the first message of a buffer is late.
   * @param queue The buffer that follows `buffer`, or `buffer` itself.
   * @param isOnly Whether no other reader of the subscription can be late.
   */
  review(buffer: Fifo<Item>, queue: Fifo<Item> | undefined, isOnly: boolean): void {
    const now = this.context.clock.now();
    this.stride = now - this.checkedAt < 1 ? Math.min(MAX_STRIDE, this.stride * 2) : 1;
    this.untilCheck = this.stride;
    this.checkedAt = now;
    this.heardAt = this.session?.lastReceived ?? 0;
    let next = buffer.peek() as Message;
    if (!this.isLate && ageOf(next, now) <= BEHIND) return;
    const buffers = queue === undefined || queue === buffer ? [buffer] : [buffer, queue];
    let skipped = 0;
    if (ageOf(next, now) > BEHIND && !next.snapshot && !this.round?.has(next)) {
      skipped = this.skip(buffers);
      next = buffers.flatMap((each) => each.values()).find((item) => item instanceof Message)!;
    }
    const age = ageOf(next, now);
    if (age < CAUGHT_UP && isOnly) this.setLate(false);
    // The last message is the newest, however old it is.
    else if (age > BEHIND && (this.owner.isThrottled || hasSeveral(buffers))) this.setLate(true);
    if (skipped > 0) this.owner.skipped(skipped);
  }

  setLate(isLate: boolean): void {
    if (isLate === this.isLate) return;
    this.isLate = isLate;
    this.owner.lateChanged();
  }

  /** Removes the messages that a later one of their key replaces, and returns their number. */
  private skip(buffers: readonly Fifo<Item>[]): number {
    const keys = new Set<string | undefined>();
    const round = new WeakSet<Message>();
    let skipped = 0;
    for (const item of buffers.flatMap((each) => each.values()).reverse()) {
      if (item === this.barrier) keys.clear();
      if (!(item instanceof Message)) continue;
      const key = keyOf(item);
      if (key === undefined || !keys.has(key) || item.snapshot || this.owner.isPinned(item)) round.add(item);
      keys.add(key);
    }
    for (const buffer of buffers) {
      buffer.retain((item) => {
        if (!(item instanceof Message) || round.has(item)) return true;
        skipped++;
        release(item);
        return false;
      });
    }
    this.round = round;
    return skipped;
  }
}

function hasSeveral(buffers: readonly Fifo<Item>[]): boolean {
  let messages = 0;
  for (const buffer of buffers) {
    for (let index = 0; index < buffer.size; index++)
      if (buffer.at(index) instanceof Message && ++messages > 1) return true;
  }
  return false;
}

/** Returns undefined for malformed metadata, which the delivery of the message reports. */
function keyOf(message: Message): string | undefined {
  try {
    return message.key;
  } catch {
    return undefined;
  }
}
