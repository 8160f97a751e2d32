import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Link,
  OFFSET,
  payload,
  Session,
  type SessionEvents,
  SessionHost,
  type SessionLimits,
  Type,
} from '@trunkline/proto/internal';
import { MemoryLink, MemoryRuntime } from '../support/memory-link.js';
import { response, Scripted } from './session-ends.js';

const ignore = () => {};
const quiet: SessionEvents = { onOpen: ignore, onControl: ignore, onData: ignore, onCredit: ignore, onClosed: ignore };

/** Connects a page to a dispatcher. Both have the default heartbeat of 2 s, and have not sent one yet. */
async function connected(limits: Partial<SessionLimits> = { patience: 60_000 }) {
  const world = new MemoryRuntime();
  const state = { mayPause: true };
  const events = { ...quiet, mayPause: () => state.mayPause };
  const host = new SessionHost({ context: world.context(limits), events, maxSessions: 2 });
  const join = (link: MemoryLink): Link => {
    link.peer = new MemoryLink(world, 'dispatcher', host, true);
    link.peer.peer = link;
    return link;
  };
  const link = new MemoryLink(world, 'page', { onBatch: (_link, batch) => page.receive(batch) });
  const page = Session.initiate(join(link), world.context(), quiet);
  const start = world.time;
  const beats: Record<string, number[]> = { page: [], dispatcher: [] };
  world.tap = (label, batch) => {
    if (batch[OFFSET.type] === Type.HEARTBEAT) beats[label]!.push((world.time - start) / 1000);
  };
  await world.settle();
  const [dispatcher] = host.all();
  return { world, state, link, page, dispatcher: dispatcher!, beats, join };
}

test('a paused page sends few heartbeats, and the dispatcher none while data flows', async () => {
  const { world, page, dispatcher, beats } = await connected();
  for (let second = 0; second < 50; second++) {
    dispatcher.sendEncoded(response('1'));
    await world.advance(1000);
  }
  assert.deepEqual(beats, { page: [2, 24, 46], dispatcher: [2, 2, 24, 46] });
  assert.deepEqual([page.state, dispatcher.busy], ['open', false]);
});

test('a paused page keeps an idle session, and notices a dead dispatcher after three intervals', async () => {
  const { world, link, page, beats } = await connected();
  await world.advance(10_000);
  assert.deepEqual([beats.page, beats.dispatcher!.at(-1)], [[2], 10]);
  link.peer!.dropping = true;
  await world.advance(5990);
  assert.equal(page.state, 'open');
  await world.advance(20);
  assert.equal(page.state, 'closed');
});

test('the timeouts for a paused page begin when the pause ends', async () => {
  const { world, link, dispatcher } = await connected();
  await world.advance(2000);
  link.dropping = true;
  const states = [];
  for (const ms of [25_000, 3000, 51_000, 2000]) {
    await world.advance(ms);
    states.push(dispatcher.state === 'open' ? dispatcher.busy : 'closed');
  }
  assert.deepEqual(states, [false, true, true, 'closed']);
});

for (const latency of [0, 300]) {
  test(`any batch of the page restores the interval and the timeout, with a latency of ${latency} ms`, async () => {
    const { world, state, link, page, dispatcher } = await connected();
    world.latency = latency;
    // With latency, the request and the grant of the pause cross.
    await world.advance(2400);
    state.mayPause = false;
    page.send({ type: Type.REQUEST, code: 1 });
    for (let second = 0; second < 30; second++) {
      await world.advance(1000);
      assert.equal(dispatcher.busy, false);
    }
    link.dropping = true;
    await world.advance(7000);
    assert.equal(dispatcher.busy, true);
  });
}

test('a peer that dies right after its request has the usual timeout', async () => {
  const { world, link, page, dispatcher } = await connected();
  await world.advance(7000);
  page.send({ type: Type.REQUEST, code: 1 });
  await world.settle();
  link.dropping = true;
  await world.advance(6000);
  assert.equal(dispatcher.busy, true);
});

test('a dispatcher with little patience grants no pause', async () => {
  const { world, beats } = await connected({ patience: 10_000 });
  await world.advance(6000);
  assert.deepEqual(beats, { page: [2, 4, 6], dispatcher: [2, 4, 6] });
});

test('a peer without the feature is granted no pause', async () => {
  const { world, join } = await connected();
  const old = new Scripted();
  old.link = new MemoryLink(world, 'page', old.events);
  join(old.link);
  const id = new Uint8Array([1]);
  old.send({ type: Type.HELLO }, payload.hello.encode({ nonce: id, instance: id, heartbeatMs: 2000 }));
  old.send({ type: Type.HEARTBEAT });
  await world.settle();
  assert.deepEqual(old.take(), ['WELCOME']);
});
