// `failoverAfter` at an edge leaves a declared call and an arriving snapshot alone.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Handler, Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE } from '../../support/topologies.js';

const CENTRES = [CENTRE, 'tcp://127.0.0.1:7420'];
const MIDDLE = 'tcp://127.0.0.1:7430';
const CALLS = { serves: 'calls', deadline: '5m' };

async function start(central: object, atEdge: object = {}, { speed = 0, hasMiddle = false } = {}) {
  const system = new MemoryRelays();
  for (const address of CENTRES) await system.start(address, [{ code: CODE, ...central }]);
  if (hasMiddle) await system.start(MIDDLE, [{ code: '1-99', providers: [relayTo(CENTRES[1]!)] }]);
  const providers = [CENTRE, hasMiddle ? MIDDLE : CENTRES[1]!].map((address) => relayTo(address));
  system.runtime.pageSpeed = speed || undefined;
  await system.start(EDGE, [{ code: '1-99', providers, failoverAfter: '2s', ...atEdge }]);
  await system.advance(1000);
  system.runtime.pageSpeed = undefined;
  const provide = async (index: number, handler: Handler) => {
    const runs: Subscription[] = [];
    const provider = new Provider();
    provider.provide(CODE, (run) => {
      runs.push(run);
      return handler(run);
    });
    provider.attach(system.dial(CENTRES[index]!));
    await system.advance(500);
    return runs;
  };
  return { system, provide, client: new Client(system.dial(EDGE)) };
}

const works: Handler = () => new Promise(() => {});
const accepts: Handler = (run) => void run.respond('progress');

for (const [what, handler, central, atEdge, more] of [
  ['has not replied', works, {}, {}, {}],
  ['has not replied behind another relay', works, {}, {}, { hasMiddle: true }],
  ["is quiet for the edge's staleAfter", accepts, {}, { staleAfter: '1s' }, {}],
  ['is quiet for the central staleAfter', accepts, { staleAfter: '1s' }, {}, {}],
] as const) {
  test(`a declared call that ${what} stays at the second dispatcher`, async () => {
    const { system, provide, client } = await start({ ...CALLS, ...central }, atEdge, more);
    const second = await provide(1, handler);
    const call = client.request(CODE, { timeoutMs: 300_000 });
    await system.advance(1000);
    const first = await provide(0, handler);
    await system.advance(120_000);
    second[0]!.respond('done', { final: true });
    await system.advance(500);
    assert.deepEqual([first.length, second.length], [0, 1]);
    assert.equal((await call).text(), 'done');
  });
}

test('a declared call that reports an outage moves, and so does an undeclared one without an answer', async () => {
  for (const [central, handler] of [
    [CALLS, (run: Subscription) => void run.stale('down')],
    [{}, works],
  ] as const) {
    const { system, provide, client } = await start(central);
    await provide(1, handler);
    const answers: string[] = [];
    client.request(CODE, { timeoutMs: 60_000 }).then((answer) => answers.push(answer.text()), assert.ifError);
    await system.advance(1000);
    const first = await provide(0, (run) => void run.respond('done', { final: true }));
    await system.advance(13_000);
    assert.deepEqual([first.length, answers], [1, ['done']]);
  }
});

const ROW = 'x'.repeat(1000);
const sendsRows: Handler = (run) => {
  for (let key = 0; key < 1500; key++) run.respond(ROW, { key: String(key) });
  run.loaded();
};

for (const isOpen of [false, true]) {
  test(`a table that is ${isOpen ? 'open' : 'loading'} at the second dispatcher finishes on a slow link`, async () => {
    const table = { keep: 'lastPerKey' };
    const { system, provide, client } = await start(table, table, { speed: 30_000 });
    await provide(1, sendsRows);
    if (isOpen) new Client(system.dial(CENTRES[1]!)).subscribe(CODE, {}, () => {});
    await system.advance(1000);
    const rows = client.table(CODE, undefined, { decode: (message) => message.text() });
    await system.advance(1000);
    const first = await provide(0, sendsRows);
    await system.advance(70_000);
    assert.deepEqual([rows.status, rows.size, first.length], ['live', 1500, 0]);
  });
}

test('a stream that is late without a snapshot moves', async () => {
  const { system, provide, client } = await start({ keep: 'last' }, { keep: 'last' }, { speed: 30_000 });
  const [first, second] = [await provide(0, accepts), await provide(1, accepts)];
  // The link would skip for any other subscriber, and so stay current.
  client.subscribe(CODE, { overflow: 'disconnect' }, () => {});
  await system.advance(1000);
  for (let step = 0; step < 150 && second.length === 0; step++) {
    first[0]!.respond(ROW.repeat(10));
    await system.advance(100);
  }
  assert.equal(second.length, 1);
});

for (const maxLoadTime of [undefined, '15s']) {
  test(`a snapshot on a slow link finishes and is reported once, with maxLoadTime ${maxLoadTime}`, async () => {
    const table = { keep: 'lastPerKey' };
    const { system, provide, client } = await start(table, { ...table, maxLoadTime }, { speed: 30_000 });
    await provide(0, sendsRows);
    const second = await provide(1, sendsRows);
    const rows = client.table(CODE, undefined, { decode: (message) => message.text() });
    await system.advance(70_000);
    const reports = system.warnings.filter((line) => /snapshot keeps arriving: add bandwidth/.test(line));
    assert.deepEqual([rows.status, second.length, reports.length], ['live', 0, 1]);
  });
}

for (const [what, handler, idleMs] of [
  ['after its load', accepts, 1000],
  ['without a response for longer', (run: Subscription) => void run.live(), 121_000],
] as const) {
  test(`maxLoadTime does not delay the failover of a stream that resumes ${what}`, async () => {
    const last = { keep: 'last' };
    const { system, provide, client } = await start(last, { ...last, maxLoadTime: '2m' });
    const first = await provide(0, handler);
    for (const each of [client, new Client(system.dial(CENTRE))]) each.subscribe(CODE, {}, () => {});
    await system.advance(idleMs);
    const [edgeLink] = system.network.links(CENTRE);
    edgeLink!.cut();
    system.network.restore(CENTRE);
    await system.advance(5000);
    const second = await provide(1, accepts);
    first.at(-1)!.stale('down');
    await system.advance(5000);
    assert.deepEqual([first.length, second.length], [1, 1]);
  });
}
