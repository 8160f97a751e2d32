import { setTimeout as pause } from 'node:timers/promises';
import type { Provider } from '@trunkline/publisher';
import { type Client, type Consumer, type QueueMessage, TrunklineError } from '@trunkline/subscriber';
import type { ProcessSystem } from '../../support/process-system.js';
import { until } from '../../support/wait.js';
import type { QueueLedger } from './ledger.js';

/** Backlog at which publishers slow down, so that the queue does not reach its limit. */
const MAX_BACKLOG = 20_000;

interface Load {
  readonly name: string;
  readonly code: number;
  readonly atOnce?: number;
  /** Size of each body, in bytes. */
  readonly size?: number;
  readonly key?: string;
  /** Pause after each message, in milliseconds. */
  readonly every?: number;
}

/** Publishes continuously, with a fixed number of messages in flight, until it is stopped. */
export class Publisher {
  /** Minimum pause after each message, in milliseconds. */
  pauseMs = 0;
  private running = true;
  private next = 1;
  private inFlight = 0;

  private constructor(
    private readonly provider: Provider,
    private readonly book: QueueLedger,
    private readonly load: Load,
  ) {}

  static async start(system: Pick<ProcessSystem, 'publisher'>, book: QueueLedger, load: Load): Promise<Publisher> {
    const publisher = new Publisher(await system.publisher(), book, load);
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
      const wait = Math.max(every, this.pauseMs, book.backlog < MAX_BACKLOG ? 0 : 200);
      // Yield to the event loop between publishes, so that other clients can run.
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
        // The test has failed and closed the provider.
        if (code === 'CLOSED') this.running = false;
        else if (code === 'DISCONNECTED' || code === 'TIMEOUT') book.unknown.add(body);
        else book.refusals.push(error);
        again();
      },
    );
  }

  /** Stops publishing and waits for the outcome of every publish. */
  async finish(): Promise<void> {
    this.running = false;
    await until(() => this.inFlight === 0, `all publishes of ${this.load.name} have settled`, 30_000);
    await this.provider.close();
  }
}

/** Starts a consumer that acknowledges every message, either immediately or after a short delay. */
export function consumer(
  client: Client,
  book: QueueLedger,
  { code, group, window }: { code: number; group: string; window: number },
): Consumer {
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

/** Publishes `count` messages whose delays are spread evenly over the range `due`, in milliseconds. */
export async function publishDelayed(
  system: Pick<ProcessSystem, 'publisher'>,
  book: QueueLedger,
  { code, count, due: [first, last] }: { code: number; count: number; due: readonly [first: number, last: number] },
): Promise<void> {
  const provider = await system.publisher();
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
 * Starts a consumer with a slow handler and many buffered messages. After a crash, a buffered message must not count as
 * delivered. The only exception is the next message in line, once per lost session.
 */
export function slowWorker(
  client: Client,
  book: QueueLedger,
  { code, group, filter, takes }: { code: number; group: string; filter: string; takes: number },
): Consumer {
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
