import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import {
  CENTRE,
  CODE,
  EDGE,
  observe,
  type StartTopology,
  standalone,
  type Topology,
  topologies,
} from '../../support/topologies.js';

const CACHED = { cache: '20s', deadline: '1h', linger: '10s', retry: true };
const OUTER = 'tcp://127.0.0.1:7420';
const FAILED = 'end SESSION_LOST retryable';
/** Hides the responses with the key "x" from every client and relay. */
const RESTRICTED = {
  access: { roles: { guest: { subscribe: 'all', provide: 'all', filter: 'key != "x"' } }, anonymous: 'guest' },
};

/** Starts a dispatcher and a chain of relays, with clients at the last one. */
async function chain(options: object, edges: object[], more = {}) {
  const centre = await standalone(options, more);
  const addresses = [CENTRE, EDGE, OUTER];
  for (const [index, edge] of edges.entries())
    await centre.system.start(addresses[index + 1]!, [
      { code: CODE, ...edge, providers: [relayTo(addresses[index]!)] },
    ]);
  return { ...centre, client: () => new Client(centre.system.dial(addresses[edges.length]!)) };
}

const places: (readonly [string, StartTopology])[] = [
  ...topologies,
  ['at the owner node', (options) => topologies[2]![1](options).then((all) => ({ ...all, client: all.nearClient }))],
  ['through a relay that lingers and caches', (options) => chain(options, [options])],
  ['through two relays', (options) => chain(options, [{}, { linger: '10s' }])],
];

/** Sends responses whose keys are their first letters. */
function send(request: Request, texts: string): Request {
  for (const text of texts.split(' ')) request.respond(text, { key: text[0]! });
  return request;
}

const summary = (lines: string[]) =>
  lines
    .filter((line) => !/^(live|stale|disconnected)/.test(line))
    .join()
    .replace(/(gap [^,]*,)+/g, 'gap,');

/** Subscribes. `positions` has the position after each message. */
async function read({ client, advance }: Topology, options: object = {}) {
  const subscription = client().subscribe(CODE, options);
  const lines = observe(subscription);
  const positions: object[] = [];
  subscription.on('message', ({ sequence }) => positions.push({ after: sequence, epoch: subscription.epoch }));
  await advance(300);
  return { subscription, positions, seen: () => summary(lines) };
}

/** Reads the first responses of a run, and leaves. */
async function interrupt(topology: Topology, options: object = {}, texts = 'a1 a2') {
  const requests = await topology.provide();
  const { subscription, positions } = await read(topology, options);
  send(requests[0]!, texts);
  await topology.advance(300);
  void subscription.close();
  await topology.advance(300);
  const resume = async (start = positions.at(-1)) => {
    await topology.advance(300);
    return read(topology, { ...options, start });
  };
  return { requests, resume };
}

for (const [place, start] of places) {
  for (const keep of ['none', 'last', { ring: 2 }]) {
    const where = `${place}, keeping ${JSON.stringify(keep)}`;
    const begin = () => start({ ...CACHED, keep });

    test(`a subscriber that resumes a cached answer gets the rest ${where}`, async () => {
      const topology = await begin();
      const { requests, resume } = await interrupt(topology);
      send(requests[0]!, 'a3').respond('a4', { final: true });
      assert.equal((await resume()).seen(), 'a3,a4,end COMPLETED');
      const replay = await read(topology);
      assert.equal(replay.seen(), 'a1,a2,a3,a4,end COMPLETED');
      assert.equal((await resume(replay.positions[2])).seen(), 'a4,end COMPLETED');
      const atEnd = await resume(replay.positions[3]);
      assert.equal(atEnd.seen(), 'end COMPLETED');
      assert.equal(atEnd.subscription.sequence, replay.subscription.sequence);
      assert.equal(requests.length, 1);
    });

    test(`a subscriber with a filter resumes an answer before and after its end ${where}`, async () => {
      const { requests, resume } = await interrupt(await begin(), { filter: 'key == "a"' }, 'x1 a1 x2');
      send(requests[0]!, 'a2 x3');
      const midway = await resume();
      send(requests[0]!, 'a3').end();
      assert.equal((await resume()).seen(), 'a2,a3,end COMPLETED');
      assert.equal(midway.seen(), 'a2,a3,end COMPLETED');
    });

    test(`a position in an earlier stream's run gives a gap ${where}`, async () => {
      const topology = await begin();
      const { requests, resume } = await interrupt(topology);
      requests[0]!.end();
      await topology.advance(21_000);
      await read(topology);
      send(requests[1]!, 'b1 b2 b3').end();
      assert.match((await resume()).seen(), /gap,.*end SESSION_LOST/);
    });

    test(`after the handler has started over, only positions in the new run continue ${where}`, async () => {
      const topology = await begin();
      const { requests, resume } = await interrupt(topology);
      topology
        .nearClient()
        .subscribe(CODE, {}, () => {})
        .on('error', () => {});
      await topology.advance(300);
      requests[0]!.end({ code: 'HANDLER_FAILED', retryable: true });
      await topology.advance(3000);
      send(requests[1]!, 'b1');
      const midway = await resume();
      const other = await read(topology);
      send(requests[1]!, 'b2 b3').end();
      assert.equal((await resume()).seen(), `gap,b1,b2,b3,${FAILED}`);
      assert.equal(midway.seen(), `gap,b1,b2,b3,${FAILED}`);
      assert.equal((await resume(other.positions[0])).seen(), 'b2,b3,end COMPLETED');
      assert.equal((await read(topology)).seen(), 'b1,b2,b3,end COMPLETED');
    });
  }

  test(`a position beyond the cached answer gives a gap ${place}`, async () => {
    const topology = await start(CACHED);
    await topology.provide((request) => void send(request, 'a1 a2').end());
    const { sequence, epoch } = (await read(topology)).subscription;
    const beyond = { start: { after: sequence + 50, epoch } };
    assert.match((await read(topology, beyond)).seen(), /^gap,.*end SESSION_LOST/);
    const client = topology.client();
    observe(client.subscribe(CODE));
    const second = observe(client.subscribe(CODE, beyond));
    await topology.advance(300);
    assert.match(summary(second), /^gap,.*end SESSION_LOST/);
  });
}

for (const edges of [[], [{}], [{}, {}]]) {
  test(`an answer resumes under a role filter, with ${edges.length} relays`, async () => {
    const { requests, resume } = await interrupt(await chain(CACHED, edges, RESTRICTED), {}, 'x1 a1 x2 a2');
    send(requests[0]!, 'x3 a3').end();
    assert.equal((await resume()).seen(), 'a3,end COMPLETED');
  });
}

test('a changed role filter gives a gap', async () => {
  const topology = await chain(CACHED, [{}], RESTRICTED);
  const { requests, resume } = await interrupt(topology, {}, 'x1 a1');
  send(requests[0]!, 'a2').end();
  await topology.advance(300);
  const guest = { ...RESTRICTED.access.roles.guest, filter: 'key != "y"' };
  await topology.system.reload(CENTRE, [{ code: CODE, ...CACHED }], {
    access: { roles: { guest }, anonymous: 'guest' },
  });
  await topology.advance(3000);
  assert.match((await resume()).seen(), /gap,.*end SESSION_LOST/);
});

for (const [who, address] of [
  ['client', OUTER],
  ['relay', EDGE],
] as const) {
  test(`an answer that ends while a ${who} is disconnected arrives once`, async () => {
    const topology = await chain(CACHED, [{}, {}]);
    const requests = await topology.provide();
    const readers = [await read(topology), await read(topology, { start: 'live', filter: 'true' })];
    const call = topology.client().request(CODE);
    send(requests[0]!, 'a1 a2');
    await topology.advance(300);
    topology.system.network.cut(address);
    await topology.advance(300);
    send(requests[0]!, 'a3').end();
    await topology.advance(300);
    topology.system.network.restore(address);
    await topology.advance(5000);
    for (const { seen } of readers) assert.equal(seen(), 'a1,a2,a3,end COMPLETED');
    assert.equal((await call).text(), 'a3');
  });
}

test('a relay does not give the numbers of an interrupted repetition to another run', async () => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  const { system } = topology;
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)], linger: '1m' }]);
  const edge = { ...topology, client: () => new Client(system.dial(EDGE)) };
  let runs = 0;
  await topology.provide((request) => void send(request, ++runs === 1 ? 'a1 a2 a3' : 'b1 b2 b3 b4 b5').end());
  const { positions } = await read(edge);
  // The relay is accepted, and then receives nothing until its link breaks.
  const { registry } = system.dispatchers.get(CENTRE)!;
  const { open } = registry;
  registry.open = (...args) => Object.assign(open.apply(registry, args), { allLanes: () => [].values(), end() {} });
  const interrupted = await read(edge, { start: positions[1] });
  registry.open = open;
  registry.service(CODE)!.answers!.invalidate(CODE);
  for (const stream of [...registry.allStreams()]) stream.close();
  system.network.cut(CENTRE);
  await system.advance(300);
  system.network.restore(CENTRE);
  await system.advance(10_000);
  assert.equal(interrupted.seen(), `gap,b1,b2,b3,b4,b5,${FAILED}`);
  assert.equal((await read(edge, { start: positions[1] })).seen(), `gap,b1,b2,b3,b4,b5,${FAILED}`);
});
