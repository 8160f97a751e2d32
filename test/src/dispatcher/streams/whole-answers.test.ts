import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { Client } from '@trunkline/subscriber/core';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, type Topology, topologies } from '../../support/topologies.js';

const RETRY = { initialDelay: '100ms', jitter: 0 };
const FAILURE = { code: 'REFUSED', message: 'cut', retryable: true } as const;

/** Returns what a subscriber has seen, without the changes of status. */
const content = (seen: readonly string[]) => seen.filter((line) => !/^(live|stale)/.test(line));

/** Starts a call. Its text or error code is in `result` once it has settled. */
function call(client: Client, params?: unknown): { result?: string } {
  const outcome: { result?: string } = {};
  client.request(CODE, { params }).then(
    (message) => Object.assign(outcome, { result: message.text() }),
    ({ code }: TrunklineError) => Object.assign(outcome, { result: code }),
  );
  return outcome;
}

/** Starts an answer that has sent the rows 1 and 2 to its first subscriber. */
async function begun({ provide, client, advance }: Topology) {
  const runs = await provide((request) => void (request.respond('1') && request.respond('2')));
  const first = observe(client().subscribe(CODE));
  await advance(300);
  return { runs, first };
}

for (const [where, start] of topologies) {
  test(`a subscriber that joins an answer midway receives all of it ${where}`, async () => {
    const topology = await start({ cache: '1m', deadline: '1h' });
    const { runs, first } = await begun(topology);
    const late = (['kept', 'live'] as const).map((start) => observe(topology.client().subscribe(CODE, { start })));
    await topology.advance(300);
    runs[0]!.respond('3', { final: true });
    await topology.advance(300);
    for (const seen of [first, ...late]) assert.deepEqual(content(seen), ['1', '2', '3', 'end COMPLETED']);
    assert.equal(runs.length, 1);
  });

  test(`an answer that is too large to replay fails only for those who join midway ${where}`, async () => {
    const topology = await start({ cache: '1m', deadline: '1h', limits: { maxKept: 1000 } });
    const runs = await topology.provide((request) => void request.respond('x'.repeat(2000)));
    const { system } = topology as Partial<Awaited<ReturnType<typeof standalone>>>;
    const first = observe(topology.client().subscribe(CODE));
    await topology.advance(300);
    const late = observe(topology.client().subscribe(CODE));
    const caller = call(topology.client());
    await topology.advance(300);
    runs[0]!.respond('last', { final: true });
    await topology.advance(300);
    assert.equal(first.at(-1), 'end COMPLETED');
    assert.equal(caller.result, 'last');
    // An edge with a larger limit of its own still has the whole answer.
    if (system === undefined && late.includes('x'.repeat(2000))) assert.deepEqual(late, first);
    else assert.deepEqual(content(late), ['gap 0 history', 'last', 'end SESSION_LOST retryable']);
  });

  test(`a retry in the middle of an answer is an error, and the new run is cached ${where}`, async () => {
    const topology = await start({ cache: '1m', deadline: '1h', retry: RETRY });
    const { runs, first } = await begun(topology);
    const caller = call(topology.client());
    runs[0]!.end(FAILURE);
    await topology.advance(500);
    runs[1]!.end();
    await topology.advance(300);
    assert.equal(first.at(-1), 'end SESSION_LOST retryable');
    assert.equal(caller.result, '2');
    const again = observe(topology.client().subscribe(CODE));
    await topology.advance(300);
    assert.deepEqual([content(again), runs.length], [['1', '2', 'end COMPLETED'], 2]);
  });

  test(`a call that joins after the last response is sent again ${where}`, async () => {
    const topology = await start({});
    const { runs } = await begun(topology);
    const caller = call(topology.client());
    await topology.advance(300);
    runs[0]!.end();
    await topology.advance(300);
    runs[1]!.end();
    await topology.advance(300);
    assert.equal(caller.result, '2');
  });

  test(`a call does not resolve with a response from before a gap or a new run ${where}`, async () => {
    const { provide, client, advance } = await start({ retry: RETRY });
    let restarts = 0;
    await provide((request) => {
      if (request.params === 'gap') request.respond('progress') && request.gap();
      else if (restarts++ === 0) request.respond('progress') && request.end(FAILURE);
      request.end();
    });
    const callers = [call(client(), 'gap'), call(client(), 'restart')];
    await advance(1000);
    assert.deepEqual(callers, [{ result: 'SESSION_LOST' }, { result: 'SESSION_LOST' }]);
  });
}

test('an edge does not cache an answer that it joined midway', async () => {
  const topology = await standalone({});
  const { system, advance } = topology;
  await system.start(EDGE, [{ code: CODE, cache: '1m', providers: [relayTo(CENTRE)] }]);
  const { runs } = await begun(topology);
  const ask = async () => {
    const seen = observe(new Client(dial(system, EDGE)).subscribe(CODE));
    await advance(300);
    runs.at(-1)!.respond('3', { final: true });
    await advance(300);
    return content(seen);
  };
  assert.deepEqual(await ask(), ['gap 0 history', '3', 'end SESSION_LOST retryable']);
  assert.deepEqual(await ask(), ['1', '2', '3', 'end COMPLETED']);
});

const SMALL_OUTBOX = { session: { outbox: '64KiB' } };
const ROW = 'x'.repeat(10_000);

/** Sends `count` requests from a client that grants no credit, and answers each with the given responses. */
async function backlog(service: object, count: number, rows: number) {
  const made = await MemoryDispatcher.start([{ code: CODE, ...service }], SMALL_OUTBOX);
  const provider = await made.provider(CODE);
  const request = async (limits: object) => {
    const peer = await made.peer(limits);
    return { peer, send: (id: number) => peer.request(CODE, id, { params: Uint8Array.of(id & 255, id >> 8) }) };
  };
  const { peer, send } = await request({ receiveWindow: 65_536 });
  peer.consuming = false;
  for (let id = 1; id <= count; id++) {
    send(id);
    await made.settle();
    const [upstream] = provider.take('REQUEST');
    for (let row = 0; row < rows; row++) provider.respond(upstream!, ROW);
    provider.end(upstream!);
    await made.settle();
  }
  return { made, peer, request };
}

test('results are not dropped from a full outbox until they take 16 times its size', async () => {
  for (const [count, isLossless] of [
    [100, true],
    [130, false],
  ] as const) {
    const { made, peer } = await backlog({}, count, 1);
    peer.resume();
    await made.advance(1000);
    const received = peer.take();
    const types = (type: string) => received.filter((message) => message.type === type).length;
    assert.equal(types('GAP') === 0, isLossless);
    assert.deepEqual([types('RESPONSE') + types('GAP'), types('END')], [count, count]);
  }
});

test('cache hits wait for credit without using the outbox', async () => {
  const {
    made,
    peer: first,
    request,
  } = await backlog({ cache: '1m', deadline: '1h', overflow: ['disconnect'] }, 1, 100);
  first.resume();
  const { peer, send } = await request({ receiveWindow: 65_536 });
  peer.consuming = false;
  for (let id = 1; id <= 20; id++) peer.request(CODE, id + 1, { params: Uint8Array.of(1, 0) });
  send(1);
  await made.advance(100);
  assert.ok(made.dispatcher.core.memory.outboxes.bytes < 10_000);
  peer.resume();
  await made.advance(5000);
  assert.equal(peer.take('RESPONSE').length, 21 * 100);
});

for (const [outcome, limit, isWhole] of [
  ['arrives whole', 16 * 1024 * 1024, true],
  ['has a gap if it is too large for the memory limit', 2 * 1024 * 1024, false],
] as const) {
  test(`an answer that is evicted while it is being sent ${outcome}`, async () => {
    const { made, peer: first, request } = await backlog({ cache: '1m', deadline: '1h' }, 1, 10);
    const { memory } = made.dispatcher.core;
    first.resume();
    await made.advance(100);
    memory.setLimit(limit);
    const { peer } = await request({ receiveWindow: 65_536 });
    peer.consuming = false;
    for (const id of [2, 3]) peer.request(CODE, id, { params: Uint8Array.of(1, 0) });
    await made.advance(100);
    memory.cache.evict(Number.POSITIVE_INFINITY);
    const held = memory.usage().accounts.cache;
    peer.resume();
    await made.advance(5000);
    const types = peer.take().map(({ type }) => type);
    assert.equal(types.includes('GAP'), !isWhole);
    assert.equal(types.filter((type) => type === 'RESPONSE').length === 2 * 10, isWhole);
    assert.equal(held > 10 * ROW.length, isWhole, 'the answer counts towards the limit until it has been sent');
    assert.equal(memory.usage().accounts.cache, 0);
  });
}

test('a line ID is not reused while its responses wait for credit', async () => {
  const { made, peer } = await backlog({}, 10, 1);
  const { lines } = made.dispatcher.core;
  const waiting = peer.take('ACCEPTED').at(-1)!.line;
  for (let count = 0; count < 40_000; count++) assert.notEqual(lines.reserve(), waiting);
  peer.resume();
  await made.advance(1000);
  assert.ok(Array.from({ length: 40_000 }, () => lines.reserve()).includes(waiting));
});

test("a busy service does not evict another service's answers", async () => {
  const { system, provide, client, advance } = await standalone({ cache: '1m', deadline: '1h' });
  await system.reload(
    CENTRE,
    [CODE, 99].map((code) => ({ code, cache: '1m', deadline: '1h' })),
  );
  system.dispatchers.get(CENTRE)!.core.memory.setLimit(16 * 100_000);
  const quiet = await provide(() => ROW);
  const busy = await system.provider(CENTRE, 99);
  const caller = client();
  call(caller);
  for (let params = 0; params < 50; params++) {
    void caller.request(99, { params });
    await advance(10);
    const [upstream] = busy.take('REQUEST');
    busy.respond(upstream!, ROW);
    busy.end(upstream!);
  }
  const again = call(caller);
  await advance(10);
  assert.deepEqual([again.result, quiet.length], [ROW, 1]);
});
