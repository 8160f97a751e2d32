// A backlog in an outbox or on a link. The tests in subscriber/late-readers.test.ts have it in the SDK.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, payload, type SessionLimits, silentLog, Type } from '@trunkline/proto/internal';
import { Provider, type Subscription as Request } from '@trunkline/publisher/core';
import { Client, type SubscribeOptions } from '@trunkline/subscriber/core';
import { StreamMember } from '../../../../dispatcher/dist/streams/delivery/member.js';
import { pause, Reading, type Tick, Ticker } from '../../support/late-readers.js';
import { MemoryCluster } from '../../support/memory-cluster.js';
import { ADDRESS, configure, NODE_SCHEME, noHandlers } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE } from '../../support/topologies.js';

const VALUE = { keep: 'last' };
const TABLE = { keep: 'lastPerKey', loadWait: '0s' };
/** One response of `BYTES` per 100 ms is three times the `SPEED` of a slow link, in bytes per second. */
const BYTES = 9000;
const SPEED = 30_000;

interface World {
  readonly provider: Connection;
  connect(limits?: Partial<SessionLimits>): Connection;
  /** Returns the upstream end of the link that carries a client's responses slowly. */
  link(client: Client): MemoryLink;
  advance(ms: number): Promise<void>;
}

const ownLink = ({ connection }: Client) => (connection.session!.link as MemoryLink).peer!;

async function single(service: object, more: object = {}, isPage = false): Promise<World & { system: MemoryRelays }> {
  const system = new MemoryRelays();
  const { runtime, network } = system;
  await system.start(CENTRE, [{ code: CODE, ...service }], more);
  const provider = system.dial(CENTRE);
  await system.settle();
  if (isPage) runtime.pageSpeed = Number.POSITIVE_INFINITY;
  const connect = (limits = {}, address = CENTRE) =>
    new Connection({ context: runtime.context(limits), transport: network, addresses: [address], log: silentLog });
  return { system, provider, connect, link: ownLink, advance: (ms) => system.advance(ms) };
}

async function behindEdge(service: object, atEdge: object = {}, others: object[] = []): Promise<World> {
  const world = await single(service);
  const { system } = world;
  await system.start(EDGE, [{ code: CODE, ...atEdge, providers: [relayTo(CENTRE)] }, ...others]);
  return { ...world, connect: () => system.dial(EDGE), link: () => system.network.links(CENTRE).at(-1)!.peer! };
}

class Cluster extends MemoryCluster {
  static async open(service: object): Promise<Cluster> {
    const cluster = new Cluster(configure([{ code: CODE, ...service }]), noHandlers);
    await cluster.launch();
    return cluster;
  }
}

async function inCluster(service: object): Promise<World> {
  const cluster = await Cluster.open(service);
  const { runtime } = cluster;
  const dial = (transport: Connection['options']['transport']) =>
    new Connection({ context: runtime.context(), transport, addresses: [ADDRESS], log: silentLog });
  return {
    provider: dial(cluster.providerNetwork),
    connect: () => dial(cluster.network),
    link: () => cluster.nodeNetwork!.links(`${NODE_SCHEME}owner`)[0]!.peer!,
    advance: (ms) => runtime.advance(ms),
  };
}

async function open(world: World, limits?: Partial<SessionLimits>) {
  const requests: Request[] = [];
  const provider = new Provider();
  provider.provide(CODE, (request) => {
    requests.push(request);
    request.live();
  });
  provider.attach(world.provider);
  const client = new Client(world.connect(limits));
  const { clock } = client.connection.context;
  await world.advance(500);
  return {
    ...world,
    client,
    requests,
    ticker: new Ticker(() => requests.at(-1)!, clock, world.advance),
    read: (options: SubscribeOptions = {}) => new Reading(clock, client.subscribe(CODE, options)),
    async slowDown() {
      await world.advance(1000);
      world.link(client).bytesPerSecond = SPEED;
    },
  };
}

const links: readonly (readonly [string, (service: object) => Promise<World>])[] = [
  ['a TCP connection', single],
  ['a WebSocket', (service) => single(service, {}, true)],
  ['the link of an edge', behindEdge],
  ['the link between two nodes', inCluster],
];

for (const [link, start] of links) {
  test(`a value skips its backlog on ${link}, and is current soon after the overload`, async () => {
    const { read, ticker, slowDown, advance } = await open(await start(VALUE));
    const reading = read().listen();
    await slowDown();
    await ticker.run(24_000, () => ticker.send('', BYTES));
    await advance(7000);
    assert.ok(reading.oldestLive <= 8000, `a live value was ${reading.oldestLive} ms old`);
    assert.deepEqual([reading.numbers.at(-1), reading.subscription.state], [ticker.sent, 'live']);
    assert.deepEqual(new Set(reading.gaps), new Set(['skipped']));
    assert.equal(reading.numbers.length + reading.skipped, ticker.sent);
  });

  test(`a table converges without a reload on ${link}, with and without a filter`, async (t) => {
    const { client, ticker, slowDown, advance } = await open(await start(TABLE));
    const all = client.table<Tick>(CODE);
    const even = client.table<Tick>(CODE, undefined, { filter: 'body.number % 2 == 0' });
    await slowDown();
    const sent = t.mock.method(client.connection.session!, 'sendWritten');
    await ticker.run(24_000, (index) => {
      for (const step of [0, 1, 2]) ticker.send(`row ${(index * 3 + step) % 17}`, BYTES / 3);
      ticker.remove(`row ${(index * 5) % 17}`);
    });
    await advance(12_000);
    const numbersOf = (table: typeof all) => new Map([...table].map(([key, { number }]) => [key, number]));
    assert.deepEqual(numbersOf(all), ticker.rows);
    assert.deepEqual(numbersOf(even), new Map([...ticker.rows].filter(([, number]) => number % 2 === 0)));
    assert.deepEqual([all.status, even.status, sent.mock.callCount()], ['live', 'live', 0]);
  });

  test(`${link} skips nothing for a reader with the policy disconnect, until it has left`, async () => {
    const { read, ticker, slowDown, advance } = await open(await start(VALUE));
    const plain = read().listen();
    await advance(1000);
    const strict = read({ overflow: 'disconnect' }).listen();
    await slowDown();
    await ticker.run(6000, () => ticker.send('', BYTES));
    await advance(36_000);
    assert.deepEqual([strict.numbers.length, strict.gaps], [60, []]);
    await strict.subscription.close();
    await advance(1000);
    await ticker.run(12_000, () => ticker.send('', BYTES));
    await advance(7000);
    assert.equal(plain.numbers.at(-1), ticker.sent);
  });

  test(`${link} skips no events`, async () => {
    const { read, ticker, slowDown, advance } = await open(await start({}));
    const reading = read().listen();
    await slowDown();
    await ticker.run(6000, () => ticker.send('', BYTES));
    await advance(15_000);
    assert.deepEqual([reading.numbers.length, reading.gaps], [60, []]);
  });
}

const needsAll: readonly (readonly [string, object, SubscribeOptions, object[]])[] = [
  ['a group', {}, { return: 'group', group: 'workers' }, []],
  ['a ring', { keep: { ring: 100 } }, {}, []],
  [
    'a recording',
    { record: { queue: 9, params: 'active' } },
    { overflow: 'latest' },
    [{ code: 9, kind: 'queue', storage: 'memory' }],
  ],
];

for (const [what, atEdge, options, others] of needsAll) {
  test(`the link of an edge skips nothing for ${what}`, async () => {
    const { read, ticker, slowDown, advance } = await open(await behindEdge(VALUE, atEdge, others));
    const reading = read(options).listen();
    await slowDown();
    await ticker.run(6000, () => ticker.send('', BYTES));
    await advance(15_000);
    assert.deepEqual([reading.numbers.length, reading.gaps], [60, []]);
  });
}

test('an edge that retains the last of the central events skips none', async () => {
  const { client, read, ticker, advance } = await open(await behindEdge({}, VALUE));
  const reading = read().loop((number) => number === 1 && pause(client, 7000));
  await advance(500);
  await ticker.run(8000);
  assert.equal(reading.numbers.length, 80);
});

test("a source's feed skips only if its service sets keep, also behind an edge", async () => {
  const skips = async (source: object, own: object = {}) => {
    const sources = { api: { http: 'http://127.0.0.1:1', budget: '60/1m' } };
    const world = await single({ source, providers: 'dynamic', ...own }, { sources });
    await world.system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    const { client, ticker, advance } = await open({ ...world, connect: () => world.system.dial(EDGE) });
    const reading = new Reading(client.connection.context.clock, client.subscribe(CODE));
    reading.loop((number) => number === 1 && pause(client, 7000));
    await advance(500);
    await ticker.run(8000);
    assert.equal(reading.numbers.at(-1), ticker.sent);
    return reading.skipped > 0;
  };
  const feed = { name: 'api', path: '/feed', stream: 'sse' };
  assert.equal(await skips(feed), false);
  assert.equal(await skips(feed, VALUE), true);
  assert.equal(await skips({ ...feed, messages: { key: '/id' } }, { loadWait: '0s' }), true);
  assert.equal(await skips({ name: 'api', path: '/price', every: '1s' }), true);
});

test('a reader that is late in the SDK and in the outbox counts both delays', async () => {
  const { client, read, ticker, advance } = await open(await single(VALUE), { receiveWindow: 256 * 1024 });
  const reading = read().loop(() => pause(client, 300));
  await advance(500);
  await ticker.run(40_000, () => ticker.send('', BYTES));
  await advance(6000);
  assert.ok(reading.oldestLive <= 6000, `a live value was ${reading.oldestLive} ms old`);
  assert.equal(reading.numbers.at(-1), ticker.sent);
  assert.equal(reading.numbers.length + reading.skipped, ticker.sent);
});

test('deltas are rebuilt correctly across skips', async () => {
  const { client, read, ticker, advance } = await open(await single({ ...VALUE, delta: true }), {
    receiveWindow: 64 * 1024,
  });
  const reading = read().loop(() => pause(client, 300));
  await advance(500);
  const { session } = client.connection;
  await ticker.run(15_000, () => ticker.send('', BYTES));
  await advance(6000);
  assert.ok(reading.skipped > 0);
  assert.deepEqual([reading.numbers.at(-1), client.connection.session === session], [ticker.sent, true]);
});

test('a full outbox skips for a late reader before it drops a row that nothing replaces', async () => {
  const world = await single(TABLE, { session: { outbox: '128KiB' } });
  const { client, read, ticker, advance } = await open(world, { receiveWindow: 16 * 1024 });
  const reading = read().loop((number) => number === 1 && pause(client, 40_000));
  await advance(500);
  await ticker.run(40_000, (index) => ticker.send(index === 50 ? 'cold' : 'hot', 1000));
  await advance(2000);
  assert.deepEqual([reading.rows, new Set(reading.gaps)], [ticker.rows, new Set(['skipped'])]);
});

test('a filtered reader resumes without a loss after its outbox has skipped', async () => {
  const world = await single({ ...TABLE, linger: '1m' });
  const { client, read, ticker, slowDown, advance } = await open(world);
  const reading = read({ filter: 'key != "hidden"' }).listen();
  await slowDown();
  await ticker.run(12_000, (index) => ticker.send(`row ${index % 3}`, BYTES));
  await advance(8000);
  ownLink(client).cut();
  world.system.network.restore(CENTRE);
  await advance(3000);
  assert.ok(reading.states.includes('disconnected'));
  assert.deepEqual([reading.rows, new Set(reading.gaps)], [ticker.rows, new Set(['skipped'])]);
});

/** Connects a client that lists the features of 1.5.0, and that reads nothing until `resume`. */
async function stalledClientOf150(requests: readonly Partial<payload.Request>[], isRelay = false) {
  const world = await single(TABLE);
  const { ticker } = await open(world);
  const { encode } = payload.hello;
  payload.hello.encode = (hello) => encode({ ...hello, features: hello.features!.filter((name) => name !== 'skip') });
  const peer = await world.system.peer(CENTRE, { receiveWindow: 1024 }).finally(() => {
    payload.hello.encode = encode;
  });
  if (isRelay) peer.session.send({ type: Type.ROUTES });
  for (const [index, fields] of requests.entries())
    peer.session.send({ type: Type.REQUEST, code: CODE }, payload.request.encode({ ...fields, request: index + 1 }));
  await world.advance(100);
  peer.consuming = false;
  await ticker.run(8000, () => ticker.send('row', 1000));
  peer.resume();
  await world.advance(1000);
  const of = (type: string) => peer.received.filter((each) => each.type === type);
  return {
    responses: of('RESPONSE').filter(({ body }) => body !== '').length,
    gapsFor: of('GAP').map(({ fields }) => fields.request),
  };
}

test('the outbox skips for a client of 1.5.0, whose table gets no gap to reload for', async () => {
  const table = { removals: true, state: true };
  assert.deepEqual(await stalledClientOf150([{}]), { responses: 2, gapsFor: [0] });
  assert.deepEqual(await stalledClientOf150([table]), { responses: 2, gapsFor: [] });
  assert.deepEqual(await stalledClientOf150([table, {}]), { responses: 2, gapsFor: [2] });
});

test('the outbox skips nothing for a caller, an edge of 1.5.0, or what may be a Python table of 1.5.0', async () => {
  const whole = { responses: 80, gapsFor: [] };
  assert.deepEqual(await stalledClientOf150([{}, { call: true }]), whole);
  assert.deepEqual(await stalledClientOf150([{}], true), whole);
  assert.deepEqual(await stalledClientOf150([{ removals: true }]), whole);
});

test("accepting a request for a value does not walk the session's identical requests", async (t) => {
  const world = await single(VALUE);
  const provider = new Provider();
  provider.offerAt(world.provider);
  provider.provide(CODE, ({ respond }) => void respond(1));
  const client = new Client(world.connect());
  await world.advance(1000);
  const requests = t.mock.method(StreamMember.prototype, 'requests');
  const subscriptions = Array.from({ length: 1000 }, () => client.subscribe(CODE, {}, () => {}));
  await world.advance(1000);
  assert.deepEqual(new Set(subscriptions.map(({ state }) => state)), new Set(['live']));
  const walked = requests.mock.calls.reduce((sum, { result }) => sum + result!.length, 0);
  assert.ok(walked < 10 * subscriptions.length, `${walked} requests were walked`);
});
