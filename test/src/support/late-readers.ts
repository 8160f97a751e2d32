import { type SessionContext, Timer } from '@trunkline/proto/internal';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { Client, Message, Subscription } from '@trunkline/subscriber/core';

/** The body of a response, with the virtual time at which it was sent. */
export interface Tick {
  readonly number: number;
  readonly at: number;
}

/** Resolves after `ms` of the client's virtual time. */
export function pause({ connection }: Client, ms: number): Promise<void> {
  return new Promise((resolve) => connection.context.timers.start(new Timer({ onTimer: () => resolve() }), ms));
}

/** Sends numbered responses, and remembers what a reader must end up with. */
export class Ticker {
  sent = 0;
  readonly rows = new Map<string, number>();

  constructor(
    private readonly request: () => Request,
    private readonly clock: SessionContext['clock'],
    private readonly advance: (ms: number) => Promise<void>,
  ) {}

  send(key = '', bytes = 0): void {
    this.rows.set(key, ++this.sent);
    void this.request().respond({ number: this.sent, at: this.clock.now(), padding: 'x'.repeat(bytes) }, { key });
  }

  remove(key: string): void {
    if (this.rows.delete(key)) void this.request().respond('', { key, removed: true });
  }

  /** Calls `step` every 100 ms. */
  async run(ms: number, step: (index: number) => void = () => this.send()): Promise<void> {
    for (let index = 0; index < ms / 100; index++) {
      step(index);
      await this.advance(100);
    }
  }
}

/** What an application learns from a subscription. */
export class Reading {
  readonly numbers: number[] = [];
  readonly rows = new Map<string, number>();
  readonly gaps: string[] = [];
  readonly states: string[] = [];
  skipped = 0;
  /** The age of the oldest response that was read while the status was `live`, in ms. */
  oldestLive = 0;

  constructor(
    private readonly clock: SessionContext['clock'],
    readonly subscription: Subscription,
  ) {
    subscription.on('status', ({ state }) => this.states.push(state));
    subscription.on('gap', ({ count, reason }) => {
      this.gaps.push(reason);
      this.skipped += count;
    });
  }

  note(message: Message): number {
    if (message.removed) {
      this.rows.delete(message.key);
      return 0;
    }
    const { number, at } = message.json() as Tick;
    this.numbers.push(number);
    this.rows.set(message.key, number);
    if (this.states.at(-1) === 'live') this.oldestLive = Math.max(this.oldestLive, this.clock.now() - at);
    return number;
  }

  /** Reads with a listener, which calls `work` after each response. */
  listen(work: (number: number) => unknown = () => {}): this {
    this.subscription.on('message', (message) => work(this.note(message)));
    return this;
  }

  /** Like `listen`, with a loop. */
  loop(work: (number: number) => unknown): this {
    void (async () => {
      for await (const message of this.subscription) await work(this.note(message));
    })();
    return this;
  }
}
