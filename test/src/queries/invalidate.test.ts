import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { SETTLED } from '../sim/scripted-cluster.js';
import { settled } from '../support/memory-queue-system.js';
import { BACK, FRONT, MemorySystem } from '../support/memory-system.js';
import { CREATE, startDesk, TICKETS } from './desk.js';

for (const [code, params, cause] of [
  [TICKETS, { team: '1' }, /params.team must be of type integer, not "1"/],
  [TICKETS, { taem: 1 }, /params has no field "taem"; its fields are: team, limit/],
  [TICKETS, { day: '2027-03-01T00:00:00.000Z' }, /params.day must be a date.*, not "2027-03-01T/],
  [TICKETS, { team: () => 1 }, /PARAMS_INVALID/],
  [CREATE, undefined, /serves no query/],
  [99, undefined, /UNKNOWN_SERVICE/],
] as const) {
  test(`an invalidation that cannot work is reported and does not reject: ${cause.source}`, async () => {
    const { writer, errors, done } = await startDesk();
    assert.equal(await done(writer.invalidate(code, params)), false);
    assert.match(errors.join(), cause);
  });
}

for (const [what, pattern, rows] of [
  ['a Date matches every day', { team: 1, day: new Date(0) }, [1, 1]],
  ['null matches every value', { team: 1, limit: null }, [1, 1]],
  ['a value spares the requests with another', { team: 1, limit: 6 }, [1, 0]],
] as const) {
  test(`in an invalidation, ${what}`, async () => {
    const { system, insert, writer, done, wait } = await startDesk();
    const { client } = system.client('a');
    const tables = [{ day: '2027-03-01' }, { limit: 5 }].map((more) => client.table(TICKETS, { team: 1, ...more }));
    await wait(100);
    insert(1);
    assert.equal(await done(writer.invalidate(TICKETS, pattern)), true);
    await wait(100);
    assert.deepEqual(
      tables.map(({ size }) => size),
      rows,
    );
  });
}

test('an edge refuses to invalidate a relayed query', async () => {
  const { system, done } = await startDesk('behind an edge');
  const request = system.client('b').client.request(0, { params: { do: 'invalidate', code: TICKETS } });
  await assert.rejects(done(request), /invalidate it at the upstream dispatcher/);
});

test('an invalidation waits one second for a dispatcher, and is delivered when that returns', async () => {
  const { system, insert, writer, errors, page, done, wait } = await startDesk('in a cluster');
  const table = system.client('a').client.table(TICKETS, { team: 1 });
  await page().open(1);
  system.nodes.get('b')!.process.kill();
  insert(1);
  const { now } = system.world;
  assert.equal(await done(writer.invalidate(TICKETS, { team: 1 })), false);
  assert.equal(Math.round((system.world.now - now) / 1000), 1);
  assert.match(errors.join(), /is delayed and will be repeated/);
  await wait(5000);
  await system.start('b');
  await wait(10_000);
  assert.equal(table.size, 1);
});

test('an invalidation takes another connected node if the first has crashed', async () => {
  const { system, insert, done, wait } = await startDesk('in a cluster');
  const table = system.client('a').client.table(TICKETS, { team: 1 });
  const { publisher } = system.publisher('b');
  publisher.on('error', () => {});
  await wait(100);
  publisher.offerAt(system.connection('a'));
  await wait(100);
  system.nodes.get('b')!.process.kill();
  await wait(SETTLED);
  insert(1);
  assert.equal(await done(publisher.invalidate(TICKETS, { team: 1 })), true);
  await wait(100);
  assert.equal(table.size, 1);
});

test('a node that may miss invalidations runs a query for each new subscriber, and every 5 seconds', async () => {
  const { system, insert, changed, done, wait } = await startDesk('in a cluster');
  const table = system.client('a').client.table(TICKETS, { team: 1 });
  await done(table.ready());
  system.cutOff('a');
  await wait(8000);
  insert(1);
  assert.deepEqual(await done(changed(1)), [true, true]);
  const late = system.client('a').client.table(TICKETS, { team: 1 });
  await done(late.ready());
  assert.equal(late.size, 1);
  insert(1);
  await done(changed(1));
  await wait(5100);
  assert.equal(table.size, 2);
});

test('a role may invalidate the services that it provides, and only failures are audited', async () => {
  const [backend, reader] = ['backend-token-0123456789', 'reader-token-0123456789'];
  const access = {
    roles: { backend: { provide: [1] }, reader: { subscribe: [1] } },
    tokens: [
      { name: 'backend', sha256: hash('sha256', backend), role: 'backend' },
      { name: 'reader', sha256: hash('sha256', reader), role: 'reader' },
    ],
  };
  const system = await MemorySystem.start(
    [1, 2].map((code) => ({ code, keep: 'last' })),
    { access },
  );
  const { dispatcher, runtime, network: transport } = system.server;
  const invalidate = (token: string, code: number) => {
    const provider = new Provider();
    provider.attach(
      new Connection({ context: runtime.context(), transport, addresses: [FRONT], log: silentLog, token }),
    );
    return Promise.all([provider.invalidate(code), system.advance(100)]).then(([result]) => result);
  };
  assert.deepEqual(
    [await invalidate(backend, 1), await invalidate(backend, 2), await invalidate(reader, 1)],
    [true, false, false],
  );
  const audit = dispatcher.admin.ask({ via: 'session', name: 'operator' }, { show: 'audit' });
  const [text] = await Promise.all([audit, system.advance(10)]);
  assert.deepEqual(
    JSON.parse(text).items.map(({ result }: { result: string }) => result),
    ['FORBIDDEN', 'FORBIDDEN'],
  );
});

test('a bound provider may invalidate only the services for which the dispatcher has dialed it', async () => {
  const system = await MemorySystem.start([
    { code: 1, keep: 'last', providers: [BACK] },
    { code: 2, keep: 'last' },
  ]);
  const provider = await system.bind(BACK);
  let value = 0;
  provider.provideQuery(1, () => ++value);
  await system.advance(3000);
  const seen: unknown[] = [];
  system.client().subscribe(1, {}, (message) => seen.push(message.json()));
  await system.advance(100);
  assert.deepEqual(
    [await settled(system, provider.invalidate(1)), await settled(system, provider.invalidate(2))],
    [true, false],
  );
  await system.advance(100);
  assert.deepEqual(seen, [1, 2]);
});

test('a node that has forgotten recent invalidations has a query run once more when it joins it', async () => {
  const { system, database, insert, writer, done, wait } = await startDesk('in a cluster');
  const open = async (node: string, team: number) => {
    const table = system.client(node).client.table(TICKETS, { team });
    await done(table.ready());
    await wait(100);
    return table;
  };
  const invalidateOthers = (count: number) =>
    done(Promise.all(Array.from({ length: count }, (_, at) => writer.invalidate(TICKETS, { team: 100 + at }))));
  /** Only node `a` has the provider, so it owns every query. */
  const runsOfJoining = async (team: number, invalidations: number, pause: number) => {
    insert(team);
    await open('a', team);
    await invalidateOthers(invalidations);
    await wait(pause);
    const before = database.runs.length;
    assert.equal((await open('b', team)).size, 1);
    return database.runs.slice(before).filter((each) => each === team).length;
  };
  assert.equal(await runsOfJoining(1, 1000, 0), 0);
  assert.equal(await runsOfJoining(2, 2100, 0), 1);
  assert.equal(await runsOfJoining(3, 2100, 10_100), 0);
});
