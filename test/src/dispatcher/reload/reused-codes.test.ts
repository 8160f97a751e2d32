// State that belongs to a queue or service must not pass to the next owner of its code.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { settled } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';

const queue = (code: number, name: string, options: object = {}) => ({ code, name, kind: 'queue', ...options });
const textOf = (effects: readonly { text: string }[] = []) => effects.map(({ text }) => text).join('\n');

async function start(...services: object[]) {
  const system = await MemorySystem.start(services, { dataDirectory: '/data' });
  const { reloader, queues } = system.server.owner;
  const client = system.client();
  const reload = (...next: object[]) =>
    textOf(reloader.apply(configure(next, { dataDirectory: '/data' }), noHandlers).effects);
  const admin = async (params: object) =>
    textOf(((await settled(system, client.request(0, { params }))).json() as { effects?: [] }).effects);
  const publish = (code: number, id = 'job') => settled(system, system.provider().publish(code, 'body', { id }));
  /** Runs a consumer of the group `g` for a second, and returns the number of its deliveries. */
  const work = async (code: number, handler = () => {}) => {
    let count = 0;
    const consumer = client.consume(code, { group: 'g' }, () => {
      count++;
      handler();
    });
    consumer.on('error', () => {});
    await system.advance(1000);
    await settled(system, consumer.close());
    return count;
  };
  return { system, queues, client, reload, admin, publish, work };
}

for (const way of ['a reload', 'a declaration']) {
  test(`a different queue from ${way} starts without the groups and message IDs of an empty orphan`, async () => {
    const { queues, reload, admin, publish, work } = await start(queue(1, 'red'));
    await publish(1);
    await work(1);
    reload();
    const plan =
      way === 'a reload' ? reload(queue(1, 'green')) : await admin({ do: 'declareQueue', code: 1, name: 'green' });
    assert.match(plan, /replaces the empty queue "red", and starts without the consumer groups "g"/);
    assert.equal(queues.find(1)!.groups.size, 0);
    await publish(1);
    assert.equal(await work(1), 1);
  });
}

test('a new queue cannot take the code to which an orphan sends its dead letters', async () => {
  const red = [queue(1, 'red', { messageTtl: '1h', deadLetter: 2 }), queue(2, 'dead')];
  const { queues, reload, admin, publish } = await start(...red);
  await publish(1);
  reload();
  const refusal = /green \(2\) would receive the dead letters of the orphaned queue red \(1\)/;
  assert.throws(() => reload(queue(2, 'green')), refusal);
  await admin({ do: 'deleteQueue', code: 2 });
  assert.throws(() => reload(queue(2, 'green')), refusal);
  assert.throws(() => reload(queue(2, 'green', { storage: 'memory' })), refusal);
  await assert.rejects(admin({ do: 'declareQueue', code: 2, name: 'green' }), refusal);
  reload(...red);
  assert.equal(queues.find(1)!.depth, 1);
});

test('a redrive reaches a renamed queue, but not the next owner of its code', async () => {
  const [options, dead] = [{ maxDeliveries: 1, deadLetter: 2 }, queue(2, 'dead')];
  const { system, client, reload, admin, publish, work } = await start(queue(1, 'red', options), dead);
  const fail = () => assert.fail('failed');
  await publish(1);
  await work(1, fail);
  reload(queue(1, 'red-old', options), dead);
  assert.equal((await settled(system, client.queues.redrive(2))).redriven, 1);
  await work(1, fail);
  reload(dead);
  assert.match(await admin({ do: 'deleteQueue', code: 1 }), /from queue red-old \(1\) can no longer be redriven/);
  reload(queue(1, 'green', options), dead);
  await work(1);
  const { reasons } = await settled(system, client.queues.redrive(2));
  assert.deepEqual(reasons, [{ reason: 'the code 1 now belongs to a different queue', messages: 1 }]);
});

test('the plan says that a renamed service keeps its retained responses', async () => {
  const { system, client, reload } = await start({ code: 1, name: 'red', keep: 'last' });
  system.provider().provide(1, (subscription) => void subscription.respond('secret'));
  client.subscribe(1, {}, () => {});
  await system.advance(1000);
  assert.match(reload({ code: 1, name: 'green', keep: 'last' }), /1 stream keeps its retained responses/);
});

for (const keep of ['last', 'lastPerKey', { ring: 10 }]) {
  test(`a service for other clients does not get the responses of its code with keep ${JSON.stringify(keep)}`, async () => {
    const access = (subscribe: number[]) => ({
      anonymous: 'all',
      roles: { all: { subscribe: [1], provide: [1] }, green: { subscribe } },
      certificates: [{ name: 'green', role: 'green' }],
    });
    const system = await MemorySystem.start([{ code: 1, name: 'red', keep }], { access: access([]) });
    const red = system.provider();
    red.provide(1, (subscription) => void subscription.respond({ from: 'red' }, { key: 'red' }));
    system.client().subscribe(1, {}, () => {});
    const table = keep === 'lastPerKey' ? system.client().table(1) : undefined;
    await system.advance(1000);
    assert.equal(table?.size ?? 1, 1);
    await settled(system, red.close());
    const { effects } = system.server.reload(configure([{ code: 1, name: 'green', keep }], { access: access([1]) }));
    assert.match(textOf(effects), /service red \(1\): the retained responses of 1 stream are dropped/);
    const got: string[] = [];
    system.client().subscribe(1, {}, (message) => void got.push(message.text()));
    await system.advance(1000);
    system.provider().provide(1, (subscription) => void subscription.respond({ from: 'green' }, { key: 'green' }));
    await system.advance(10_000);
    assert.deepEqual(got, ['{"from":"green"}']);
    if (table !== undefined) assert.deepEqual([...table.keys()], ['green']);
  });
}

test('services that swap their codes request their state again', async () => {
  const named = (...names: string[]) => names.map((name, index) => ({ code: index + 1, name, keep: 'last' }));
  const { system, client, reload } = await start(...named('red', 'green'));
  let runs = 0;
  system.provider().provide(1, (subscription) => void subscription.respond(++runs));
  client.subscribe(1, {}, () => {});
  await system.advance(1000);
  assert.match(reload(...named('green', 'red')), /a different service gets the code/);
  const got: unknown[] = [];
  system.client().subscribe(1, {}, (message) => void got.push(message.json()));
  await system.advance(1000);
  assert.deepEqual(got, [2]);
});

test('declare warns of a name in use, and delete of a dead letter queue in use', async () => {
  const { admin } = await start(queue(1, 'jobs'));
  assert.match(await admin({ do: 'declareQueue', code: 2, name: 'jobs' }), /queue 1 has the name "jobs" too/);
  await admin({ do: 'declareQueue', code: 3, options: { deadLetter: 2 } });
  assert.match(await admin({ do: 'deleteQueue', code: 2 }), /the dead letter queue 2 of queue 3 is missing/);
});
