import assert from 'node:assert/strict';
import { test } from 'node:test';
import { singleMessage, Type } from '@trunkline/proto/internal';
import { pushed } from '../support/pushed.js';
import { OutgoingLink } from './network.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const DETOUR = 'tcp://127.0.0.1:7300';

test('a link keeps a direct connection that took long to open, and still falls back when it is lost', async (t) => {
  const { redial } = OutgoingLink.prototype;
  const direct: OutgoingLink[] = [];
  let delay = 5000;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    const isSlow = this.process.name === 'b' && this.label !== DETOUR;
    if (isSlow) direct.push(this);
    redial.call(this, isSlow ? delay : pause);
  });
  const system = new ScriptedCluster([{ code: 1, keep: 'last' }]);
  await system.start('a', {}, [DETOUR]);
  await system.start('b');
  system.provide(['a'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const subscription = system.client('b').client.subscribe(1);
  const events = record(subscription);
  const outages = () => events.filter((event, at) => event.startsWith('stale') && !events[at - 1]?.startsWith('stale'));
  await system.wait(60_000);
  assert.equal(outages().length, 1);
  assert.equal(subscription.state, 'live');

  delay = 1_000_000;
  system.network.break(direct.at(-1)!.wire!, 1);
  await system.wait(5000);
  assert.equal(outages().length, 2);
  assert.equal(subscription.state, 'live');
});

test('calls between nodes leave the detour when the direct link returns', async (t) => {
  const { redial } = OutgoingLink.prototype;
  let delay = 10_000;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    redial.call(this, this.process.name === 'b' && this.label !== DETOUR ? delay : pause);
  });
  const system = new ScriptedCluster([{ code: 1, ...pushed }]);
  await system.start('a', {}, [DETOUR]);
  await system.start('b');
  const post = async () => {
    const events = [...'0123456789'].map((params) => ({
      params,
      message: singleMessage({ type: Type.RESPONSE, code: 1 }),
    }));
    const outcomes = system.nodes.get('b')!.dispatcher.pushes.router!.push(1, events, 1000);
    await system.wait(1100);
    assert.ok((await outcomes).every((outcome) => outcome !== 'unowned' && !(outcome instanceof Error)));
  };
  const detours = () => [...system.network.wires].filter(({ dialled }) => dialled.label === DETOUR && !dialled.closed);
  await system.wait(SETTLED + 1000);
  await post();
  assert.equal(detours().length, 2);
  delay = 1;
  await system.wait(20_000);
  await post();
  assert.equal(detours().length, 0);
});

test('answers that overload the link to a node delay neither its streams nor other services for long', async () => {
  const system = new ScriptedCluster([{ code: 1 }, { code: 2 }, { code: 3, keep: 'last' }]);
  await system.start('a');
  await system.start('b');
  system.provide(['a'], 1, () => new Uint8Array(50_000));
  system.provide(['a'], 2, () => 'small');
  system.provide(['a'], 3, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const { client } = system.client('b');
  const events = record(client.subscribe(3));
  await system.wait(1000);
  system.network.pages.set(system.nodes.get('b')!.process, 300);
  const outcomes: boolean[] = [];
  const call = (code: number, params: number) =>
    client.request(code, { params, timeoutMs: 4000 }).then(
      () => true,
      () => false,
    );
  for (let step = 0; step < 600; step++) {
    void call(1, step);
    if (step % 20 === 0 && step >= 100) void call(2, step).then((isAnswered) => outcomes.push(isAnswered));
    await system.wait(50);
  }
  await system.wait(5000);
  assert.deepEqual([outcomes.length, new Set(outcomes)], [25, new Set([true])]);
  assert.deepEqual(events, ['accepted', 'live', 'x']);
});

/** Node b reads a quiet stream of node a and calls it, over a link of 300 kB/s that service 1 is about to overload. */
async function shareLink(busy: object, provide: Parameters<ScriptedCluster['provide']>[2]) {
  const system = new ScriptedCluster([
    { code: 1, ...busy },
    { code: 2, serves: 'calls', deadline: '1m' },
    { code: 3, serves: 'events' },
  ]);
  await system.start('a');
  await system.start('b');
  let tick = () => {};
  system.provide(['a'], 1, provide);
  system.provide(['a'], 2, () => 'small');
  system.provide(['a'], 3, (subscription) => {
    tick = () => void subscription.respond('x');
    tick();
  });
  await system.wait(SETTLED);
  const { client } = system.client('b');
  const quiet = record(client.subscribe(3));
  await system.wait(1000);
  system.network.pages.set(system.nodes.get('b')!.process, 300);
  const outcomes = new Set<string>();
  let calls = 0;
  const useOthers = () => {
    tick();
    client.request(2, { params: ++calls, timeoutMs: 4000 }).then(
      () => outcomes.add('answered'),
      ({ code }) => outcomes.add(code),
    );
  };
  return { system, quiet, outcomes, useOthers };
}

test('events that overload the link to a node delay only their own stream, which reports that', async () => {
  let respond = (_: string) => {};
  const { system, quiet, outcomes, useOthers } = await shareLink({ serves: 'events' }, (request) => {
    respond = (text) => void request.respond(text);
  });
  const subscription = system.client('b').client.subscribe(1);
  let [sent, received, missed] = [0, 0, 0];
  subscription.on('message', () => received++);
  subscription.on('gap', ({ count }) => (missed += count));
  await system.wait(1000);
  for (let step = 0; step < 600; step++, sent++) {
    respond('x'.repeat(45_000));
    if (step % 20 === 0) useOthers();
    await system.wait(50);
  }
  assert.equal(subscription.state, 'stale');
  await system.wait(60_000);
  assert.deepEqual(outcomes, new Set(['answered']));
  assert.deepEqual(quiet, ['accepted', 'live', ...'x'.repeat(31)]);
  assert.deepEqual([subscription.state, received + missed], ['live', sent]);
});

for (const load of [1.5, 3, 5]) {
  test(`answers that begin to load the link to a node ${load} times do not make its streams late`, async () => {
    const { system, useOthers } = await shareLink({ serves: 'calls', deadline: '1m' }, () => new Uint8Array(60_000));
    const { client } = system.client('b');
    let [sent, received, longest] = [0, 0, 0];
    const subscription = client.subscribe(3);
    await system.wait(1000);
    subscription.on('message', () => received++);
    const pause = 200 / load;
    for (let step = 0; step * pause < 15_000; step++, sent++) {
      client.request(1, { params: step, timeoutMs: 4000 }).catch(() => {});
      useOthers();
      await system.wait(pause);
      longest = Math.max(longest, (sent - received) * pause);
    }
    assert.ok(longest < 3000, `an event was ${longest} ms late`);
  });
}

test('a large snapshot lets calls pass once its link has proved slow', async () => {
  const RING = 400;
  const { system, outcomes, useOthers } = await shareLink(
    { serves: 'events', keep: { ring: RING }, linger: '1h', limits: { maxKept: '64MiB' } },
    (request) => {
      for (let count = 0; count < RING; count++) request.respond('x'.repeat(50_000));
    },
  );
  system.client('a').client.subscribe(1, {}, () => {});
  await system.wait(1000);
  let received = 0;
  system.client('b').client.subscribe(1, {}, () => void received++);
  await system.wait(25_000);
  for (let step = 0; step < 20; step++) {
    useOthers();
    await system.wait(1000);
  }
  assert.ok(received < RING, 'the snapshot is still on its way');
  await system.wait(60_000);
  assert.deepEqual([outcomes, received], [new Set(['answered']), RING]);
});
