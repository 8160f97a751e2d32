import assert from 'node:assert/strict';
import { test } from 'node:test';
import { observe } from './harness.js';
import { checkOverload, PLACES, start } from './overload-places.js';
import { type OverloadScenario, type Place, POLLED } from './overload-scenario.js';

for (const [name, place] of Object.entries(PLACES)) {
  // The topics of a feed are unsubscribed only after 30 seconds, and it dials with random delays. A low capacity gives
  // too few answers in 10 seconds.
  const seconds = 'websocket' in (place.source ?? {}) || place.capacity < 3 ? 60 : 10;
  test(`${name}: an overload leaves useful work, and ends`, (t) => checkOverload(t, place, 1, seconds));
}

async function overloaded(place: Place): Promise<OverloadScenario> {
  const scenario = await start(place);
  scenario.offer(3, 40, 1);
  await scenario.run(10);
  return scenario;
}

for (const name of [
  'the budget of calls',
  'the budget of calls with a session each',
  'the budget of event streams',
  'sendEvery',
]) {
  const place = PLACES[name]!;

  test(`${name} serves patient callers amid an overload, which it logs`, async () => {
    const scenario = await overloaded(place);
    const patient = scenario.offer(0.2, 10, 1, 7000);
    await scenario.run(18);
    assert.equal(patient.answered, patient.offered);
    assert.ok(scenario.warnings.includes('source is overloaded'));
  });

  test(`${name} keeps the order of a patient batch beside an impatient caller`, async () => {
    const scenario = await start(place);
    const client = scenario.connect();
    const ids = Array.from({ length: 50 }, (_, at) => `batch${at}`);
    const answers = ids.map((id) => scenario.ask(id, 40_000, client));
    scenario.offer(0.4, 20, 1, 500);
    await scenario.run(41);
    assert.ok((await Promise.all(answers)).every(Boolean));
    assert.deepEqual(
      scenario.requested.filter((id) => id.startsWith('batch')),
      ids,
    );
  });

  if (name === 'sendEvery') continue;
  test(`${name} leaves subscriptions their polls under overload`, async () => {
    const scenario = await start(place);
    const client = scenario.connect();
    const streams = Array.from({ length: 15 }, (_, at) => observe(client, POLLED, { id: `stream${at}` }));
    await scenario.run(5);
    scenario.offer(3, 35, 1);
    await scenario.run(35);
    const fewest = Math.min(...streams.map(({ texts }) => texts.length));
    assert.ok(fewest >= 3, `a stream had ${fewest} values`);
  });
}

for (const name of [
  'the budget of calls',
  'the budget of calls with a session each',
  'the concurrency of calls',
  'the concurrency of batches',
  'the budget of event streams',
  'sendEvery',
]) {
  test(`${name} serves a caller first that has outwaited the others`, async () => {
    const scenario = await start(PLACES[name]!);
    scenario.offer(3, 65, 1, 10_000);
    await scenario.run(30);
    const patient = scenario.offer(0.15, 20, 1, 13_000);
    await scenario.run(34);
    assert.ok(scenario.warnings.includes('source is overloaded'));
    assert.equal(patient.answered, patient.offered);
  });
}

test('a session keeps its turns while another overloads the budget', async () => {
  const scenario = await overloaded(PLACES['the budget of calls']!);
  const modest = scenario.offer(0.4, 10, 1, 3000, scenario.connect());
  await scenario.run(14);
  assert.equal(modest.answered, modest.offered);
});

test('an overloaded feed never has more than topicsPerConnection topics', async () => {
  const place = PLACES.sendEvery!;
  const scenario = await start({ ...place, source: { ...place.source, topicsPerConnection: 40, maxConnections: 1 } });
  scenario.offer(3, 60, 1);
  await scenario.run(60);
  assert.ok(scenario.warnings.includes('source is overloaded'));
  assert.ok(scenario.mostTopics <= 40, `${scenario.mostTopics} topics`);
});

for (const name of [
  'the budget of calls',
  'the concurrency of calls',
  'the budget of first polls',
  'the budget of event streams',
  'maxProcesses of polls',
  'sendEvery',
]) {
  const place = PLACES[name]!;

  test(`${name} serves a pool of workers without timeouts after an overload`, async () => {
    const scenario = await start(place);
    const results: boolean[] = [];
    const work = async (worker: number) => {
      for (let call = 0; ; call++) results.push(await scenario.ask(`${worker}-${call}`, 10_000));
    };
    for (let worker = 0; worker < 7 * place.capacity; worker++) void work(worker);
    scenario.offer(3, 25, 1, 10_000);
    await scenario.run(70);
    assert.ok(results.splice(0).includes(false));
    await scenario.run(30);
    assert.deepEqual(new Set(results), new Set([true]));
  });

  test(`${name} answers near its capacity at 1.3 times that load`, async (t) => {
    const scenario = await start(place);
    const load = scenario.offer(1.3, 110, 1, 5000);
    await scenario.run(50);
    const before = load.answered;
    await scenario.run(60);
    const share = (load.answered - before) / 60 / place.capacity;
    t.diagnostic(`${share.toFixed(2)} of the capacity`);
    assert.ok(share >= 0.8, `${share}`);
  });
}

for (const name of ['the budget of calls', 'the concurrency of calls']) {
  test(`${name} serves patient callers again after a stall amid an overload`, async () => {
    const scenario = await start(PLACES[name]!);
    scenario.offer(3, 70, 1);
    scenario.offer(0.6, 35, 1, 7000);
    await scenario.run(20);
    scenario.stalledUntil = scenario.world.now + 10_000;
    await scenario.run(15);
    const patient = scenario.offer(0.6, 30, 1, 7000);
    await scenario.run(38);
    assert.equal(patient.answered, patient.offered);
  });

  test(`${name} answers near its new capacity when the upstream becomes slower for good`, async () => {
    const place = PLACES[name]!;
    const scenario = await start(place);
    const load = scenario.offer(1.2, 100, 1, 8000);
    await scenario.run(10);
    scenario.slowdown = 3;
    await scenario.run(50);
    const before = load.answered;
    await scenario.run(40);
    const capacity = place.capacity / (name.includes('budget') ? 1 : 3);
    assert.ok(load.answered - before >= 0.8 * 40 * capacity, `${load.answered - before} answers`);
  });
}
