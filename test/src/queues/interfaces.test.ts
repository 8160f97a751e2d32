import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber';
import type { GetMessage } from 'amqplib';
import { adminFetch } from '../support/admin-token.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { until } from '../support/wait.js';
import { type PublishOptions, type QueueInterface, type SharedQueue, type Site, startSite } from './interfaces.js';

/** A queue with its dead letter queue, a publisher on one interface and a consumer on another. */
class Scene {
  constructor(
    readonly queue: SharedQueue,
    readonly dead: SharedQueue,
    readonly publisher: QueueInterface,
    readonly consumer: QueueInterface,
    readonly admin: Client['queues'],
  ) {}

  publish(body: string, options?: PublishOptions): Promise<boolean> {
    return this.publisher.publish(this.queue, body, options);
  }

  async fill(...bodies: string[]): Promise<void> {
    for (const body of bodies) assert.equal(await this.publish(body), true);
  }

  async expect(...bodies: string[]): Promise<void> {
    for (const body of bodies) assert.equal((await this.consumer.take(this.queue)).body, body);
  }

  holds(count: number, queue = this.queue): Promise<void> {
    return holds(this.admin, queue.code, count);
  }
}

async function holds(admin: Client['queues'], code: number, count: number): Promise<void> {
  await until(async () => (await admin.peek(code)).length === count, `queue ${code} holds ${count} messages`);
}

interface Behavior {
  readonly options?: object;
  readonly needs?: keyof PublishOptions;
  run(scene: Scene): Promise<void>;
}

const behaviors: Readonly<Record<string, Behavior>> = {
  'messages arrive in order, and an acknowledgement deletes them': {
    async run(scene) {
      await scene.fill('a', 'b', 'c');
      await scene.expect('a', 'b', 'c');
      await scene.holds(0);
    },
  },
  'a requeued message is redelivered before newer ones': {
    async run(scene) {
      await scene.fill('a', 'b');
      const { consumer, queue } = scene;
      const taken = [await consumer.take(queue, 'requeue'), await consumer.take(queue), await consumer.take(queue)];
      assert.deepEqual(
        taken.map(({ body, redelivered }) => `${body} ${redelivered}`),
        ['a false', 'a true', 'b false'],
      );
    },
  },
  'a message becomes a dead letter after maxDeliveries, and a redrive returns it': {
    options: { maxDeliveries: 2 },
    async run(scene) {
      const { consumer, queue, dead, admin } = scene;
      await scene.publish('a', { tag: 'order' });
      for (const _ of [1, 2]) await consumer.take(queue, 'requeue');
      await scene.holds(1, dead);
      assert.equal((await admin.redrive(dead.code)).redriven, 1);
      const { attrs, ...message } = await consumer.take(queue, 'requeue');
      assert.deepEqual({ ...attrs }, { redriveGroup: 'amqp' });
      assert.deepEqual(message, { body: 'a', tag: 'order', redelivered: false });
      await consumer.take(queue, 'requeue');
      const { deadOrigin, deadGroup, deadCount } = (await consumer.take(dead)).attrs;
      assert.deepEqual([deadOrigin, deadGroup, deadCount], [queue.code, 'amqp', 2]);
    },
  },
  'an expired message becomes a dead letter that does not expire again': {
    needs: 'ttlMs',
    async run(scene) {
      await scene.publish('a', { ttlMs: 2 });
      await until(async () => ((await scene.admin.peek(scene.queue.code))[0]?.ageMs ?? 3) > 2, 'the TTL has passed');
      await scene.fill('b');
      await scene.expect('b');
      const { body, attrs } = await scene.consumer.take(scene.dead);
      assert.deepEqual([body, attrs.deadReason], ['a', 'expired']);
    },
  },
  'a full queue rejects publishes until a message is acknowledged': {
    options: { maxMessages: 1 },
    async run(scene) {
      assert.deepEqual([await scene.publish('a'), await scene.publish('b')], [true, false]);
      await scene.expect('a');
      await scene.holds(0);
      await scene.fill('c');
      await scene.expect('c');
    },
  },
  'a full queue with dropOldest keeps the newest messages': {
    options: { maxMessages: 2, full: 'dropOldest' },
    async run(scene) {
      await scene.fill('a', 'b', 'c');
      await scene.expect('b', 'c');
    },
  },
  'a message above maxMessage is rejected': {
    options: { maxMessage: 1024 },
    async run(scene) {
      assert.deepEqual([await scene.publish('a'.repeat(2000)), await scene.publish('b')], [false, true]);
      await scene.expect('b');
    },
  },
  'a purge deletes the waiting messages, without dead letters': {
    async run(scene) {
      await scene.fill('a', 'b');
      await scene.consumer.purge(scene.queue);
      await scene.fill('c');
      await scene.expect('c');
      await scene.holds(0, scene.dead);
    },
  },
  'a removed message is not delivered': {
    async run(scene) {
      await scene.fill('a', 'b', 'c');
      await scene.admin.remove(scene.queue.code, 2);
      await scene.expect('a', 'c');
    },
  },
  'a paused group receives nothing until it is resumed': {
    async run(scene) {
      const { admin, queue } = scene;
      await scene.fill('a');
      await scene.expect('a');
      await admin.pauseGroup(queue.code, 'amqp');
      await scene.fill('b', 'c');
      const received = scene.expect('c');
      await admin.remove(queue.code, 2);
      await admin.resumeGroup(queue.code, 'amqp');
      await received;
    },
  },
  'a delayed message does not hold up later ones': {
    needs: 'delayMs',
    async run(scene) {
      await scene.publish('a', { delayMs: 3_600_000 });
      await scene.publish('b', { delayMs: 5 });
      await scene.expect('b');
    },
  },
  'a repeated ID is stored once': {
    needs: 'id',
    async run(scene) {
      for (const _ of [1, 2]) assert.equal(await scene.publish('a', { id: 'once' }), true);
      await scene.fill('b');
      await scene.expect('a', 'b');
    },
  },
};

const shared = (code: number): SharedQueue => ({ code, name: `q${code}` });
const service = (code: number, options = {}) => ({ ...shared(code), kind: 'queue', amqp: `q${code}`, ...options });
const names = ['SDK', 'AMQP', 'HTTP'] as const;
const pairs = names.flatMap((from) => names.map((to) => [from, to] as const));

test('a queue behaves the same for every pair of publishing and consuming interfaces', async (t) => {
  const rows = Object.entries(behaviors);
  const codeOf = (row: number, pair: number) => 1000 + 100 * row + 2 * pair;
  const services = rows.flatMap(([, { options }], row) =>
    pairs.flatMap((_, pair) => {
      const code = codeOf(row, pair);
      return [service(code, { deadLetter: code + 1, retry: QUICK_RETRY, ...options }), service(code + 1)];
    }),
  );
  const { interfaces, client } = await startSite(t, services);
  for (const [row, [title, { needs, run }]] of rows.entries()) {
    await t.test(title, async () => {
      const runs = pairs.map(async ([from, to], pair) => {
        if (needs !== undefined && interfaces[from].lacks.includes(needs)) return [];
        const code = codeOf(row, pair);
        const scene = new Scene(shared(code), shared(code + 1), interfaces[from], interfaces[to], client.queues);
        return run(scene).then(
          () => [],
          (error) => [`${from} to ${to}: ${error}`],
        );
      });
      assert.deepEqual((await Promise.all(runs)).flat(), []);
    });
  }
});

async function get({ channel }: Site, queue: string): Promise<GetMessage> {
  await until(async () => (await channel.checkQueue(queue)).messageCount > 0, `${queue} has a message`);
  return (await channel.get(queue)) as GetMessage;
}

test('an AMQP message keeps its properties through a chain of dead letter queues and back', async (t) => {
  const site = await startSite(t, [service(1, { deadLetter: 2 }), service(2, { deadLetter: 3 }), service(3)]);
  const { channel, client } = site;
  await channel.bindQueue('q1', 'amq.topic', 'order.*');
  const headers = { limits: [null, 30], eta: null, trace: { id: 'a1' }, large: 'x'.repeat(1000) };
  const properties = { headers, persistent: true, priority: 3, timestamp: 1_700_000_000, messageId: 'm' };
  channel.publish('amq.topic', 'order.paid', Buffer.from('7'), properties);
  const essence = ({ content, fields, properties: { headers: all = {}, ...rest } }: GetMessage) => {
    const own = Object.entries(all).filter(([name]) => !/^(dead|redrive)/.test(name));
    return [String(content), fields.exchange, fields.routingKey, rest, Object.fromEntries(own)];
  };
  const first = await get(site, 'q1');
  channel.reject(first, false);
  const dead = await get(site, 'q2');
  assert.deepEqual([essence(dead), dead.properties.headers?.deadOrigin], [essence(first), 1]);
  channel.reject(dead, false);
  await holds(client.queues, 3, 1);
  for (const code of [3, 2]) assert.equal((await client.queues.redrive(code)).redriven, 1);
  const back = await get(site, 'q1');
  assert.deepEqual([essence(back), back.properties.headers], [essence(first), { ...headers, redriveGroup: 'amqp' }]);
});

async function codeNamed({ client }: Site, name: string): Promise<number> {
  return (await client.queues.list()).find((queue) => queue.name === name)!.code;
}

test('purge and redeliver cover every priority of an AMQP queue', async (t) => {
  const site = await startSite(t, []);
  const { channel, client, interfaces } = site;
  await channel.assertQueue('jobs', { maxPriority: 5 });
  const queue = { code: await codeNamed(site, 'jobs'), name: 'jobs' };
  const fill = () => {
    for (const priority of [0, 1, 2]) channel.sendToQueue('jobs', Buffer.from('job'), { priority });
    return channel.waitForConfirms();
  };
  for (const name of names) {
    await fill();
    await interfaces[name].purge(queue);
    assert.equal((await channel.checkQueue('jobs')).messageCount, 0, name);
  }
  await fill();
  for (const _ of [0, 1, 2]) await get(site, 'jobs');
  assert.equal(await client.queues.redeliver(queue.code, 'amqp'), 3);
});

test('the health metrics cover the limits of AMQP queues, and ignore a queue that delays messages', async (t) => {
  const { channel, http } = await startSite(t, []);
  await channel.assertQueue('limited', { maxLength: 4, maxPriority: 2 });
  await channel.assertQueue('delay', { messageTtl: 3_600_000, deadLetterExchange: 'amq.direct' });
  for (const name of ['limited', 'delay'])
    for (const priority of [0, 1, 2]) channel.sendToQueue(name, Buffer.from('job'), { priority });
  await channel.waitForConfirms();
  const metric = async (name: string, queue: string) => {
    const text = await (await adminFetch(`${http}/metrics`)).text();
    return Number(new RegExp(`^trunkline_queue_${name}{queue="${queue}"} (.*)`, 'm').exec(text)?.[1]);
  };
  assert.equal(await metric('fill_ratio', 'limited'), 0.75);
  await until(async () => (await metric('stalled_seconds', 'limited')) > 0, 'the backlog is seen');
  assert.equal(await metric('stalled_seconds', 'delay'), 0);
});
