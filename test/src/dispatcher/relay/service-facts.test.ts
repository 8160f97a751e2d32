// What a dispatcher reports about its services, and the warnings of its edges (PROTOCOL.md §48).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { pushed } from '../../support/pushed.js';
import { CENTRE, EDGE } from '../../support/topologies.js';

const SECOND = 'tcp://127.0.0.1:7420';
const EVENTS = { serves: 'events', keep: { ring: 10 } };
const CALLS = { serves: 'calls', deadline: '5s' };

const losses = ({ warnings }: MemoryRelays) =>
  warnings.filter((line) => line.includes('lose something')).map((line) => line.replace(/.* provides: /, ''));

async function connect(central: object[], atEdge: object) {
  const system = new MemoryRelays();
  await system.start(CENTRE, central);
  const edge = (options: object) => [{ code: '1-999', providers: [relayTo(CENTRE)], ...options }];
  await system.start(EDGE, edge(atEdge));
  await system.advance(500);
  return { system, reloadEdge: (options: object) => system.reload(EDGE, edge(options)) };
}

for (const [central, edge, expected] of [
  [EVENTS, { keep: 'last' }, /^"keep" is "last" here, .*: remove it$/],
  [EVENTS, { keep: 'none' }, /^"keep" is "none" here/],
  [EVENTS, { keep: { ring: 9 } }, /^"keep" is \{"ring": 9\} here/],
  [{ serves: 'events' }, { keep: 'last' }, /^"keep" is "last" here, so an old event/],
  [pushed, { keep: 'last' }, /miss responses/],
  [{ keep: 'last' }, { keep: 'none' }, /no current value: remove it$/],
  [{ keep: 'lastPerKey' }, { keep: 'last' }, /lack rows: remove it$/],
  [{ keep: 'lastPerKey' }, { keep: { lastPerKey: 10_000 } }, /lack rows/],
  [EVENTS, { keep: EVENTS.keep, cache: '1m' }, /^"cache"/],
  [EVENTS, { keep: EVENTS.keep, overflow: ['latest'] }],
  [EVENTS, { returnHandlers: ['latest'] }],
  [CALLS, { retry: true }, /^"retry"/],
  [EVENTS, { keep: { ring: 10 }, retry: true }],
  [{ serves: 'events' }, {}],
  [EVENTS, {}],
  [{ keep: 'last' }, {}],
  [{ keep: 'last' }, { keep: 'lastPerKey' }],
  [{ keep: 'lastPerKey' }, { keep: 'lastPerKey' }],
  [CALLS, { keep: 'last', failoverAfter: '5s' }],
  [{}, { keep: 'last', cache: '1m', retry: true }],
] as const) {
  const verb = expected === undefined ? 'does not warn' : 'warns';
  test(`an edge with ${JSON.stringify(edge)} ${verb} of a service with ${JSON.stringify(central)}`, async () => {
    const { system } = await connect([{ code: 7, ...central }], edge);
    assert.equal(losses(system).length, expected === undefined ? 0 : 1);
    if (expected !== undefined) assert.match(losses(system)[0]!, expected);
  });
}

test('an edge warns once per central service, and again only after a reload has changed the loss', async () => {
  const central = [
    { code: '1-9', ...EVENTS },
    { code: 5, keep: 'last' },
    { code: 20, ...EVENTS },
    { code: 1000, ...EVENTS },
  ];
  const { system, reloadEdge } = await connect(central, { keep: 'last' });
  assert.equal(losses(system).length, 2);
  system.network.cut(CENTRE);
  await system.settle();
  system.network.restore(CENTRE);
  await system.advance(10_000);
  await reloadEdge({ keep: 'last', linger: '1s' });
  assert.equal(losses(system).length, 2);
  await reloadEdge({ keep: EVENTS.keep });
  await system.reload(CENTRE, [...central, { code: 30, keep: 'lastPerKey' }]);
  assert.match(losses(system).slice(2).join('\n'), /^[^\n]*lack rows[^\n]*$/);
  await reloadEdge({ keep: 'last' });
  assert.equal(losses(system).length, 6);
});

test('an edge names at most 100 services at a time', async () => {
  const central = Array.from({ length: 150 }, (_, index) => ({ code: index + 1, keep: 'last' }));
  const { system } = await connect(central, { keep: 'none' });
  assert.equal(losses(system).length, 101);
  assert.match(losses(system).at(-1)!, /further relayed services/);
});

async function factsAt(system: MemoryRelays, address: string, { sequence = 1, limits = {} } = {}) {
  const peer = await system.peer(address, limits);
  peer.session.send({ type: Type.ROUTES, sequence });
  await system.settle();
  return () => payload.routes.decode(peer.received.findLast(({ type }) => type === 'ROUTES')!.raw).services ?? [];
}

const summary = (facts: payload.ServiceFacts[]) =>
  facts.map(({ from, to, serves, keep }) => `${from}-${to} ${serves} ${keep}`);

test('an edge passes on the declarations of its central dispatcher, with its own retention', async () => {
  const central = [
    { code: 5, ...CALLS },
    { code: 6, keep: 'lastPerKey' },
    { code: 7, serves: 'commands', deadline: '5s' },
    { code: 999, ...pushed },
  ];
  const { system } = await connect(central, { keep: 'last' });
  assert.deepEqual(summary((await factsAt(system, EDGE))()), [
    '1-4  last',
    '5-5 calls last',
    '6-6  last',
    '7-998  last',
    '999-999 events last',
  ]);
  assert.deepEqual((await factsAt(system, EDGE, { sequence: 0 }))(), []);
});

test('the facts cover only the codes of the role, also after a reload', async () => {
  const system = new MemoryRelays();
  const services = [
    { code: '1-9', ...EVENTS },
    { code: 20, ...CALLS },
  ];
  const access = (subscribe: unknown[]) => ({
    access: { anonymous: 'edge', roles: { edge: { subscribe } } },
  });
  await system.start(SECOND, services, access(['3-4']));
  const facts = await factsAt(system, SECOND);
  assert.deepEqual(summary(facts()), ['3-4 events ring']);
  await system.reload(SECOND, services, access([20]));
  assert.deepEqual(summary(facts()), ['20-20 calls none']);
});

test('the facts end only at the size limit of the edge, which is logged', async () => {
  const system = new MemoryRelays();
  await system.start(
    CENTRE,
    Array.from({ length: 10_050 }, (_, index) => ({ code: index + 1, keep: 'last' })),
  );
  assert.equal((await factsAt(system, CENTRE))().length, 10_050);
  assert.deepEqual(system.errors.get(CENTRE), []);
  const { length } = (await factsAt(system, CENTRE, { limits: { maxMessage: 65_536 } }))();
  assert.ok(length > 500 && length < 10_000, `${length} ranges`);
  assert.match(system.errors.get(CENTRE)!.join(), /too large for an edge/);
});
