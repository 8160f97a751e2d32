// The SDKs of each release keep their streams and consumer groups while a dispatcher restarts or is upgraded.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Provider } from '@trunkline/publisher';
import type { Client, Consumer, QueueMessage, TrunklineError } from '@trunkline/subscriber';
import { pino } from 'pino';
import { quiet } from '../support/in-process-daemon.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { RELEASES, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { buildRelease, current, type Version } from './versions.js';

const [PRICES, ORDERS, DEAD] = [1001, 4001, 4002];

/** The dispatcher and the clients of one scenario. All are closed when the test ends. */
class Deployment {
  private readonly folder = mkdtempSync(join(tmpdir(), 'trunkline-'));
  private readonly file = join(this.folder, 'trunkline.json');
  private daemon: { stop(): Promise<unknown> } | undefined = undefined;
  private readonly ends: (() => Promise<unknown>)[] = [];
  readonly address = `ipc://${join(this.folder, 'socket')}`;

  constructor(t: TestContext) {
    const queue = (code: number, options: object = {}) => ({ code, kind: 'queue', retry: QUICK_RETRY, ...options });
    const services = [{ code: PRICES }, queue(ORDERS, { maxDeliveries: 2, deadLetter: DEAD }), queue(DEAD)];
    // The drain time is short because one message is still unacknowledged at shutdown.
    const more = { dataDirectory: 'data', drain: '50ms', log: { level: 'error' } };
    writeFileSync(this.file, JSON.stringify({ listen: [this.address], services, ...more }));
    t.after(async () => {
      await Promise.all(this.ends.map((end) => end()));
      await this.daemon?.stop();
      rmSync(this.folder, { recursive: true, force: true });
    });
  }

  /** Stops any running dispatcher and starts the given version with the same configuration and data. */
  async run({ Daemon }: Version): Promise<void> {
    await this.daemon?.stop();
    this.daemon = await Daemon.start({ file: this.file, log: pino({ enabled: false }) });
  }

  async join<P extends { close(): Promise<unknown> }>(
    connect: (address: string, options: typeof quiet) => Promise<P>,
  ): Promise<P> {
    const peer = await connect(this.address, quiet);
    this.ends.push(() => peer.close());
    return peer;
  }
}

/**
 * Provides a single response for the symbol `once` and a stream for any other symbol. Returns the list of requested
 * symbols.
 */
function provide(provider: Provider): string[] {
  const requested: string[] = [];
  provider.provide(PRICES, (subscription) => {
    const { symbol } = subscription.params as { symbol: string };
    requested.push(symbol);
    if (symbol === 'once') {
      subscription.respond({ symbol }, { final: true, tag: 'last' });
      return undefined;
    }
    const timer = setInterval(() => subscription.respond({ symbol }, { key: symbol }), 2);
    return () => clearInterval(timer);
  });
  return requested;
}

/** A consumer group that acknowledges, rejects or holds each message depending on its body. */
class Billing {
  /** Body and delivery count of each delivery, such as `bad 2`. */
  readonly seen: string[] = [];
  /** Bodies of the messages whose acknowledgement was confirmed. */
  readonly done: string[] = [];
  holding = true;

  member(client: Client): Consumer {
    return client.consume(ORDERS, { group: 'billing', ack: 'manual', window: 4, concurrency: 4 }, (message) =>
      this.take(message),
    );
  }

  private async take(message: QueueMessage): Promise<void> {
    const body = message.text();
    this.seen.push(`${body} ${message.deliveries}`);
    if (body === 'bad') await message.nack({ reason: 'no such customer' });
    else if (body === 'again' && message.deliveries === 1) await message.nack({ delayMs: 1 });
    else if (body !== 'held' || !this.holding) {
      await message.ack();
      this.done.push(body);
    }
  }
}

async function refusals(client: Client): Promise<unknown[]> {
  const code = (error: unknown) => (error as TrunklineError).code;
  const subscription = client.subscribe(9999);
  subscription.on('error', () => {});
  const consumer = client.consume(ORDERS, { group: 'billing', filter: 'key == "other"' }, () => {});
  consumer.on('end', () => {});
  return Promise.all([subscription.accepted().catch(code), consumer.accepted().catch(code)]);
}

/** Exercises streams, requests and queues before and after a dispatcher restart. */
async function runScenario(t: TestContext, released: Version, before: Version): Promise<void> {
  const deployment = new Deployment(t);
  await deployment.run(before);
  const provider = await deployment.join(released.publish);
  const [one, other] = [await deployment.join(released.subscribe), await deployment.join(released.subscribe)];

  const requested = provide(provider);
  const prices = [one, other].map((client) => {
    const seen: string[] = [];
    client.subscribe(PRICES, { params: { symbol: 'ACME' } }, (message) => void seen.push(message.key));
    return seen;
  });
  const flow = async () => {
    const before = prices.map(({ length }) => length);
    await until(() => prices.every(({ length }, index) => length > before[index]!), 'both clients receive the stream');
  };
  await flow();
  const answer = await one.request(PRICES, { params: { symbol: 'once' } });
  assert.deepEqual([answer.json(), answer.tag], [{ symbol: 'once' }, 'last']);
  assert.deepEqual(requested, ['ACME', 'once']);

  const billing = new Billing();
  const audit: string[] = [];
  const dead: QueueMessage[] = [];
  for (const client of [one, other]) await billing.member(client).accepted();
  await other.consume(ORDERS, { group: 'audit' }, (message) => void audit.push(message.text())).accepted();
  await one.consume(DEAD, { group: 'clerk' }, (message) => void dead.push(message)).accepted();
  assert.deepEqual(await refusals(other), ['UNKNOWN_SERVICE', 'FILTER_INVALID']);
  assert.equal(await provider.publish(ORDERS, 'first', { key: 'ACME', attrs: { count: 7n } }), 1);
  await provider.publish(ORDERS, 'tomorrow', { delayMs: 86_400_000 });
  await provider.publishMany(
    ORDERS,
    ['again', 'bad', 'held', 'last'].map((body) => ({ body })),
  );
  await until(() => billing.done.length === 3 && dead.length === 1 && audit.length === 5, 'all orders are processed');
  assert.deepEqual([...billing.seen].sort(), ['again 1', 'again 2', 'bad 1', 'bad 2', 'first 1', 'held 1', 'last 1']);
  const { deadOrigin, deadGroup, deadReason } = dead[0]!.attrs;
  assert.deepEqual([deadOrigin, deadGroup, deadReason], [ORDERS, 'billing', 'no such customer']);

  billing.holding = false;
  await deployment.run(current);
  assert.equal(await provider.publish(ORDERS, 'after'), 7);
  await until(() => billing.done.length === 5 && audit.length === 6, 'the groups continue after the restart');
  assert.deepEqual(billing.done.slice(3).sort(), ['after', 'held']);
  assert.deepEqual(billing.seen.slice(7).sort(), ['after 1', 'held 2']);
  assert.deepEqual(audit, ['first', 'again', 'bad', 'held', 'last', 'after']);
  await flow();
  assert.deepEqual(requested, ['ACME', 'once', 'ACME'], 'the dispatcher resubscribed exactly once');
  const queues = await one.queues.list();
  const groups = queues.find(({ code }) => code === ORDERS)!.groups;
  assert.deepEqual(
    groups.map(({ name, waiting, outstanding }) => `${name}: ${waiting}, ${outstanding}`).sort(),
    ['audit: 1, 0', 'billing: 1, 0'],
    'the delayed message is still waiting',
  );
}

const history = requires('git', 'git-history');

for (const release of RELEASES) {
  test(`clients of ${release} survive a restart of the current dispatcher`, history, async (t) =>
    runScenario(t, await buildRelease(release), current),
  );

  test(`clients of ${release} survive the upgrade of their dispatcher, which keeps its data`, history, async (t) => {
    const released = await buildRelease(release);
    await runScenario(t, released, released);
  });
}
