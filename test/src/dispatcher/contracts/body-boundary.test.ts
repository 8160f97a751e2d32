import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { call, command, defineContract, events, push, queue, type Schema, table } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import { Daemon } from '@trunkline/dispatcher/internal';
import { type Connection, silentLog } from '@trunkline/proto/internal';
import { Provider, push as pushEvent } from '@trunkline/publisher/core';
import { connect } from '@trunkline/subscriber';
import { Client, command as run } from '@trunkline/subscriber/core';
import { type } from 'arktype';
import * as z from 'zod';
import { ContractProvider } from '../../../../contract/dist/provider.js';
import { Boundary } from '../../../../dispatcher/dist/bodies/boundary.js';
import { FROM_SOURCE, start } from '../../python/programs.js';
import { ClusterSimulation } from '../../sim/cluster.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { trunkline } from '../../support/command.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { post } from '../../support/posts.js';
import { freePort } from '../../support/process-system.js';
import { pythonTool, requires } from '../../support/requirements.js';
import { CENTRE, EDGE } from '../../support/topologies.js';
import { until } from '../../support/wait.js';

const Id = z.object({ id: z.int() });
const Named = Id.extend({ name: z.string() });
const STAFF = 'the-token-of-the-staff';
const ADA = { id: 1, name: 'Ada', token: 'secret' };

const shopWith = (body: Schema<{ id: number }>) =>
  defineContract({
    rows: table(11, { body }),
    news: events(12, { body }),
    find: call(13, { body, cache: '1m' }),
    add: command(14, { body }),
    inbox: push(15, { body }),
    ping: call(16),
    jobs: queue(17, { body }),
    log: events(18, { body: z.string() }),
    note: push(19, { body: z.string() }),
  });

function fileOf(t: TestContext, body: Schema<{ id: number }>, hasQueue: boolean): string[] {
  const file = join(temporaryFolder(t), 'contract.json');
  const { jobs, ...live } = shopWith(body);
  writeFileSync(file, JSON.stringify(describeContract(hasQueue ? { ...live, jobs } : live)));
  return [file];
}

function sideOf(near: () => Connection, far: () => Connection, advance: () => Promise<unknown>) {
  const provider = new Provider();
  provider.attach(near());
  const done = async <Result>(promise: Promise<Result>) => {
    promise.catch(() => {});
    await advance();
    return promise;
  };
  /** Returns the bodies that a new subscriber receives, as they arrive. */
  const read = async (code: number) => {
    const texts: string[] = [];
    new Client(far()).subscribe(code, {}, (message) => void texts.push(message.text()));
    await advance();
    return texts;
  };
  return { provider, client: new Client(far()), nearClient: new Client(near()), advance, done, read };
}

async function relayed(
  t: TestContext,
  body: Schema<{ id: number }>,
  address = EDGE,
  services: object[] = [],
  atEdge = {},
) {
  const system = new MemoryRelays();
  const more = (each: typeof body) => ({ contracts: fileOf(t, each, services.length > 0) });
  await system.start(CENTRE, services, more(body));
  await system.start(EDGE, [{ code: '11-16', providers: [relayTo(CENTRE)] }], atEdge);
  const advance = () => system.advance(3000);
  const reload = (next: typeof body) => system.reload(CENTRE, services, more(next)).then(advance);
  const [near, far] = [() => system.dial(CENTRE), () => system.dial(address)];
  return { ...sideOf(near, far, advance), system, reload };
}

async function clustered(t: TestContext, body: Schema<{ id: number }>) {
  const cluster = new ClusterSimulation(1, { requests: 1, contracts: fileOf(t, body, false) });
  await cluster.converge();
  const [near, far] = [() => cluster.dial('a'), () => cluster.dial('b')];
  return sideOf(near, far, () => cluster.world.until(3000, 10, () => false));
}

const topologies = {
  'one dispatcher': (t: TestContext, body: Schema<{ id: number }>) => relayed(t, body, CENTRE),
  'an edge': relayed,
  'a cluster': clustered,
};

for (const [name, startTopology] of Object.entries(topologies)) {
  test(`undeclared fields of a plain provider are removed once, with ${name}`, async (t) => {
    const { provider, client, nearClient, advance, done, read } = await startTopology(t, Id);
    const inspected = t.mock.method(Boundary.prototype, 'text');
    provider.provideTable(11, (rows) => rows.replace([ADA, { id: 2 }], ({ id }) => id));
    provider.provide(12, (stream) => void stream.respond(ADA));
    for (const code of [13, 14, 16]) provider.provideCall(code, () => ADA);
    await advance();
    for (const _ of ['live', 'retained']) {
      assert.deepEqual(await read(11), ['{"id":1}', '{"id":2}']);
      assert.deepEqual(await read(12), ['{"id":1}']);
      assert.equal((await done(client.request(13))).text(), '{"id":1}');
      assert.equal((await done(run(nearClient, 14, { execution: 'k' }))).text(), '{"id":1}');
    }
    assert.equal((await done(client.request(16))).text(), '');
    await done(pushEvent(provider, 15, ADA));
    assert.deepEqual(await read(15), ['{"id":1}']);
    const sent = inspected.mock.calls.filter(({ arguments: [text] }) => text !== '{"id":1}');
    assert.deepEqual([sent.length, inspected.mock.callCount()], [7, 8], 'only the kept outcome is inspected again');
  });
}

test('a recording has no undeclared fields, but a job is stored as written', async (t) => {
  const services = [
    { name: 'inbox', record: { queue: 17 } },
    { name: 'jobs', storage: 'memory' },
  ];
  const { provider, client, advance, done } = await relayed(t, Id, CENTRE, services);
  const texts: string[] = [];
  client.consume(17, { group: 'workers' }, (job) => void texts.push(job.text()));
  await done(pushEvent(provider, 15, ADA));
  await done(provider.publish(17, ADA));
  await advance();
  assert.deepEqual(texts.slice(-2), ['{"id":1}', JSON.stringify(ADA)]);
});

test('a sender with the same body is not inspected, unlike one with another version or ArkType', async (t) => {
  const inspected = t.mock.method(Boundary.prototype, 'message');
  const ark = type({ id: 'number' });
  for (const [own, atDispatcher, count] of [
    [Id, Id, 0],
    [Named, Id, 2],
    [ark, ark, 2],
  ] as const) {
    const { provider, client, done, read } = await relayed(t, atDispatcher, CENTRE);
    const [shop, sender] = [shopWith(own), new ContractProvider(provider)];
    inspected.mock.resetCalls();
    sender.provideCall(shop.find, () => ADA);
    assert.equal((await done(client.request(13))).text(), '{"id":1}');
    await done(sender.push(shop.inbox, ADA));
    assert.deepEqual([await read(15), inspected.mock.callCount()], [['{"id":1}'], count]);
  }
});

test('a plain handler does not inherit the statement of a contract handler', async (t) => {
  const { provider, client, advance, done, read } = await relayed(t, Id, CENTRE);
  const [shop, sender] = [shopWith(Id), new ContractProvider(provider)];
  let send = () => {};
  provider.provide({ from: 12, to: 13 }, (stream) => {
    if (stream.code === 13) return ADA;
    send = () => void stream.respond(ADA);
    return void stream.live();
  });
  const texts = await read(12);
  sender.provide(shop.news, () => {});
  await sender.provideCall(shop.find, () => ADA).withdraw();
  await advance();
  send();
  assert.deepEqual([(await done(client.request(13))).text(), texts], ['{"id":1}', ['{"id":1}']]);
});

test('an event that does not fit is a gap, and its handler keeps running', async (t) => {
  const { provider, client, advance } = await relayed(t, Id);
  provider.provide(12, (stream) => {
    for (const body of [ADA, 'Warning', { id: 2 }]) stream.respond(body);
  });
  const seen: string[] = [];
  client.subscribe(12, {}, (message) => void seen.push(message.text())).on('gap', () => void seen.push('gap'));
  for (let round = 0; round < 5; round++) await advance();
  assert.deepEqual(seen, ['{"id":1}', 'gap', '{"id":2}']);
});

test('a response that does not fit fails like an exception of its handler', async (t) => {
  const { provider, client, advance, done } = await relayed(t, Id, CENTRE);
  let second: unknown = [ADA];
  provider.provideTable(11, (rows) =>
    rows.replace([
      [1, ADA],
      [2, second],
    ]),
  );
  for (const code of [13, 14]) provider.provideCall(code, () => [ADA]);
  const rows = client.table(11);
  await assert.rejects(done(client.request(13)), { code: 'HANDLER_FAILED', message: /body is an array/ });
  await assert.rejects(done(run(client, 14)), { code: 'OUTCOME_UNKNOWN', message: /body is an array/ });
  await assert.rejects(done(pushEvent(provider, 15, 'token=secret')), { code: 'BODY_INVALID' });
  assert.equal(rows.status, 'loading');
  second = { id: 2 };
  for (let round = 0; round < 20; round++) await advance();
  assert.deepEqual([rows.status, [...rows.values()]], ['live', [{ id: 1 }, { id: 2 }]]);
});

for (const address of [CENTRE, EDGE]) {
  test(`a reload applies another body to what is retained at ${address}`, async (t) => {
    const { provider, client, nearClient, done, read, reload } = await relayed(t, Named, address);
    provider.provideTable(11, (rows) => rows.replace([ADA], ({ id }) => id));
    provider.provide(12, (stream) => void stream.respond(ADA));
    for (const code of [13, 14]) provider.provideCall(code, () => ADA);
    const rows = client.table(11);
    await done(pushEvent(provider, 15, ADA));
    const readAll = async () => [
      ...[await read(11), await read(12), await read(15)].flat(),
      (await done(client.request(13))).text(),
      (await done(run(nearClient, 14, { execution: 'k' }))).text(),
    ];
    assert.deepEqual(await readAll(), Array(5).fill('{"id":1,"name":"Ada"}'));
    await reload(Id);
    assert.deepEqual(await readAll(), Array(5).fill('{"id":1}'));
    assert.deepEqual([...rows.values()], [{ id: 1 }]);
    await reload(Named);
    assert.deepEqual([rows.status, [...rows.values()]], ['live', [{ id: 1, name: 'Ada' }]]);
  });
}

test('an edge without the contract refuses a role whose filter reads a removed field', async (t) => {
  for (const filter of ['!has(body.name)', '!has(attrs.name)']) {
    const access = { anonymous: 'visitor', roles: { visitor: { subscribe: [12], filter } } };
    const { provider, client, advance, reload } = await relayed(t, Named, EDGE, [], { access });
    let send = (_: object) => {};
    provider.provide(12, (stream) => {
      send = (body) => void stream.respond(body, { attrs: { ...body }, derived: true });
      stream.live();
    });
    const seen: string[] = [];
    const subscribe = () => {
      const subscription = client.subscribe(12, {}, (message) => void seen.push(message.text()));
      subscription.on('end', ({ code }) => void seen.push(code));
      subscription.on('error', () => {});
    };
    subscribe();
    await advance();
    for (const body of [ADA, { id: 2 }]) send(body);
    await advance();
    await reload(Id);
    subscribe();
    await advance();
    send(ADA);
    await advance();
    assert.deepEqual(seen, ['{"id":2}', 'FORBIDDEN', 'FORBIDDEN']);
  }
});

test('an edge refuses a role whose filter can match without attributes, if the source sets none', async () => {
  const system = new MemoryRelays();
  const serviceOf = (more: object) => [{ code: 1, providers: 'dynamic', source: { command: ['notes'], ...more } }];
  const access = { anonymous: 'visitor', roles: { visitor: { subscribe: [1], filter: '!has(attrs.internal)' } } };
  await system.start(CENTRE, serviceOf({}));
  await system.start(EDGE, [{ code: 1, providers: [relayTo(CENTRE)] }], { access });
  const ends: string[] = [];
  const subscribe = async () => {
    const subscription = new Client(system.dial(EDGE)).subscribe(1, {}, () => {});
    subscription.on('end', ({ code }) => void ends.push(code));
    subscription.on('error', () => {});
    await system.advance(3000);
  };
  await subscribe();
  assert.deepEqual(ends, []);
  await system.reload(CENTRE, serviceOf({ body: '' }));
  await subscribe();
  assert.deepEqual(ends, ['FORBIDDEN', 'FORBIDDEN']);
});

for (const address of [CENTRE, EDGE]) {
  test(`a role at ${address} is refused if its filter reads an attribute that is copied and removed`, async (t) => {
    for (const [name, derived, expected] of [
      ['name', true, ['FORBIDDEN', 'FORBIDDEN']],
      ['name', false, ['{"id":1}', '{"id":1}']],
      ['id', true, ['{"id":1}', '{"id":1}']],
    ] as const) {
      const roles = { visitor: { subscribe: [12], filter: `has(attrs.${name})` } };
      const acknowledge = [{ finding: 'any-user', role: 'visitor' }];
      const guarded = { access: { anonymous: 'visitor', roles }, tokens: [STAFF], acknowledge };
      const system = new MemoryRelays();
      await system.start(CENTRE, [], { contracts: fileOf(t, Id, false), ...guarded });
      await system.start(EDGE, [{ code: 12, providers: [{ ...relayTo(CENTRE), token: STAFF }] }], guarded);
      const provider = new Provider();
      provider.attach(system.dial(CENTRE, { token: STAFF }));
      provider.provide(12, (stream) => void stream.respond(ADA, { attrs: ADA, derived }));
      const seen: string[] = [];
      // The first visitor opens the stream, and the second finds it open.
      for (const _ of expected) {
        const subscription = new Client(system.dial(address)).subscribe(12, {}, (each) => void seen.push(each.text()));
        subscription.on('end', ({ code }) => void seen.push(code));
        subscription.on('error', () => {});
        new Client(system.dial(address, { token: STAFF })).subscribe(12, {}, () => {});
        await system.advance(3000);
      }
      assert.deepEqual(seen, expected);
    }
  });
}

test('a reload removes the derived attributes of retained responses, but not those that a sender has set', async (t) => {
  const { provider, client, advance, reload } = await relayed(t, Named);
  provider.provide(12, (stream) => {
    for (const derived of [true, false]) stream.respond(ADA, { attrs: ADA, derived });
  });
  const read = async () => {
    const names: string[] = [];
    client.subscribe(12, {}, ({ attrs }) => void names.push(Object.keys(attrs).join()));
    await advance();
    return names;
  };
  assert.deepEqual(await read(), ['id,name', 'id,name,token']);
  await reload(Id);
  assert.deepEqual(await read(), ['id', 'id,name,token']);
});

async function startDaemon(t: TestContext) {
  const http = `127.0.0.1:${await freePort()}`;
  const log = { ...silentLog, level: 'info' };
  const daemon = await Daemon.start({ configuration: { contracts: fileOf(t, Id, false), http }, log });
  t.after(() => daemon.stop());
  const client = await connect(daemon.address, { log: silentLog });
  t.after(() => client.close());
  return { http, client, address: daemon.address };
}

test('undeclared fields of an HTTP post are removed, and a post that does not fit is refused', async (t) => {
  const { http, client } = await startDaemon(t);
  const url = `http://${http}/services/inbox/publish`;
  assert.equal((await post(url, JSON.stringify([ADA]))).status, 400);
  assert.equal((await post(url, '{"token":"secret","id":9007199254740993}')).status, 200);
  const texts: string[] = [];
  client.subscribe(15, {}, (message) => void texts.push(message.text()));
  await until(() => texts.length > 0, 'the event');
  assert.deepEqual(texts, ['{"id":9007199254740993}']);
});

test('posted text arrives as a string if the contract declares one', async (t) => {
  const { http, client } = await startDaemon(t);
  const values: unknown[] = [];
  await post(`http://${http}/services/note/publish`, '{"body":"shipped"}\n{"body":"123"}\n{"body":"a","json":true}', {
    'content-type': 'application/x-ndjson',
  });
  client.subscribe(19, {}, (message) => void values.push(message.text()));
  await until(() => values.length === 3, 'the events');
  assert.deepEqual(values, ['"shipped"', '"123"', '"a"']);
});

test('a line of trunkline provide has only declared attributes, or is a string', async (t) => {
  const { client, address } = await startDaemon(t);
  const command = [process.execPath, '-p', `atob("${btoa(JSON.stringify(ADA))}")`];
  const running = trunkline(t, ['provide', '12-18', '--connect', address, '--', ...command]);
  await running.until(() => running.out.includes('-- providing'), 'the provider is ready');
  for (const [code, ...expected] of [
    [12, { id: 1 }, ['id']],
    [13, { id: 1 }, ['id']],
    [16, undefined, []],
    [18, JSON.stringify(ADA), []],
  ] as const) {
    const received: unknown[] = [];
    client.subscribe(code, {}, (message) => void received.push(message.json(), Object.keys(message.attrs)));
    await until(() => received.length > 0, 'the line');
    assert.deepEqual(received, expected);
  }
});

test('undeclared fields of a Python program are removed', requires('python-tools'), async (t) => {
  const { client, address } = await startDaemon(t);
  const program = `
import asyncio, trunkline
async def main():
    async with trunkline.connect("${address}") as client:
        @client.provide(13)
        async def find():
            return {"id": 1, "token": "secret"}
        await client.serve_forever()
asyncio.run(main())`;
  start(t, [pythonTool('python'), '-c', program], { env: FROM_SOURCE });
  assert.deepEqual((await client.request(13, { timeoutMs: 60_000 })).json(), { id: 1 });
});
