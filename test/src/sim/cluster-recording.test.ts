// The backlog of a pushed recording while nodes come and go. `cluster/recording.long` does the same with processes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { singleMessage, Type } from '@trunkline/proto/internal';
import { pushed } from '../support/pushed.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

const STREAMS = Array.from({ length: 24 }, (_, index) => `${index}`);
const DRAIN = 5000;
const LEASE = 6000;
const PATIENCE = 600_000;

/** Nodes b and c, whose posts wait while the home, node a, is stopped. */
async function withoutHome({ seed = 1, linger = '1m' } = {}) {
  const services = [
    { code: 1, ...pushed, record: 2, linger },
    { code: 2, kind: 'queue', storage: 'memory' },
  ];
  const system = new ScriptedCluster(services, false, seed);
  const counters: { unrecorded: number }[] = [];
  const start = async (node: string) => {
    await system.start(node);
    const { dispatcher } = system.nodes.get(node)!;
    counters.push(dispatcher.core.counters);
    await system.world.until(SETTLED, 1, () => dispatcher.isMember);
  };
  for (const node of 'abc') await start(node);
  await system.wait(SETTLED);
  await system.stop('a');

  const accepted = STREAMS.map((): number[] => []);
  let [round, failed] = [0, 0];
  /** Posts one event to each stream. */
  const post = async (timeout: number, through?: string) => {
    const number = ++round;
    const { dispatcher } =
      system.nodes.get(through ?? '') ??
      [...system.nodes.values()].find((node) => node.process.alive && node.dispatcher.isMember)!;
    const message = () => singleMessage({ type: Type.RESPONSE, code: 1 }, Buffer.from(`${number}`));
    const events = STREAMS.map((params) => ({ params, message: message() }));
    const outcomes = await dispatcher.pushes.router!.push(1, events, timeout);
    const taken = accepted.filter((_, at) => outcomes[at] !== 'unowned' && !(outcomes[at] instanceof Error));
    for (const numbers of taken) numbers.push(number);
    failed += STREAMS.length - taken.length;
  };
  /** Node c stays up, so that these posts can outlast the absence of the home. */
  const postOnce = async () => {
    void post(PATIENCE, 'c');
    await system.wait(200);
  };
  const postDuring = async (changes: () => Promise<void>) => {
    let isOver = false;
    void (async () => {
      // A post ends with the process of its node.
      while (!isOver) await Promise.all([Promise.race([post(1000), system.sleep(1100)]), system.sleep(100)]);
    })();
    await changes();
    isOver = true;
  };
  const stored = async () => {
    const numbers = STREAMS.map((): number[] => []);
    await system.wait(SETTLED);
    system.client('a').client.consume(2, { group: 'g' }, (message) => {
      numbers[Number(message.attrs.originParams)]!.push(Number(message.text()));
    });
    await system.wait(SETTLED);
    return numbers;
  };
  const unrecorded = () => counters.reduce((sum, each) => sum + each.unrecorded, 0);
  /** Checks that each confirmed event is stored, in order. Returns the number of posts that have failed. */
  const assertComplete = async () => {
    for (const [at, numbers] of (await stored()).entries()) {
      assert.deepEqual(
        numbers,
        [...new Set([...numbers, ...accepted[at]!])].sort((a, b) => a - b),
      );
    }
    assert.equal(unrecorded(), 0);
    return failed;
  };
  return { system, start, postOnce, postDuring, stored, accepted, assertComplete };
}

for (let seed = 1; seed <= Number(process.env.RECORDING_SEEDS ?? 2); seed++) {
  test(`a recording is complete and ordered while nodes restart, join and leave, with seed ${seed}`, async () => {
    const { system, start, postDuring, assertComplete } = await withoutHome({ seed });
    await postDuring(async () => {
      await system.wait(300);
      await start('d');
      await system.wait(system.world.dice.between(0, 2000));
      await start('a');
      for (const node of 'bc') {
        await system.stop(node);
        await start(node);
      }
      await system.stop('d');
    });
    await assertComplete();
  });
}

test('streams move, take posts and expire during a long absence of the home, and are recorded in order', async () => {
  const { system, start, postOnce, assertComplete } = await withoutHome({ linger: '1s' });
  for (const node of 'dea') {
    await postOnce();
    await system.wait(5 * LEASE);
    await start(node);
  }
  await postOnce();
  assert.equal(await assertComplete(), 0);
});

test('a stopping owner waits for a home that returns within drain', async () => {
  const { system, start, postOnce, assertComplete } = await withoutHome();
  await postOnce();
  void system.nodes.get('b')!.dispatcher.stop();
  await system.wait(DRAIN / 2);
  await postOnce();
  await start('a');
  assert.equal(await assertComplete(), 0);
});

test('drain bounds the wait for a home, and exactly the posts of the lost events fail', async () => {
  const { system, start, postOnce, accepted, assertComplete } = await withoutHome();
  await postOnce();
  const before = system.world.now;
  await system.stop('b');
  assert.ok(system.world.now - before < DRAIN + 500);
  await start('a');
  const failed = await assertComplete();
  assert.ok(failed > 0);
  assert.equal(accepted.flat().length + failed, STREAMS.length);
});

test('an old owner that cannot reach the home delays the recording for a limited time, and keeps its order', async () => {
  const { system, start, postOnce, accepted, assertComplete } = await withoutHome();
  await postOnce();
  system.network.block('a', 'b');
  await start('a');
  await system.wait(3 * LEASE);
  system.network.unblock('a', 'b', true);
  await system.wait(3 * LEASE);
  await postOnce();
  const failed = await assertComplete();
  assert.deepEqual(new Set(accepted.map(String)), new Set(['1,2', '2']));
  assert.equal(accepted.flat().length + failed, 2 * STREAMS.length);
});

test('the crash of a node with a backlog fails its posts, and does not hold the recording back', async () => {
  const { system, start, postOnce, accepted, assertComplete } = await withoutHome();
  await postOnce();
  await start('d');
  await system.wait(SETTLED);
  system.nodes.get('b')!.process.kill();
  await system.wait(2 * LEASE);
  await postOnce();
  await start('a');
  const failed = await assertComplete();
  assert.deepEqual(new Set(accepted.map(String)), new Set(['1,2', '2']));
  assert.equal(accepted.flat().length + failed, 2 * STREAMS.length);
});

test('a returning home is ready only when it has stored the buffers, and then stays ready', async () => {
  const { system, start, postOnce, stored } = await withoutHome();
  await postOnce();
  await system.wait(200);
  await start('a');
  const { dispatcher } = system.nodes.get('a')!;
  assert.equal(dispatcher.hasCaughtUp, false);
  assert.ok(await system.world.until(SETTLED, 1, () => dispatcher.hasCaughtUp));
  for (const node of 'bc') system.nodes.get(node)!.process.kill();
  assert.equal((await stored()).flat().length, STREAMS.length);
  assert.equal(dispatcher.hasCaughtUp, true);
});

test('a buffer that cannot reach the home delays its readiness for a limited time', async () => {
  const { system, start, postOnce } = await withoutHome();
  await postOnce();
  system.network.block('a', 'b');
  await system.wait(200);
  await start('a');
  const { dispatcher } = system.nodes.get('a')!;
  await system.wait(29_000);
  assert.equal(dispatcher.hasCaughtUp, false);
  await system.wait(2000);
  assert.equal(dispatcher.hasCaughtUp, true);
});

test('buffered events outlast an outage of the lease store in which no node is evicted', async () => {
  const { system, start, postOnce, assertComplete } = await withoutHome();
  await postOnce();
  for (const node of 'bc') system.log.cut(node);
  await system.wait(2 * LEASE);
  for (const node of 'bc') system.log.restore(node);
  await system.wait(SETTLED);
  await postOnce();
  await start('a');
  assert.equal(await assertComplete(), 0);
});

test('an evicted node fails the posts of its buffered events, and does not store them after newer ones', async () => {
  const { system, start, postOnce, accepted, assertComplete } = await withoutHome();
  await postOnce();
  system.log.cut('b');
  await system.wait(LEASE);
  await start('a');
  await postOnce();
  system.log.restore('b');
  const failed = await assertComplete();
  assert.deepEqual(new Set(accepted.map(String)), new Set(['1,2', '2']));
  assert.equal(accepted.flat().length + failed, 2 * STREAMS.length);
});

test('the move of a recorded stream to a home that has just restarted is counted', async () => {
  const system = new ScriptedCluster([
    { code: 1, record: { queue: 2, params: [{}] } },
    { code: 2, kind: 'queue', storage: 'memory' },
  ]);
  for (const node of 'ab') await system.start(node);
  const provider = system.provide(['b'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  await system.stop('a');
  const unrecorded = () =>
    [...system.nodes.values()].reduce((sum, { dispatcher }) => sum + dispatcher.core.counters.unrecorded, 0);
  // The home never receives the stream from its old owner.
  system.network.block('a', 'b');
  await system.start('a');
  const before = unrecorded();
  system.provide(['a'], 1, (subscription) => void subscription.respond('y'));
  provider.kill();
  await system.wait(3 * LEASE);
  assert.ok(unrecorded() > before);
});
