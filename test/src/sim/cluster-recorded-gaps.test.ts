// The gaps of a recording whose stream, queue and consumer are on different nodes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { push, type Subscription as Request } from '@trunkline/publisher/core';
import { pushed } from '../support/pushed.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

async function start(service: object, options: object = {}) {
  const system = new ScriptedCluster([service, { code: 2, kind: 'queue', storage: 'memory', ...options }]);
  system.world.drainsMicrotasks = true;
  for (const node of 'abcd') await system.start(node);
  await system.wait(SETTLED);
  const runs: Request[] = [];
  const serve = async (node: string, ...texts: string[]) => {
    const process = system.provide([node], 1, (run) => {
      runs.push(run);
      for (const text of texts.splice(0)) run.respond(text);
    });
    await system.wait(3 * SETTLED);
    return process;
  };
  const lines: string[] = [];
  const read = async (node = 'd') => {
    const consumer = system
      .client(node)
      .client.consume(2, { group: 'g' }, (message) => void lines.push(message.text().trim()));
    consumer.on('gap', () => lines.push('gap'));
    await system.wait(SETTLED);
    return lines.join(' ');
  };
  return { system, runs, serve, read };
}

const recorded = { code: 1, record: { queue: 2, params: [{}] } };

test('a healthy recording has no gap, and one of its stream is stored once', async () => {
  const { system, runs, serve, read } = await start(recorded);
  await serve('b', '1', '2');
  runs.at(-1)!.gap();
  runs.at(-1)!.respond('5');
  await system.wait(100);
  assert.equal(await read(), '1 2 gap 5');
});

for (const end of ['crashes', 'stops']) {
  test(`a recording has a gap where the owner of its stream ${end}`, async () => {
    const { system, serve, read } = await start(recorded);
    (await serve('b', '1', '2')).kill();
    if (end === 'stops') await system.stop('b');
    else system.nodes.get('b')!.process.kill();
    await system.wait(2 * SETTLED);
    await serve('c', '7', '8');
    assert.equal(await read(), '1 2 gap 7 8');
  });
}

test('the buffers of two nodes for an absent home have a gap wherever they meet', async () => {
  const { system, runs, serve, read } = await start(recorded);
  await system.stop('d');
  const first = await serve('b', '1');
  await system.stop('a');
  await system.wait(SETTLED);
  // This loss waits at b, and reaches the home before the responses of c.
  runs.at(-1)!.respond('2');
  runs.at(-1)!.gap();
  await system.wait(100);
  first.kill();
  await system.wait(3 * SETTLED);
  const second = await serve('c');
  for (const text of ['5', '6']) runs.at(-1)!.respond(text);
  await system.wait(100);
  second.kill();
  await system.wait(3 * SETTLED);
  await serve('b', '9');
  await system.start('a');
  await system.wait(2 * SETTLED);
  assert.equal(await read('c'), '2 gap 5 6 gap 9');
});

test('streams that different nodes record into one queue leave no gap between their responses', async () => {
  const params = [1, 2, 3, 4, 5, 6].map((id) => ({ id }));
  const { system, runs, read } = await start({ code: 1, record: { queue: 2, params } });
  system.provide([...'abcd'], 1, (run) => void runs.push(run));
  await system.wait(3 * SETTLED);
  for (const text of ['first', 'x', 'x']) {
    for (const run of runs) {
      run.respond(text);
      await system.wait(100);
    }
  }
  assert.match(await read(), /first( x){12}$/);
});

test('the home stores a gap for the responses that its full queue refuses', async () => {
  const { serve, read } = await start(recorded, { maxMessages: 2 });
  await serve('b', '1', '2', '3');
  assert.equal(await read(), '1 2 gap');
});

test('the responses that overflow the buffer for an unreachable home leave a gap after it', async () => {
  const { system, runs, serve, read } = await start(recorded);
  await serve('b', '1');
  await system.stop('a');
  await system.wait(SETTLED);
  for (let count = 0; count < 300; count++) {
    runs.at(-1)!.respond('x'.padEnd(60_000));
    await system.wait(10);
  }
  assert.ok(system.nodes.get('b')!.dispatcher.core.counters.unrecorded > 0);
  await system.start('a');
  await system.wait(2 * SETTLED);
  assert.match(await read(), /^(x ){200,299}gap$/);
});

test('a push at any node gets the answer of the home, and fails while that is away', async () => {
  const { system, read } = await start({ code: 1, ...pushed, record: 2 }, { maxMessages: 8 });
  const { publisher } = system.publisher('b');
  const pushAll = async (count: number) => {
    const outcomes: string[] = [];
    for (let user = 0; user < count; user++) {
      push(publisher, 1, 'x', { params: { user: `${user}` }, timeoutMs: 1000 }).then(
        () => outcomes.push('stored'),
        ({ code }) => outcomes.push(code),
      );
    }
    await system.wait(SETTLED);
    return outcomes.sort().join(' ');
  };
  assert.equal(await pushAll(16), [...Array(8).fill('QUEUE_FULL'), ...Array(8).fill('stored')].join(' '));
  assert.equal(await read(), 'x x x x x x x x');
  await system.stop('a');
  assert.equal(await pushAll(4), 'TIMEOUT TIMEOUT TIMEOUT TIMEOUT');
  await system.start('a');
  await system.wait(SETTLED);
  assert.equal(system.nodes.get('a')!.dispatcher.queues.find(2)!.last, 0);
  assert.equal(await pushAll(2), 'stored stored');
});
