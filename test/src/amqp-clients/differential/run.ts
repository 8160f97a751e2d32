import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { until } from '../../support/wait.js';
import { ObservedChannel } from './channel.js';
import { FrameConnection } from './client.js';
import {
  batchesOf,
  deadExchangeOf,
  EXCHANGES,
  FIRST_CONNECTION,
  type Outcome,
  QUEUES,
  queueOf,
  type Step,
  WORK_QUEUES,
} from './steps.js';

/** Number of the first channel that inspects a queue. */
const INSPECTORS = 10;

export interface RunOptions {
  readonly port: number;
  /** Whether the reference is RabbitMQ 3.13. */
  readonly isCurrent: boolean;
  /** The reference's outcomes. If given, the run waits for each of them, and ends at the first difference. */
  readonly expected?: readonly Outcome[];
  /** With `expected`, the timeout for an outcome. Otherwise the pause between looks at the queues. In milliseconds. */
  readonly patience: number;
}

/** Runs a sequence against a broker. Returns the outcome of each batch, and leaves no queues or exchanges behind. */
export async function run(steps: readonly Step[], options: RunOptions): Promise<Outcome[]> {
  const session = new Session(
    [await FrameConnection.open(options.port), await FrameConnection.open(options.port)],
    options,
  );
  const outcomes: Outcome[] = [];
  try {
    await session.run(steps, outcomes);
  } catch (error) {
    outcomes.push([String(error)]);
  }
  await session.close();
  return outcomes;
}

/** Returns the steps that fetch the remaining messages of every queue. */
export function drainSteps(): Step[] {
  const close = Array.from(
    { length: FIRST_CONNECTION + 1 },
    (_, index): Step => ({ channel: index + 1, method: 'channel.close', args: {} }),
  );
  const consume = (queue: string): Step => ({
    channel: 1,
    method: 'basic.consume',
    args: { queue, consumerTag: queue, noAck: true },
  });
  return [...close, ...QUEUES.toReversed().map(consume)];
}

class Session {
  private readonly channels: ObservedChannel[];
  private readonly inspectors: ObservedChannel[];

  constructor(
    private readonly connections: readonly [FrameConnection, FrameConnection],
    private readonly options: RunOptions,
  ) {
    const open = (connection: FrameConnection, number: number) =>
      new ObservedChannel(connection, number, options.isCurrent);
    const [first, second] = connections;
    this.channels = Array.from({ length: FIRST_CONNECTION + 1 }, (_, index) =>
      open(index < FIRST_CONNECTION ? first : second, index + 1),
    );
    this.inspectors = QUEUES.map((_, index) => open(first, INSPECTORS + index));
  }

  async run(steps: readonly Step[], outcomes: Outcome[]): Promise<void> {
    const { expected } = this.options;
    for (const batch of batchesOf(steps)) {
      const channel = this.channels[batch[0]!.channel - 1]!;
      await this.closeStaleChannels(batch[0]!, outcomes.at(-1));
      const { consumes } = channel;
      await channel.send(batch);
      await channel.flush();
      // When an error closes a channel, it is not defined which of its pipelined publishes its own consumers received.
      if (batch.length > 1 && consumes && channel.wasClosed) {
        outcomes.push(channel.describe().filter((line) => line.includes('channel.close')));
        return;
      }
      const wanted = expected?.[outcomes.length];
      const outcome = await (wanted === undefined ? this.stableOutcome() : this.awaitOutcome(wanted));
      outcomes.push(outcome);
      if (expected !== undefined && !isDeepStrictEqual(outcome, wanted)) return;
      for (const each of this.channels) each.clear();
    }
  }

  /**
   * Before a deleted queue is declared again, closes the channels that still have its deliveries. RabbitMQ would apply
   * their acknowledgements to unrelated messages in the new queue.
   */
  private async closeStaleChannels({ method, args }: Step, before: Outcome | undefined): Promise<void> {
    if (method !== 'queue.declare' || !before?.at(-1)?.includes(` ${args.queue}=none`)) return;
    for (const [index, channel] of this.channels.entries()) {
      if (queueOf(index + 1) !== args.queue || !channel.hasDeliveries) continue;
      await channel.send([{ channel: index + 1, method: 'channel.close', args: {} }]);
    }
  }

  private async stableOutcome(): Promise<Outcome> {
    for (let before = await this.observe(); ;) {
      await pause(this.options.patience);
      const outcome = await this.observe();
      if (isDeepStrictEqual(outcome, before)) return outcome;
      before = outcome;
    }
  }

  private async awaitOutcome(wanted: Outcome): Promise<Outcome> {
    const deadline = performance.now() + this.options.patience;
    for (;;) {
      const outcome = await this.observe();
      if (isDeepStrictEqual(outcome, wanted) || performance.now() > deadline) return outcome;
      await pause(2);
    }
  }

  private async observe(): Promise<Outcome> {
    const states = await Promise.all(QUEUES.map((queue, index) => inspect(this.inspectors[index]!, queue)));
    await Promise.all(this.channels.map((channel) => channel.flush()));
    return [...this.channels.flatMap((channel) => channel.describe()), `ready/consumers: ${states.join(' ')}`];
  }

  async close(): Promise<void> {
    for (const connection of this.connections) await connection.close();
    const connection = await FrameConnection.open(this.options.port);
    const exchanges = [...EXCHANGES, ...WORK_QUEUES.map(deadExchangeOf), 'invalid'];
    const channel = new ObservedChannel(connection, 1, true);
    // A deletion fails while the broker is still releasing an exclusive queue.
    await until(async () => {
      channel.clear();
      await channel.send([
        ...[...QUEUES, 'invalid'].map((queue): Step => ({ channel: 1, method: 'queue.delete', args: { queue } })),
        ...exchanges.map((exchange): Step => ({ channel: 1, method: 'exchange.delete', args: { exchange } })),
      ]);
      return !channel.wasClosed;
    }, 'the queues and exchanges are deleted');
    await connection.close();
  }
}

/** Returns a queue's numbers of ready messages and consumers, as in `q1=5/0`. */
async function inspect(channel: ObservedChannel, queue: string): Promise<string> {
  channel.clear();
  await channel.send([{ channel: 0, method: 'queue.declare', args: { queue, passive: true } }]);
  const count = (name: string) => new RegExp(`${name}=(\\d+)`).exec(channel.describe().join())?.[1] ?? 0;
  return channel.wasClosed ? `${queue}=none` : `${queue}=${count('messageCount')}/${count('consumerCount')}`;
}
