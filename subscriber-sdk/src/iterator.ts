import { Fifo, keepUnproxied, type TrunklineError } from '@trunkline/proto/internal';
import type { Message } from './message.js';

interface NextWaiter<Item> {
  resolve(result: IteratorResult<Item, undefined>): void;
  reject(error: TrunklineError): void;
}

/** The subscription or consumer that feeds a `MessageIterator`. */
export interface LoopSource<Item> {
  /**
   * Whether a message is acknowledged once the `for await` loop has finished with it. If true, only a later `next()`
   * call marks the message as finished. If false, yielding the following message does so too, which returns the
   * flow-control credit sooner.
   */
  readonly acknowledges: boolean;
  /** Returns false to hold the next message back. The source then calls `give` later. */
  admit?(): boolean;
  /**
   * Called before a message is yielded to the loop. Returns false to skip a malformed message. The method must report
   * the error without throwing, because an exception would end the loop.
   */
  take(message: Item): boolean;
  /** Called when the loop has finished a message. `left` is true if the loop exited while processing the message. */
  done(message: Item, left: boolean): void;
  /** Called before the loop takes a message that has been waiting. The source may remove messages. */
  review?(messages: Fifo<Item>): void;
  /** Called when the loop has finished all its messages and waits for the next one. */
  caughtUp?(): void;
  /** Called when a `for await` loop exits. */
  leave(loop: MessageIterator<Item>): Promise<void>;
}

const done: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined });

/** Async iterator behind a `for await` loop over a subscription or consumer. */
export class MessageIterator<Item = Message> implements AsyncIterableIterator<Item, undefined> {
  static {
    keepUnproxied(MessageIterator, 'MessageIterator');
  }

  private readonly waiters = new Fifo<NextWaiter<Item>>();
  /** Messages yielded but not yet finished. There are several only after concurrent `next()` calls. */
  private readonly given = new Fifo<Item>();
  private ended = false;
  private error: TrunklineError | undefined = undefined;

  /** @internal */
  constructor(
    private readonly source: LoopSource<Item>,
    /** Buffered messages that have not been yielded yet. */
    private readonly messages = new Fifo<Item>(),
  ) {}

  /** @internal */
  get over(): boolean {
    return this.ended;
  }

  /** @internal Whether the loop is still processing a message, or has messages that it has not asked for yet. */
  get isBehind(): boolean {
    return this.waiters.size === 0 && (this.given.size > 0 || this.messages.size > 0);
  }

  /** @internal Number of `next()` calls that wait for a message. */
  get pending(): number {
    return this.waiters.size;
  }

  /** @internal */
  push(message: Item): void {
    this.messages.push(message);
    this.give();
  }

  /** @internal Resolves pending `next()` calls with buffered messages. */
  give(): void {
    while (this.waiters.size > 0 && this.messages.size > 0 && this.source.admit?.() !== false) {
      const message = this.messages.shift()!;
      if (!this.source.take(message)) continue;
      if (!this.source.acknowledges) this.settle(false);
      this.given.push(message);
      this.waiters.shift()!.resolve({ done: false, value: message });
    }
  }

  next(): Promise<IteratorResult<Item, undefined>> {
    this.settle(false);
    if (this.messages.size > 0) this.source.review?.(this.messages);
    return new Promise((resolve, reject) => {
      this.waiters.push({ resolve, reject });
      this.give();
      if (this.ended) this.finish();
      else if (this.waiters.size > 0) this.source.caughtUp?.();
    });
  }

  private settle(left: boolean): void {
    for (let message = this.given.shift(); message !== undefined; message = this.given.shift()) {
      this.source.done(message, left);
    }
  }

  /** @internal Ends the iteration after the buffered messages. If `error` is given, the loop throws it. */
  end(error: TrunklineError | undefined): void {
    if (this.ended) return;
    this.ended = true;
    this.error = error;
    this.finish();
  }

  private finish(): void {
    for (let waiter = this.waiters.shift(); waiter !== undefined; waiter = this.waiters.shift()) {
      const { error } = this;
      this.error = undefined;
      if (error === undefined) waiter.resolve(done);
      else waiter.reject(error);
    }
  }

  /**
   * Releases the messages that the loop has already received, then removes and returns the messages that are still
   * buffered.
   * @internal
   */
  drop(): Item[] {
    this.settle(true);
    return this.messages.take();
  }

  async return(): Promise<IteratorResult<Item, undefined>> {
    this.settle(true);
    this.error = undefined;
    this.end(undefined);
    await this.source.leave(this);
    return done;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
