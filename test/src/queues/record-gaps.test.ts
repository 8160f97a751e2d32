// A recording stores its losses, and confirms a post only after its commit.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { push, type Subscription as Request } from '@trunkline/publisher/core';
import type { ConsumeOptions } from '@trunkline/subscriber/core';
import { MAX_GAPS } from '../../../dispatcher/dist/queues/recorded-gaps.js';
import { configure } from '../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';
import type { MemorySystem } from '../support/memory-system.js';
import { pushed } from '../support/pushed.js';

const recorded = { code: 1, record: { queue: QUEUE, params: [1] } };
const posted = { code: 1, ...pushed, record: QUEUE };

/** Connects a provider that sends these responses as it accepts the request. */
async function serve(system: MemorySystem, ...texts: string[]) {
  const provider = system.provider();
  const runs: Request[] = [];
  provider.provide(1, (run) => {
    runs.push(run);
    for (const text of texts.splice(0)) run.respond(text, { tag: text });
  });
  await system.advance(100);
  const send = async (...more: string[]) => {
    for (const text of more) runs.at(-1)!.respond(text);
    await stored(system);
  };
  return { runs, send, stop: () => settled(system, provider.close()) };
}

/** Records the gaps of a consumer with a slow handler, and the messages that it has finished. */
function read(system: MemorySystem, options: Partial<ConsumeOptions> = {}) {
  const lines: string[] = [];
  const consumer = system.client().consume(QUEUE, { group: 'g', window: 100, ...options }, async (message) => {
    await system.sleep(1);
    lines.push(message.text());
  });
  consumer.on('gap', ({ reason }) => lines.push(reason === 'recording' ? 'gap' : reason));
  return { lines, consumer };
}

async function readAll(system: MemorySystem, options?: Partial<ConsumeOptions>): Promise<string> {
  const { lines, consumer } = read(system, options);
  await system.advance(200);
  await settled(system, consumer.stop());
  return lines.join(' ');
}

test("a provider's restart and its reported gap are stored at their places, and survive a crash", async () => {
  const system = await startQueueSystem({ groups: ['g', 'loop', 'filtered'] }, [recorded]);
  await (await serve(system, '1', '2')).stop();
  const second = await serve(system, '5', '6');
  second.runs[0]!.gap();
  await second.send('9');
  await second.stop();
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 5);
  await system.server.restart();
  assert.equal(await readAll(system), '1 2 gap 5 6 gap 9 gap');
  assert.match(await readAll(system, { group: 'filtered', filter: 'tag == "6"' }), /^gap 6( gap)+$/);

  const lines: string[] = [];
  const consumer = system.client().consume(QUEUE, { group: 'loop', window: 100 });
  consumer.on('gap', () => lines.push('gap'));
  void (async () => {
    for await (const message of consumer) await system.sleep(1).then(() => lines.push(message.text()));
  })();
  await system.advance(200);
  assert.equal(lines.join(' '), '1 2 gap 5 6 gap 9 gap');
});

test('a gap is repeated until the group has finished the next message, and not for a consumer that starts after it', async () => {
  const system = await startQueueSystem({}, [recorded]);
  const { runs, send } = await serve(system, '1');
  runs[0]!.gap();
  await stored(system);
  assert.equal(await readAll(system), '1 gap');
  assert.equal(await readAll(system), 'gap');
  assert.equal(await readAll(system, { group: null }), '');
  await send('3');
  assert.equal(await readAll(system), 'gap 3');
  assert.equal(await readAll(system), '');
});

test('a crash of the dispatcher is reported at once, and again when the stream is back', async () => {
  const system = await startQueueSystem({}, [recorded]);
  await (await serve(system, '1')).stop();
  assert.equal(await readAll(system), '1');
  await system.server.restart();
  const { lines } = read(system);
  await system.advance(200);
  assert.deepEqual(lines, ['gap']);
  await serve(system, '7', '8');
  assert.deepEqual(lines, ['gap', 'gap', '7', '8']);
});

test('a stream that ends and is requested again has a gap', async () => {
  const system = await startQueueSystem({}, [recorded]);
  const { runs, send } = await serve(system, '1');
  runs[0]!.end();
  await system.advance(1500);
  await send('2');
  assert.equal(await readAll(system), '1 gap 2');
});

test('a recording that a reload has interrupted has a gap', async () => {
  const system = await startQueueSystem({}, [recorded]);
  const { send } = await serve(system, '1');
  for (const service of [{ code: 1 }, recorded]) {
    system.server.reload(configure([{ code: QUEUE, kind: 'queue' }, service], { dataDirectory: '/data' }));
    await system.advance(100);
  }
  await send('2');
  assert.equal(await readAll(system), '1 gap 2');
});

for (const restarts of [false, true]) {
  test(`a pushed service that has run without its recording has one gap${restarts ? ', across crashes' : ''}`, async () => {
    const system = await startQueueSystem({}, [posted]);
    for (const [index, service] of [posted, { code: 1, ...pushed }, posted, posted].entries()) {
      const configuration = configure([{ code: QUEUE, kind: 'queue' }, service], { dataDirectory: '/data' });
      if (restarts) await Object.assign(system.server, { configuration }).restart();
      else system.server.reload(configuration);
      const provider = system.provider();
      await stored(system);
      await settled(system, push(provider, 1, `${index}`, { params: {} }));
    }
    assert.equal(await readAll(system), '0 gap 2 3');
  });
}

const active = { code: 1, record: { queue: QUEUE, params: 'active' } };

test('a stream that is recorded while it is watched has a gap between those times', async () => {
  const system = await startQueueSystem({}, [active]);
  const { send } = await serve(system);
  for (const [params, text] of ['a', 'b', 'a'].map((each, index) => [each, `${each}${index}`] as const)) {
    const client = system.client();
    client.subscribe(1, { params }, () => {});
    await system.advance(100);
    await send(text, text);
    await settled(system, client.close());
    await system.advance(60_000);
  }
  assert.equal(await readAll(system), 'a0 a0 b1 b1 gap a2 a2');
});

test('recorded calls have no gaps', async () => {
  const system = await startQueueSystem({}, [{ ...active, serves: 'calls', deadline: '30s' }]);
  system.provider().provide(1, (run) => {
    run.respond('answer');
    run.end();
  });
  await system.advance(100);
  for (let count = 0; count < 2; count++) await settled(system, system.client().request(1, { params: 'a' }));
  assert.equal(await readAll(system), 'answer answer');
});

test('a full queue stores a gap for the responses that it refuses, even if none follows', async () => {
  const system = await startQueueSystem({ maxMessages: 2 }, [recorded]);
  const { send } = await serve(system, '1', '2', '3', '4');
  const { lines } = read(system);
  await system.advance(200);
  assert.deepEqual(lines, ['1', '2', 'gap']);
  await send('5');
  assert.deepEqual(lines, ['1', '2', 'gap', '5']);
});

test('a lasting loss does not flood a consumer with gaps', async () => {
  const system = await startQueueSystem({ maxMessages: 1, groups: ['idle'] }, [recorded]);
  const { lines } = read(system);
  const { send } = await serve(system, '1');
  for (const text of '2345') await send(text);
  assert.deepEqual(lines, ['1', 'gap']);
});

test('at the limit of gaps, the last one still follows every loss', async () => {
  const system = await startQueueSystem({}, []);
  const queue = system.server.owner.queues.find(QUEUE)!;
  const message = new Uint8Array(32);
  message[0] = message.length;
  for (let count = 0; count < MAX_GAPS + 10; count++) {
    queue.publishBuffer.append(message, 0, message.length, 1, 0, { stored() {}, refused() {} });
    queue.ensureGaps().add();
  }
  await system.advance(200);
  await system.server.restart();
  const followers = system.server.owner.queues.find(QUEUE)!.gaps!.followers(1, MAX_GAPS + 11);
  assert.deepEqual([followers.length, ...followers.slice(-2)], [MAX_GAPS, MAX_GAPS, MAX_GAPS + 11]);
});

test('only a recorded tombstone has the attribute originRemoved', async () => {
  const system = await startQueueSystem({}, [{ ...recorded, keep: 'lastPerKey' }]);
  const { runs } = await serve(system);
  runs[0]!.respond('row', { key: 'k', attrs: { originRemoved: true } });
  runs[0]!.respond('last words', { key: 'k', removed: true });
  const flags: unknown[] = [];
  system.client().consume(QUEUE, { group: 'g' }, ({ attrs }) => void flags.push(attrs.originRemoved));
  await system.advance(200);
  assert.deepEqual(flags, [undefined, true]);
});

test('a recording of providers must say which streams it records', () => {
  const check = (service: object) => () => configure([service, { code: QUEUE, kind: 'queue', storage: 'memory' }]);
  for (const record of [QUEUE, { queue: QUEUE }, { queue: QUEUE, params: [] }])
    assert.throws(check({ code: 1, record }), /\{"queue":4001,"params":\[PARAMS.*\{"queue":4001,"params":"active"\}/);
  assert.doesNotThrow(check({ code: '1-9', record: { queue: QUEUE, params: 'active' } }));
  assert.doesNotThrow(check(posted));
});

test('the advice for recording a service without params leads to one stream', async () => {
  const queue = { code: QUEUE, kind: 'queue', storage: 'memory' };
  assert.throws(() => configure([{ code: 1, record: QUEUE }, queue]), /is \{\}, .* "params":\{"properties":\{\}\}/);
  const system = await startQueueSystem({}, [
    { code: 1, params: { properties: {} }, record: { queue: QUEUE, params: [{}] } },
  ]);
  let runs = 0;
  system.provider().provide(1, () => void runs++);
  const subscription = system.client().subscribe(1, {}, () => {});
  await system.advance(1000);
  assert.deepEqual([subscription.state, runs], ['live', 1]);
});

test('a push is delivered and confirmed after its commit, and a restart leaves no gap', async () => {
  const system = await startQueueSystem({}, [posted]);
  const events: string[] = [];
  system.client().subscribe(1, { params: {} }, (message) => void events.push(`live ${message.text()}`));
  const provider = system.provider();
  await stored(system);
  system.server.disk.behaviour.flush = [1000, 1000];
  for (const text of 'ab') void push(provider, 1, text, { params: {} }).then(() => events.push(`confirmed ${text}`));
  await system.advance(500);
  assert.deepEqual(events, []);
  await system.advance(3000);
  assert.deepEqual(events.toSorted(), ['confirmed a', 'confirmed b', 'live a', 'live b']);
  system.server.disk.behaviour.flush = [0, 2];
  await system.server.restart();
  assert.equal(await readAll(system), 'a b');
});

test('a push that the queue refuses fails, reaches no subscriber and is no loss', async () => {
  const system = await startQueueSystem({ maxMessages: 1 }, [posted]);
  const live: string[] = [];
  system.client().subscribe(1, { params: {} }, (message) => void live.push(message.text()));
  const provider = system.provider();
  await stored(system);
  await settled(system, push(provider, 1, 'a', { params: {} }));
  await assert.rejects(settled(system, push(provider, 1, 'b', { params: {} })), {
    code: 'QUEUE_FULL',
    retryable: true,
  });
  assert.deepEqual([live, await readAll(system), system.server.owner.core.counters.unrecorded], [['a'], 'a', 0]);
});
