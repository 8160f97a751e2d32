// With `failoverAfter`, queued calls leave a provider whose last run has missed its deadline.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher/core';
import type { Client } from '@trunkline/subscriber/core';
import { CENTRE, CODE, standalone, type Topology, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '5s', concurrency: 2 };
const FAILOVER = { ...CALLS, failoverAfter: '1s' };
const hangs = () => new Promise<void>(() => {});
const idOf = ({ params }: Subscription) => (params as { id: number }).id;

/** Makes calls with distinct params, and counts their answers. */
class Calls {
  answered = 0;
  private made = 0;

  constructor(private readonly client: Client) {}

  make(count: number, timeoutMs = 60_000): this {
    for (let index = 0; index < count; index++)
      this.client.request(CODE, { params: { id: this.made++ }, timeoutMs }).then(
        () => this.answered++,
        () => {},
      );
    return this;
  }
}

for (const [where, start] of topologies) {
  test(`queued calls go to an idle standby after the primary's first missed deadline, ${where}`, async () => {
    const { provide, client, advance } = await start(FAILOVER);
    const [primary, standby] = [await provide(hangs), await provide(() => 'done')];
    const calls = new Calls(client()).make(20);
    await advance(4500);
    assert.deepEqual([primary.length, standby.length], [2, 0]);
    await advance(1500);
    assert.deepEqual([primary.length, standby.length, calls.answered], [4, 16, 16]);
    calls.make(5);
    await advance(500);
    assert.equal(calls.answered, 21);
  });
}

test('without failoverAfter, queued calls stay until a reload adds it', async () => {
  const { system, provide, client, advance } = await standalone(CALLS);
  await provide(hangs);
  const standby = await provide(() => 'done');
  new Calls(client()).make(20);
  await advance(6000);
  assert.equal(standby.length, 0);
  await system.reload(CENTRE, [{ code: CODE, ...FAILOVER }]);
  await advance(100);
  assert.equal(standby.length, 16);
});

test('queued calls stay with a primary that has answered since its missed deadline', async () => {
  const { provide, client, advance } = await standalone(FAILOVER);
  const [primary, standby] = [await provide(hangs), await provide(() => 'done')];
  const calls = new Calls(client()).make(3);
  await advance(5500);
  primary[2]!.respond('done', { final: true });
  await advance(100);
  calls.make(10);
  await advance(3000);
  assert.deepEqual([primary.length, standby.length], [5, 0]);
});

test('a standby that meets its deadlines is preferred to one that does not', async () => {
  const { provide, client, advance } = await standalone(FAILOVER);
  const runs = [await provide(hangs), await provide(hangs), await provide(() => 'done')];
  const calls = new Calls(client()).make(6);
  await advance(10_500);
  calls.make(3);
  await advance(500);
  assert.deepEqual(
    runs.map(({ length }) => length),
    [6, 2, 1],
  );
});

/** Offers 20 calls a second to two providers whose calls take a second, except that every third hangs. */
async function overload({ provide, client, advance }: Topology) {
  const all = [await provide(hangs), await provide(hangs)];
  const calls = new Calls(client());
  let finished = [0, 0];
  for (let second = 0; second < 60; second++) {
    calls.make(20, 8000);
    await advance(1000);
    const started = all.map(({ length }) => length);
    for (const [place, runs] of all.entries()) {
      for (let index = finished[place]!; index < started[place]!; index++)
        if (index % 3 !== 0 && !runs[index]!.signal.aborted) runs[index]!.respond('done', { final: true });
    }
    finished = started;
  }
  return { answered: calls.answered, ids: all.flat().map(idOf), runs: all.map(({ length }) => length) };
}

for (const sendHandler of ['failover', 'roundRobin']) {
  test(`two overloaded providers keep their capacity, and start no call twice, with ${sendHandler}`, async () => {
    const before = await overload(await standalone({ ...CALLS, sendHandler }));
    const { answered, ids, runs } = await overload(await standalone({ ...FAILOVER, sendHandler }));
    assert.equal(new Set(ids).size, ids.length);
    assert.equal(runs[0], before.runs[0]);
    assert.ok(runs[1]! > 0 && runs[1]! >= before.runs[1]!, `${runs} runs, and ${before.runs} without failover`);
    assert.ok(answered >= before.answered, `${answered} answers, and ${before.answered} without failover`);
  });
}

test('calls that wait at two hung providers do not move between them', async () => {
  const { system, provide, client, advance } = await standalone({ ...FAILOVER, sendHandler: 'roundRobin' });
  await provide(hangs);
  await provide(hangs);
  new Calls(client()).make(40);
  await advance(100);
  const streams = [...system.dispatchers.get(CENTRE)!.registry.streamsOf(CODE)];
  const places = streams.map(({ firstUpstream }) => firstUpstream);
  await advance(21_000);
  const open = streams.filter(({ isClosed }) => !isClosed);
  assert.equal(open.length, 24);
  assert.ok(open.every(({ firstUpstream }) => places.includes(firstUpstream)));
});
