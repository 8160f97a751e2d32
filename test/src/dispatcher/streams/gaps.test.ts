import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OFFSET, payload, readU32, Type } from '@trunkline/proto/internal';
import { acceptance, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, POSITION_WAIT_MS, recordEvents, serve, whileDisconnected } from './gap-helpers.js';

test('filtered-out responses do not count as lost after a link failure', async () => {
  const { system, source } = await serve();
  const client = system.client();
  const alarms = recordEvents(client.subscribe(CODE, { filter: 'tag == "alarm"' }));
  await system.settle();
  source.respond('!', { tag: 'alarm' });
  for (let count = 0; count < 50; count++) source.respond('fine');
  await system.advance(POSITION_WAIT_MS);
  assert.ok(system.wire.filter(({ type }) => type === 'POSITION').length < 5, 'POSITION messages are batched');
  await whileDisconnected(system, client, () => {});
  assert.deepEqual(alarms, ['!']);
});

test('a value that was rate limited when the link failed is delivered once after the reconnect', async () => {
  const { system, source } = await serve({ keep: 'lastPerKey' });
  const client = system.client();
  const lines = recordEvents(client.subscribe(CODE, { return: 'latest', rate: 1 }));
  await system.settle();
  source.respond('1', { key: 'a' });
  await system.settle();
  source.respond('2', { key: 'a' });
  source.respond('1', { key: 'b' });
  await system.advance(500);
  assert.deepEqual(lines.splice(0), ['a1', 'b1']);
  await whileDisconnected(system, client, () => {});
  assert.deepEqual(lines, ['a2']);
});

test('losses before the first response are reported once to each affected subscription only', async () => {
  const { system, source } = await serve({ keep: { ring: 10 } });
  const client = system.client();
  const one = recordEvents(client.subscribe(CODE, { start: 'live' }));
  const two = recordEvents(client.subscribe(CODE));
  const third = client.subscribe(CODE);
  const three = recordEvents(third);
  await system.settle();
  await whileDisconnected(system, client, () => {
    for (let count = 0; count < 50; count++) source.respond('x');
  });
  for (const lines of [two, three]) assert.deepEqual(lines, ['gap 40 of 1-40', ...new Array(10).fill('x')]);
  assert.deepEqual(one, ['gap 50 of 1-50']);
  const late = recordEvents(client.subscribe(CODE, { start: { after: third.sequence - 45 } }));
  await system.settle();
  assert.deepEqual(late.shift(), 'gap 35 of 6-40');
  assert.equal(two.length, 11, 'the existing subscriptions get no further gap');
});

test('a reconnecting group member gets no gap for responses that went to other members', async () => {
  const { system, source } = await serve();
  const clients = [system.client(), system.client()];
  const [one, two] = clients.map((client) => recordEvents(client.subscribe(CODE, { return: 'group', group: 'g' })));
  await system.settle();
  for (let count = 0; count < 4; count++) source.respond('x');
  await system.settle();
  await whileDisconnected(system, clients[0]!, () => {
    for (let count = 0; count < 4; count++) source.respond('y');
  });
  assert.deepEqual(
    [one, two],
    [
      ['x', 'x'],
      ['x', 'x', 'y', 'y', 'y', 'y'],
    ],
  );
});

test('counts dropped responses per session and service immediately, before the subscriber reads again', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }], { session: { outbox: '64KiB' } });
  const provider = await made.provider(CODE);
  const stuck = await made.peer({ receiveWindow: 1000 });
  stuck.consuming = false;
  stuck.request(CODE, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  for (let count = 0; count < 100; count++) provider.respond(request!, 'x'.repeat(10_000));
  await made.settle();
  const { core, registry } = made.dispatcher;
  const missed = core.counters.gaps;
  assert.ok(missed > 80, `${missed} dropped`);
  assert.deepEqual(made.sessions.map(({ lost }) => lost).sort(), [0, missed]);
  assert.equal(registry.service(CODE)!.totals.overflowed, missed);
  stuck.resume();
  await made.settle();
  const told = stuck.take('GAP').reduce((sum, { fields }) => sum + Number(fields.count), 0);
  assert.deepEqual([told, core.counters.gaps], [missed, missed]);
});

/** Returns the number of responses that the service has counted as lost. */
function countedIn({ server: made }: MemorySystem): number {
  const { overflowed, forgotten } = made.dispatcher.registry.service(CODE)!.totals;
  return overflowed + forgotten;
}

test('reports and counts an oversized response once, even if the link fails right afterwards', async () => {
  for (const keep of ['none', 'last', { ring: 10 }]) {
    for (const options of [{}, { filter: 'tag == "alarm"' }, { return: 'group', group: 'red' } as const]) {
      const { system, source } = await serve({ keep });
      const client = system.client({ maxMessage: 1000 });
      const lines = recordEvents(client.subscribe(CODE, options));
      await system.settle();
      source.respond('!', { tag: 'alarm' });
      source.respond('x'.repeat(2000), { tag: 'alarm' });
      await system.settle();
      await whileDisconnected(system, client, () => {});
      source.respond('?', { tag: 'alarm' });
      await system.settle();
      assert.deepEqual([lines, countedIn(system)], [['!', 'gap 1 of 2-2', '?'], 1], JSON.stringify([keep, options]));
    }
  }
});

test('responses dropped just before a session ends are counted once', async () => {
  for (const options of [{}, { filter: 'true' }]) {
    const system = await MemorySystem.start([{ code: CODE }], { session: { outbox: '16KiB' } });
    const sources: { respond(body: string): boolean }[] = [];
    system.provider().provide(CODE, (subscription) => void sources.push(subscription));
    system.client().subscribe(CODE, {}, () => {});
    const client = system.client({ receiveWindow: 4096 });
    const subscription = client.subscribe(CODE, options, () => {});
    let told = 0;
    subscription.on('gap', ({ count }) => {
      told += count;
    });
    await system.settle();
    const link = client.connection.session!.link as MemoryLink;
    // Pause the link so that the client returns no credit.
    link.pause();
    for (let count = 0; count < 100; count++) sources[0]!.respond('x'.repeat(1000));
    await system.settle();
    assert.ok(countedIn(system) > 50, `${countedIn(system)} counted`);
    await whileDisconnected(system, client, () => {
      link.resume();
      sources[0]!.respond('meanwhile');
    });
    assert.ok(told > 50, `${told} reported`);
    assert.equal(countedIn(system), told);
  }
});

test('a client without the position feature gets the original GAP format and no POSITION (M-104)', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const types = new Set<number>();
  made.runtime.tap = (_from, batch) => {
    for (let at = 0; at < batch.length; at += readU32(batch, at)) types.add(batch[at + OFFSET.type]!);
  };
  const before = payload.hello.encode;
  payload.hello.encode = (hello) => before({ ...hello, features: [] });
  try {
    const provider = await made.provider(CODE);
    const peer = await made.peer();
    peer.request(CODE, 1, { filter: 'tag == "a"' });
    await made.settle();
    const [request] = provider.take('REQUEST');
    for (let count = 0; count < 5; count++) provider.respond(request!, 'x');
    await made.advance(POSITION_WAIT_MS);
    const { epoch, start } = acceptance(peer);
    peer.request(CODE, 2, {
      filter: 'tag == "a"',
      start: { from: payload.StartFrom.AFTER, sequence: start + 2, epoch },
    });
    await made.settle();
    assert.deepEqual(peer.take('GAP')[0]!.fields, {
      count: 3,
      first: start + 3,
      last: start + 5,
      reason: 'history',
      request: 0,
    });
    assert.ok(!types.has(Type.POSITION));
  } finally {
    payload.hello.encode = before;
  }
});
