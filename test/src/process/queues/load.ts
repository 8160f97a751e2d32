import { setTimeout as pause } from 'node:timers/promises';
import type { Provider } from '@trunkline/publisher';
import { type Client, type Consumption, type QueueMessage, TrunklineError } from '@trunkline/subscriber';
import type { ProcessSystem } from '../../support/process-system.js';
import { until } from '../../support/wait.js';
import type { QueueBook } from './book.js';

/** Publishers wait for consumers that are so many messages behind: the queue has a bound. */
const MOST_BEHIND = 20_000;

interface Load {
  readonly name: string;
  readonly code: number;
  readonly atOnce?: number;
  /** Bytes of each body. */
  readonly size?: number;
  readonly key?: string;
  /** Pause behind each message, ms. */
  readonly every?: number;
}

/** Publishes without end, so many at a time, until it is stopped. */
export class Publisher {
  private running = true;
  private next = 1;
  private inFlight = 0;

  private constructor(
    private readonly provider: Provider,
    private readonly book: QueueBook,
    private readonly load: Load,
  ) {}

  static async start(world: Pick<ProcessSystem, 'publisher'>, book: QueueBook, load: Load): Promise<Publisher> {
    const publisher = new Publisher(await world.publisher(), book, load);
    for (let index = 0; index < (load.atOnce ?? 200); index++) publisher.one();
    return publisher;
  }

  private one(): void {
    const { book } = this;
    const { name, code, size = 0, key = '', every = 0 } = this.load;
    const body = `${name}.${this.next++}`;
    this.inFlight++;
    const again = () => {
      this.inFlight--;
      if (!this.running) return;
      const next = () => this.running && this.one();
      const wait = book.backlog < MOST_BEHIND ? every : Math.max(every, 200);
      // a turn between them, so that others have theirs
      if (wait === 0) setImmediate(next);
      else setTimeout(next, wait);
    };
    this.provider.publish(code, size === 0 ? body : `${body} ${'x'.repeat(size)}`, { key }).then(
      (sequence) => {
        book.confirm(body, sequence);
        again();
      },
      (error: unknown) => {
        const code = error instanceof TrunklineError ? error.code : undefined;
        // closed with its world, because the test has failed
        if (code === 'CLOSED') this.running = false;
        else if (code === 'DISCONNECTED' || code === 'TIMEOUT') book.unknown.add(body);
        else book.refusals.push(error);
        again();
      },
    );
  }

  /** Waits until it knows of everything that it published. */
  async finish(): Promise<void> {
    this.running = false;
    await until(() => this.inFlight === 0, `publisher ${this.load.name} has all its answers`, 30_000);
    await this.provider.close();
  }
}

/** A member that acknowledges what it gets, a while later or at once. */
export function consumer(
  client: Client,
  book: QueueBook,
  { code, group, window }: { code: number; group: string; window: number },
): Consumption {
  return client.consume(code, { group, window, ack: 'manual' }, (message: QueueMessage) => {
    book.deliver(group, message, message.text().split(' ')[0]!);
    const { sequence } = message;
    const ack = () =>
      message.ack().then(
        () => book.ack(group, sequence),
        () => book.unanswered++,
      );
    if (sequence % 3 === 0) setTimeout(ack, sequence % 20);
    else void ack();
  });
}

/** Stores so many messages that are due in that many ms, spread evenly between the two. */
export async function publishDelayed(
  world: Pick<ProcessSystem, 'publisher'>,
  book: QueueBook,
  { code, count, due: [first, last] }: { code: number; count: number; due: readonly [first: number, last: number] },
): Promise<void> {
  const provider = await world.publisher();
  const messages = Array.from({ length: count }, (_, index) => {
    const delayMs = Math.floor(first + ((last - first) * index) / count);
    const body = `delayed.${index}`;
    book.due.set(body, performance.now() + delayMs);
    return { body, delayMs };
  });
  const sequences = await provider.publishMany(code, messages);
  for (const [index, { body }] of messages.entries()) book.confirm(body, sequences[index]!);
  await provider.close();
}

/**
 * A member whose handler takes its time, with many messages in its buffer. What no handler has begun with does not count
 * as delivered, whoever is killed; only the message whose turn it was may, once for each lost session.
 */
export function slowWorker(
  client: Client,
  book: QueueBook,
  { code, group, filter, takes }: { code: number; group: string; filter: string; takes: number },
): Consumption {
  const options = { group, filter, window: 200, ack: 'manual' } as const;
  const worker = client.consume(code, options, async (message: QueueMessage) => {
    const { sequence, deliveries } = message;
    book.deliver(group, message, message.text());
    const unseen = deliveries - book.times(group, sequence);
    if (unseen > 0) book.countedUnseen.set(sequence, unseen);
    await pause(takes);
    message.ack().then(
      () => book.ack(group, sequence),
      () => book.unanswered++,
    );
  });
  worker.on('state', (state) => {
    if (state === 'disconnected') book.lostSessions++;
  });
  return worker;
}
