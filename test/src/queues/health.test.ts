import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { DEAD, QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

const MINUTE = 60_000;
const WEEK = 7 * 24 * 60 * MINUTE;
const hang = () => new Promise<void>(() => {});
const fail = () => Promise.reject(new Error('the endpoint is down'));

async function start(options: object = {}, services: object[] = []) {
  const system = await startQueueSystem({ name: 'jobs', ...options }, services);
  const [client, publisher] = [system.client(), system.provider()];
  const ask = async <T>(params: object) => (await settled(system, client.request(0, { params }))).json() as T;
  const publish = (count: number, more = {}, code = QUEUE) =>
    settled(system, Promise.all(Array.from({ length: count }, () => publisher.publish(code, 'job', more))));
  /** Returns the warnings, and checks that every problem has advice and a command that takes no message. */
  const warnings = async () => {
    const { items } = await ask<Overview>({ show: 'overview' });
    for (const { advice, command } of items) {
      assert.notEqual(advice, '');
      assert.match(command, /^trunkline (peek|queues|resume)\b/);
    }
    // A cluster names the node.
    return items.flatMap(({ severity, text }) => (severity === 'info' ? [] : text.replace(/^.*?jobs \(4001\): /, '')));
  };
  /** Checks once a minute, and returns the last warnings. */
  const after = async (minutes: number, eachMinute?: () => Promise<unknown>) => {
    for (let minute = 0; minute < minutes; minute++) {
      await eachMinute?.();
      await warnings();
      await system.advance(MINUTE);
    }
    return warnings();
  };
  const leaveGroup = async (more = {}) => {
    const consumer = client.consume(QUEUE, { group: 'g', ...more }, () => {});
    await stored(system);
    await settled(system, consumer.stop());
  };
  return { system, client, ask, publish, warnings, after, leaveGroup };
}

test('a queue is a warning from 80% of either size limit', async () => {
  const counted = await start({ maxMessages: 10 });
  await counted.publish(7);
  assert.deepEqual(await counted.warnings(), []);
  await counted.publish(1);
  assert.deepEqual(await counted.warnings(), ['80% full, 8 of 10 messages']);
  const sized = await start({ maxBytes: 400, full: 'dropOldest' });
  await sized.publish(10);
  assert.match((await sized.warnings()).join(), /^\d+% full, \d+ B of 400 B$/);
});

test('processed messages that a queue retains raise nothing', async () => {
  const { client, publish, after } = await start({ maxMessages: 10, maxBytes: 400, retain: '1d' });
  client.consume(QUEUE, { group: 'g' }, () => {});
  await publish(1, { delayMs: WEEK });
  await publish(9);
  assert.deepEqual(await after(7), []);
});

for (const ackTimeout of ['0s', '30s']) {
  test(`a hung worker is a warning until it is replaced, with an ackTimeout of ${ackTimeout}`, async () => {
    const { system, client, publish, after } = await start({ ackTimeout });
    const hung = client.consume(QUEUE, { group: 'g' }, hang);
    await publish(1, { delayMs: WEEK });
    // Older messages that become due are no progress.
    for (const minutes of [4, 3, 2]) await publish(1, { delayMs: minutes * MINUTE });
    await publish(5);
    assert.deepEqual(await after(4), []);
    assert.match((await after(2)).join(), /^group g is stuck at message 5, with \d unacknowledged and \d waiting$/);
    await settled(system, Promise.resolve(hung.close()));
    client.consume(QUEUE, { group: 'g' }, () => {});
    assert.deepEqual(await after(1), []);
  });
}

test('one hung job is a warning while the other jobs move', async () => {
  const { client, publish, after } = await start({ ackTimeout: '0s' });
  client.consume(QUEUE, { group: 'g', concurrency: 2 }, ({ sequence }) => (sequence === 1 ? hang() : undefined));
  assert.match((await after(6, () => publish(3))).join(), /^group g is stuck at message 1/);
});

test('a job in a long retry delay does not hide a hung worker', async () => {
  const { system, client, publish, after } = await start({ retry: { initialDelay: '1h' } });
  client.consume(QUEUE, { group: 'g' }, ({ sequence }) => (sequence === 1 ? fail() : hang())).on('error', () => {});
  await publish(1);
  await system.advance(1000);
  assert.match((await after(7, () => publish(2))).join(), /group g is stuck at message [2-9]/);
});

test('a hung worker is a warning although its messages expire', async () => {
  const { client, publish, after } = await start({ messageTtl: '2m' });
  client.consume(QUEUE, { group: 'g' }, hang);
  assert.match((await after(7, () => publish(2))).join(), /group g is stuck at message/);
});

test('a worker that rejects every job is a warning during the retry delays, until it acknowledges one', async () => {
  const { client, publish, after } = await start({ retry: { immediateRetries: 0, initialDelay: '1h' } });
  let isBroken = true;
  client.consume(QUEUE, { group: 'g' }, () => isBroken && fail()).on('error', () => {});
  await publish(4);
  assert.deepEqual(await after(4), []);
  assert.deepEqual(await after(3), ['group g is stuck because its consumers reject every message, with 4 unfinished']);
  isBroken = false;
  await publish(1);
  assert.deepEqual(await after(7), []);
});

test('rejected jobs that are finished raise nothing in an idle queue with scheduled jobs', async () => {
  const { client, publish, after } = await start({ maxDeliveries: 1 });
  client.consume(QUEUE, { group: 'g' }, fail).on('error', () => {});
  await publish(1, { delayMs: WEEK });
  await publish(4);
  assert.doesNotMatch((await after(7)).join(), /stuck/);
});

test('a long backlog that moves raises nothing, and neither does a job of a few minutes', async () => {
  for (const duration of [MINUTE, 4 * MINUTE]) {
    const { system, client, publish, after } = await start();
    client.consume(QUEUE, { group: 'g' }, () => system.sleep(duration));
    assert.deepEqual(await after(8, () => publish(5)), []);
  }
});

test('a growing backlog without a consumer is a warning, with or without a group', async () => {
  for (const who of ['no consumers', 'group g has no consumers']) {
    const { client, publish, warnings, after, leaveGroup } = await start();
    if (who !== 'no consumers') await leaveGroup();
    await publish(1, { delayMs: WEEK });
    await publish(1);
    assert.deepEqual(await warnings(), []);
    assert.deepEqual(await after(2, () => publish(2)), [`${who}, 6 messages waiting and the backlog is growing`]);
    client.consume(QUEUE, { group: 'g' }, () => {});
    assert.deepEqual(await after(1), []);
  }
});

test('a hung job is reported after five minutes, whatever the ackTimeout', async () => {
  for (const options of [{}, { ackTimeout: '12h' }]) {
    const { client, publish, warnings, after } = await start(options);
    client.consume(QUEUE, { group: 'g' }, hang);
    await publish(1);
    await warnings();
    assert.deepEqual(await after(4), []);
    assert.deepEqual(await after(2), ['group g is stuck at message 1, with 1 unacknowledged and 0 waiting']);
  }
});

test('a backlog that its last consumer has left becomes a warning without growing', async () => {
  const { system, client, publish, warnings, after } = await start({ ackTimeout: '0s' });
  const consumer = client.consume(QUEUE, { group: 'g' }, hang);
  await publish(3);
  await warnings();
  await settled(system, Promise.resolve(consumer.close()));
  assert.deepEqual(await after(3), []);
  assert.deepEqual(await after(3), ['group g has no consumers, 3 messages waiting']);
});

test('scheduled messages without a consumer raise nothing until one is due', async () => {
  for (const hasGroup of [false, true]) {
    const { publish, after, leaveGroup } = await start();
    if (hasGroup) await leaveGroup();
    await publish(1, { delayMs: WEEK });
    assert.deepEqual(await after(7, () => publish(2, { delayMs: 8 * MINUTE })), []);
    assert.match((await after(3)).join(), /no consumers/);
  }
});

test('a paused group, filtered messages and a log without groups raise nothing', async () => {
  const paused = await start();
  await paused.leaveGroup();
  await paused.ask({ do: 'pauseGroup', code: QUEUE, group: 'g' });
  const filtered = await start();
  await filtered.leaveGroup({ filter: 'key == "other"' });
  for (const { after, publish } of [paused, filtered, await start({ retain: '1d' })])
    assert.deepEqual(await after(7, () => publish(2)), []);
});

test('a dead letter queue needs no consumer', async () => {
  const { after, publish } = await start({ deadLetter: DEAD });
  assert.match((await after(2, () => publish(1, {}, DEAD))).join(), /^[^,]*2 dead letters in [^,]*$/);
});

test('the services view counts the deliveries of a queue as its output', async () => {
  const { client, ask, publish } = await start();
  client.consume(QUEUE, { group: 'g' }, () => {});
  await publish(3);
  const { items } = await ask<{ items: { from: number; messagesOut: number }[] }>({ show: 'services' });
  assert.equal(items.find(({ from }) => from === QUEUE)?.messagesOut, 3);
});

test('dead letters that are processed and only retained raise nothing', async () => {
  const { system, client, publish, warnings } = await start({ retain: '7d' }, [
    { code: 4003, kind: 'queue', deadLetter: QUEUE },
  ]);
  await publish(1);
  assert.match((await warnings()).join(), /1 dead letter in/);
  client.consume(QUEUE, { group: 'tickets' }, () => {});
  await system.advance(1000);
  assert.deepEqual(await warnings(), []);
});

test('messages that expire into a dead letter exchange need a consumer once the queue has had one, also after a restart', async () => {
  for (const hadConsumer of [false, true]) {
    const { system, publish, after, leaveGroup } = await start({ messageTtl: '1d' });
    const queue = () => system.server.owner.queues.find(QUEUE)!;
    queue().groupSet.ensure('g', {});
    if (hadConsumer) await leaveGroup();
    await system.advance(100);
    await system.server.restart();
    await system.advance(10_000);
    queue().onDeadLetter = () => {};
    assert.equal(/no consumers/.test((await after(3, () => publish(1))).join()), hadConsumer);
  }
});
