import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Busiest, MAX_RECORDED } from '../../../../dispatcher/dist/admin/history/busiest.js';
import { History } from '../../../../dispatcher/dist/admin/history/history.js';
import type { Sample } from '../../../../dispatcher/dist/admin/history/metrics.js';
import { COARSE_STEP, FINE_STEP, Series } from '../../../../dispatcher/dist/admin/history/series.js';
import { mergedHistory } from '../../../../dispatcher/dist/admin/views/history.js';
import { Timeline } from '../../../../dispatcher/dist/core/timeline.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { settled, startQueueSystem } from '../../support/memory-queue-system.js';

const operator = { via: 'http', name: 'test' } as const;
const metrics = { backlog: 'level', cpu: 'peak' } as const;

test('a series keeps an hour of samples and a day of averages and peaks', () => {
  const series = new Series(metrics);
  const samples = (25 * 3_600_000) / FINE_STEP;
  for (let index = 0; index < samples; index++) series.add(index * FINE_STEP, { backlog: index % 2, cpu: index % 24 });
  assert.deepEqual(series.read('backlog', FINE_STEP, samples - 721, samples - 719), [null, 0, 1]);
  assert.deepEqual(series.read('backlog', COARSE_STEP, 29, 30), [null, 0.5]);
  assert.deepEqual(series.read('cpu', COARSE_STEP, 749, 750), [23, null]);
});

test('a series has gaps after a pause, and drops points that a clock correction puts in the future', () => {
  const series = new Series(metrics);
  for (const point of [1000, 1001, 1002, 1721]) series.add(point * FINE_STEP, { backlog: point });
  assert.deepEqual(series.read('backlog', FINE_STEP, 1719, 1722), [null, null, 1721, null]);
  for (const point of [1719, 1722]) series.add(point * FINE_STEP, { backlog: 1 });
  assert.deepEqual(series.read('backlog', FINE_STEP, 1719, 1722), [1, null, null, 1]);
});

test('only the busiest objects have a history, and one that an operator looks at keeps it', () => {
  const busiest = new Busiest(metrics);
  const round = (activityOf: (index: number) => number) => {
    busiest.begin();
    return Array.from({ length: 10 * MAX_RECORDED }, (_, index) => index).filter((index) =>
      busiest.admits(String(index), activityOf(index)),
    );
  };
  const first = round(() => 10);
  assert.deepEqual([first.length, round((index) => 10 + index / 1000)], [MAX_RECORDED, first]);
  const pinned = busiest.pin('idle');
  round((index) => (index >= 500 ? 1000 : 0));
  assert.equal(round(() => 0).filter((index) => index >= 500).length, MAX_RECORDED - 1);
  assert.equal(busiest.pin('idle'), pinned);
});

test('the histories of nodes are aligned by time, with sums of levels and maximums of peaks', () => {
  const node = (start: number, points: (number | null)[]) => ({
    start,
    step: 5,
    items: { total: { backlog: points, cpu: points } },
  });
  const { total } = mergedHistory([node(0, [1, 2, null]), node(5, [10, 20, 30])]).items;
  assert.deepEqual(total, { backlog: [1, 12, 20], cpu: [1, 10, 20] });
});

test('the timeline counts repeated events, and routine events do not push out an incident', () => {
  let date = 0;
  const timeline = new Timeline(() => date++);
  for (let count = 0; count < 3; count++) timeline.add('critical', 'provider', 'provider feed lost');
  for (let count = 0; count < 1000; count++) timeline.add('info', 'provider', `provider ${count} connected`);
  const events = timeline.newest();
  assert.deepEqual([events.length, events.at(-1)!.count, events[0]!.text], [201, 3, 'provider 999 connected']);
});

test('idle queues count in the totals, with or without a history of their own', async () => {
  const codes = Array.from({ length: MAX_RECORDED + 20 }, (_, index) => 5000 + index);
  const system = await startQueueSystem(
    {},
    codes.map((code) => ({ code, kind: 'queue', storage: 'memory' })),
  );
  const { dispatcher } = system.server;
  const history = new History(dispatcher, { cpuMs: () => 0, takeLoopDelay: () => 0, close() {} });
  const samples: Sample[] = [];
  history.total.add = (_date, sample) => void samples.push(sample);
  const publisher = await system.provider();
  const round = async (targets: number[]) => {
    await settled(system, Promise.all(targets.map((code) => publisher.publish(code, 'x'))));
    for (const before = samples.length; samples.length === before;) await system.advance(100);
    const { backlog, published } = samples.at(-1)!;
    return [backlog, published! > 0];
  };
  assert.deepEqual(await round(codes), [codes.length, true]);
  assert.deepEqual(await round([]), [codes.length, false]);
  assert.deepEqual(await round(codes.slice(-1)), [codes.length + 1, true]);
});

test('after a provider is lost, the history shows the drop and the timeline names the cause', async () => {
  const world = await MemoryDispatcher.start([{ code: 1, name: 'quotes' }, { code: 2 }]);
  const { dispatcher } = world;
  const ask = async (params: object) => {
    const answer = dispatcher.admin.ask(operator, params);
    await world.advance(10);
    return JSON.parse(await answer);
  };
  dispatcher.options.daemon!.history = new History(dispatcher, {
    cpuMs: () => world.date / 10,
    takeLoopDelay: () => 3,
    close() {},
  });
  const [provider, other, subscriber] = [await world.provider(1), await world.provider(2), await world.peer()];
  for (const code of [1, 2]) subscriber.request(code, code);
  for (let count = 0; count < 4; count++) (await world.peer()).request(1, 1);
  await world.settle();
  const [line, otherLine] = [provider, other].map((peer) => peer.received.find(({ type }) => type === 'REQUEST')!);
  const run = async (seconds: number, isUp: boolean) => {
    for (let second = 0; second < seconds; second++) {
      if (isUp) provider.respond(line!, 'x');
      other.respond(otherLine!, 'x');
      world.date += 1000;
      await world.advance(1000);
    }
  };
  await run(32, true);
  const before = await ask({ show: 'overview' });
  provider.link.cut();
  await run(30, false);
  const { items, step } = await ask({ show: 'history', of: 'total,1,77', range: '1m' });
  const ends = (points: number[]) => [points[3], points.at(-1)].map((value) => Math.round(value!));
  assert.deepEqual(
    [step, ends(items[1].messagesOut), ends(items.total.messagesIn), items[77]],
    [5000, [5, 0], [2, 1], {}],
  );
  assert.deepEqual(
    [ends(items.total.stale), ends(items.total.cpu)],
    [
      [0, 1],
      [10, 10],
    ],
  );
  const [stale, lost] = (await ask({ show: 'events' })).items;
  assert.match(`${lost.severity} ${lost.text}`, /^critical provider .* lost, serving 1 stream$/);
  assert.match(stale.text, /^1 stream of quotes became stale without provider/);
  assert.deepEqual([lost.services, stale.services], [['1'], ['1']]);
  const after = await ask({ show: 'overview' });
  assert.deepEqual([before.state, after.state, after.items[0].severity], ['ok', 'critical', 'critical']);
  for (const { sentence } of [before, after]) assert.match(sentence, /, 3 : 1/);
  assert.deepEqual((await ask({ show: 'providers', where: 'up == false' })).total, 1);
  await assert.rejects(dispatcher.admin.ask(operator, { show: 'history', range: '25h' }), /at most 24h/);
});
