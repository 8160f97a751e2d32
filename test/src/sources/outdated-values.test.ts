// What subscribers see of the values that a source sends during an outage, on a virtual clock.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { HttpServiceDefinition } from '@trunkline/dispatcher/internal';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { TopicState } from '../../../dispatcher/dist/sources/process/feed/topic-state.js';
import { Outlet } from '../../../dispatcher/dist/sources/process/outlet.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { CODE, observe, type Topology, topologies } from '../support/topologies.js';
import { definitionOf, stringParams } from './harness.js';
import { RecordingSubscription, SimulatedApi } from './simulated-api.js';

const rows = (bodies: Record<string, string>) => new Map(Object.entries(bodies));
const value = (body: string) => rows({ '': body });

/** Opens a stream whose request has yet to be accepted, and whose credit the test controls. */
async function open({ provide, client, advance }: Topology) {
  const requests = await provide(() => new Promise(() => {}));
  const seen = observe(client().subscribe(CODE));
  await advance(200);
  const request = requests[0]!;
  const credit = new RecordingSubscription();
  const { respond } = request;
  request.respond = (body, options) => credit.respond('', {}) && respond(body, options);
  request.drained = () => credit.drained();
  const outlet = new Outlet(request, {} as HttpServiceDefinition);
  outlet.load.begin();
  /** Returns what has arrived since the last call. */
  const news = async () => {
    await advance(200);
    return seen.splice(0);
  };
  return { outlet, credit, news };
}

for (const [where, start] of topologies) {
  test(`an outdated value arrives as stale, and the next one as live, ${where}`, async () => {
    const system = await start({ keep: 'last' }, { keep: 'last' });
    const { outlet, credit, news } = await open(system);
    outlet.setState(value('1'), 'down');
    assert.deepEqual(await news(), ['stale: down', '1']);
    credit.credit = 0;
    outlet.setState(value('2'), undefined);
    const late = observe(system.client().subscribe(CODE));
    assert.deepEqual([await news(), late], [[], ['stale: down', '1']]);
    await credit.grant(1);
    assert.deepEqual(await news(), ['live', '2']);
  });

  test(`outdated rows that wait for credit arrive as stale ${where}`, async () => {
    const { outlet, credit, news } = await open(await start({ keep: 'lastPerKey' }));
    credit.credit = 1;
    outlet.setState(rows({ a: '1', b: '2', c: '3' }), 'down');
    await credit.grant(1);
    assert.deepEqual(await news(), ['stale: down', '1', '2']);
    await credit.grant(0);
    outlet.setState(rows({ a: '1', b: '2', c: '4' }), undefined);
    await credit.grant(1);
    assert.deepEqual(await news(), ['live', '4']);
  });

  test(`a table is stale until its last outdated row has been replaced ${where}`, async () => {
    const system = await start({ keep: 'lastPerKey' }, { keep: 'lastPerKey' });
    const { outlet, credit, news } = await open(system);
    const table = system.client().table(CODE);
    outlet.setState(rows({ a: '1', b: '1', c: '1' }), 'down');
    await news();
    assert.deepEqual([table.status, table.size], ['stale', 3]);
    credit.credit = 1;
    outlet.setState(rows({ a: '2', b: '2', c: '1' }), undefined);
    assert.deepEqual([await news(), table.status], [['live', '2'], 'stale']);
    await credit.grant(1);
    await system.advance(10_000);
    assert.deepEqual([await news(), table.status, ...table.values()], [['2'], 'live', 2, 2, 1]);
  });

  test(`a stream that starts during a feed's outage gets the earlier values as stale ${where}`, async () => {
    const { outlet, news } = await open(await start({ keep: 'lastPerKey' }));
    const clock = { now: () => 0 };
    const context = { clock, timers: new Timers(clock), log: silentLog, redact: String };
    const parts = { context, statistics: new SourceStatistics('feed', context), retained: { bytes: 0 } };
    const topic = new TopicState({ retention: { keep: 'lastPerKey', maxKept: undefined } }, parts);
    for (const key of ['a', 'b']) topic.deliver({ topic: undefined, key, body: '1' });
    topic.setProblem('down');
    topic.add(outlet);
    assert.deepEqual(await news(), ['stale: down', '1', '1']);
    topic.deliver({ topic: undefined, key: 'a', body: '2' });
    assert.deepEqual(await news(), ['live', '2']);
  });

  test(`an outdated answer is not cached ${where}`, async () => {
    const system = await start({ cache: '1m', deadline: '1h' }, { cache: '1m' });
    const { outlet, news } = await open(system);
    outlet.setState(value('1'), 'down');
    await outlet.complete();
    assert.deepEqual(await news(), ['stale: down', '1', 'end COMPLETED']);
    const late = observe(system.client().subscribe(CODE));
    await news();
    assert.deepEqual(late, []);
  });
}

test('a stream that a reload moves to another poll gets its overdue value as stale', async () => {
  const api = new SimulatedApi({ budget: '2/1d', burst: 2 }, { every: '10s' });
  const serviceAt = (path: string) =>
    definitionOf({
      sources: { api: { http: 'http://127.0.0.1', budget: '1/1s' } },
      services: [{ code: 2, params: stringParams('id'), source: { name: 'api', path, every: '10s' } }],
    }).services[0] as HttpServiceDefinition;
  api.answer = ({ path }) => ({ body: path === '/1' ? '"old"' : '"new"' });
  const first = api.subscribe(1);
  await api.run(1);
  first.leave();
  await api.run(10);
  const moved = new RecordingSubscription({ id: '1' });
  Object.assign(moved, { reportOutdated: () => moved.events.push('outdated') });
  const outlet = moved.outlet();
  const leave = api.source.join(serviceAt('/v2/{id}'), outlet);
  await api.run(1);
  api.subscribe(1);
  leave();
  outlet.isOutdated = true;
  api.source.join(serviceAt('/{id}'), outlet);
  assert.match(moved.events.join(), /^"new",outdated,"old",stale/);
});
