import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect as connectSubscriber } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { adminFetch } from '../../support/admin-token.js';
import { type AmqpDaemon, startAmqp } from '../../support/amqp-daemon.js';
import { logOf } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';

export const MIB = 1024 * 1024;
const PATIENCE = 600_000;
const range = (count: number) => Array.from({ length: count }, (_, index) => index);

interface MemoryStatus {
  readonly alarm: boolean;
  readonly alarms: number;
  readonly queues: number;
}

/** A dispatcher with a memory limit. It is killed at twice the limit, as a container would be. */
export class LimitedDispatcher {
  private healthChecks = 0;
  private failedChecks = 0;
  private slowestCheck = 0;
  private ended = false;

  private constructor(
    private readonly context: TestContext,
    readonly amqp: AmqpDaemon,
    private readonly limit: number,
  ) {}

  static async start(context: TestContext, limit: number, services: object[] = []): Promise<LimitedDispatcher> {
    const amqp = await startAmqp(context, { memory: { limit }, http: '127.0.0.1:0', services });
    const dispatcher = new LimitedDispatcher(context, amqp, limit);
    context.after(() => {
      dispatcher.ended = true;
    });
    void dispatcher.watch();
    return dispatcher;
  }

  private async watch(): Promise<void> {
    for (; !this.ended; await sleep(50)) {
      const start = performance.now();
      const response = await this.get('/healthz').catch(() => undefined);
      await response?.arrayBuffer();
      this.slowestCheck = Math.max(this.slowestCheck, performance.now() - start);
      this.healthChecks++;
      if (response?.status !== 200) this.failedChecks++;
      else if (this.resident('VmHWM') > 2 * this.limit) await this.amqp.daemon.kill();
    }
  }

  get(path: string, headers: Record<string, string> = {}): Promise<Response> {
    const { http } = logOf(this.amqp.daemon.process).find((line) => typeof line.http === 'string')!;
    return adminFetch(new URL(path, http as string), { headers, signal: AbortSignal.timeout(30_000) });
  }

  async memory(): Promise<MemoryStatus> {
    return ((await (await this.get('/api/status')).json()) as { memory: MemoryStatus }).memory;
  }

  /** Returns the current (`VmRSS`) or peak (`VmHWM`) resident memory, in bytes. */
  resident(field: 'VmRSS' | 'VmHWM'): number {
    const status = readFileSync(`/proc/${this.amqp.daemon.process.child.pid}/status`, 'utf8');
    return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1]) * 1024;
  }

  async channel(): Promise<amqplib.ConfirmChannel> {
    const connection = await amqplib.connect(this.amqp.url, { noDelay: true });
    // The dispatcher may stop first when the test ends.
    connection.on('error', () => {});
    this.context.after(() => void connection.close().catch(() => {}));
    return connection.createConfirmChannel();
  }

  assertWithinLimit(): void {
    const peak = this.resident('VmHWM');
    const checks = `${this.healthChecks} health checks, the slowest in ${Math.round(this.slowestCheck)} ms`;
    this.context.diagnostic(`peak ${Math.round(peak / MIB)} MiB with a limit of ${this.limit / MIB} MiB; ${checks}`);
    assert.ok(peak <= this.limit * 1.25, `peak resident memory was ${Math.round(peak / MIB)} MiB`);
    assert.equal(this.failedChecks, 0);
  }
}

export interface Load {
  readonly limit: number;
  readonly publishers: number;
  readonly queues: number;
  /** Number of messages per publisher. */
  readonly messages: number;
  readonly size: number;
}

/** Publishes numbered messages, and resolves when all of them are confirmed. */
async function publishAll(
  channel: amqplib.ConfirmChannel,
  publisher: number,
  { messages, size }: Load,
  route: (number: number) => readonly [exchange: string, key: string],
): Promise<void> {
  const batch = Math.ceil((4 * MIB) / size);
  for (let number = 0; number < messages; number++) {
    const body = Buffer.alloc(size);
    body.writeUInt32BE(publisher);
    body.writeUInt32BE(number, 4);
    channel.publish(...route(number), body);
    if (number % batch === batch - 1) await channel.waitForConfirms();
  }
  await channel.waitForConfirms();
}

/** Consumes `total` messages from the queues, and checks that each publisher's messages arrive once and in order. */
async function consumeAll(channel: amqplib.Channel, queues: readonly string[], total: number): Promise<void> {
  let received = 0;
  let disordered = 0;
  for (const queue of queues) {
    const last = new Map<number, number>();
    const onMessage = (message: amqplib.ConsumeMessage | null) => {
      const [publisher, number] = [message!.content.readUInt32BE(), message!.content.readUInt32BE(4)];
      if (number <= (last.get(publisher) ?? -1)) disordered++;
      last.set(publisher, number);
      received++;
    };
    await channel.consume(queue, onMessage, { noAck: true });
  }
  await until(() => received >= total, 'every confirmed message is delivered', PATIENCE);
  assert.deepEqual({ received, disordered }, { received: total, disordered: 0 });
}

/** Publishes over AMQP while no consumer runs. The consumer starts when all is confirmed, or publishers are blocked. */
export async function amqpBacklog(
  context: TestContext,
  load: Load & { readonly durable: boolean; readonly fanout: boolean },
): Promise<MemoryStatus> {
  const { durable, fanout } = load;
  const dispatcher = await LimitedDispatcher.start(context, load.limit);
  const consumer = await dispatcher.channel();
  const queues = range(load.queues).map((index) => `queue-${index}`);
  for (const queue of queues) {
    await consumer.assertQueue(queue, { durable });
    if (fanout) await consumer.bindQueue(queue, 'amq.fanout', '');
  }
  const channels = await Promise.all(range(load.publishers).map(() => dispatcher.channel()));
  const route = (number: number) =>
    (fanout ? ['amq.fanout', ''] : ['', queues[number % queues.length]!]) as [string, string];
  let confirmed = false;
  const published = Promise.all(channels.map((channel, index) => publishAll(channel, index, load, route))).then(() => {
    confirmed = true;
  });
  await until(async () => confirmed || (await dispatcher.memory()).alarms > 0, 'publishers end or block', PATIENCE);
  const total = load.publishers * load.messages * (fanout ? load.queues : 1);
  await Promise.all([published, consumeAll(consumer, queues, total)]);
  dispatcher.assertWithinLimit();
  return dispatcher.memory();
}

/** Publishes through the SDK while no consumer runs, like `amqpBacklog`. */
export async function nativeBacklog(
  context: TestContext,
  load: Load & { readonly storage: 'memory' | 'disk' },
): Promise<MemoryStatus> {
  const codes = range(load.queues).map((index) => 4001 + index);
  const services = codes.map((code) => ({ code, kind: 'queue', storage: load.storage, maxBytes: '100GiB' }));
  const dispatcher = await LimitedDispatcher.start(context, load.limit, services);
  const { address } = dispatcher.amqp.daemon;
  const batch = Array.from({ length: Math.ceil((4 * MIB) / load.size) }, () => ({ body: new Uint8Array(load.size) }));
  const rounds = Math.ceil(load.messages / batch.length);
  let confirmed = false;
  const published = Promise.all(
    range(load.publishers).map(async (index) => {
      const publisher = await connectPublisher(address, { log: silentLog });
      context.after(() => publisher.close());
      for (const round of range(rounds)) await publisher.publishMany(codes[(index + round) % codes.length]!, batch);
    }),
  ).then(() => {
    confirmed = true;
  });
  await until(async () => confirmed || (await dispatcher.memory()).alarms > 0, 'publishers end or block', PATIENCE);
  const client = await connectSubscriber(address);
  context.after(() => client.close());
  let received = 0;
  for (const code of codes) client.consume(code, { group: 'workers' }, () => void received++);
  await published;
  const total = load.publishers * rounds * batch.length;
  await until(() => received >= total, 'every confirmed message is delivered', PATIENCE);
  assert.equal(received, total);
  dispatcher.assertWithinLimit();
  return dispatcher.memory();
}
