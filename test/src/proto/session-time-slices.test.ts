import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LONGEST_TURN, OFFSET, payload, readU32, singleMessage, Timer, Turns, Type } from '@trunkline/proto/internal';
import { MemoryRuntime } from '../support/memory-link.js';
import { batchOf, Pair, response } from './session-ends.js';

/** Makes each data message take `cost` milliseconds of virtual time. */
function expensive(pair: Pair, cost: number): Pair {
  pair.on.onData = (_session, _batch, _start, _end, count) => {
    pair.world.time += cost * count;
  };
  return pair;
}

const many = (count: number, line = 1) => batchOf(...Array.from({ length: count }, () => response('x', false, line)));

/** Returns the total number of data messages delivered so far. */
const messages = (pair: Pair) =>
  pair.eventLog.reduce((sum, eventLog) => sum + (eventLog.startsWith('data ') ? Number(eventLog.slice(5)) : 0), 0);

/** Runs a 1 ms timer and records the longest time it had to wait, in milliseconds. */
function watch(world: MemoryRuntime): { longest: number; turns: number; stop(): void } {
  const seen = { longest: 0, turns: 0, stop: () => world.timers.stop(timer) };
  let last = world.time;
  const timer = new Timer({
    onTimer: () => {
      seen.longest = Math.max(seen.longest, world.time - last);
      seen.turns++;
      last = world.time;
      world.timers.start(timer, 1);
    },
  });
  world.timers.start(timer, 1);
  return seen;
}

test('processes an expensive batch in time slices and runs timers in between', async () => {
  const pair = expensive(await new Pair(new MemoryRuntime(), { heartbeat: 100 }).open({ heartbeatMs: 10_000 }), 2);
  const { world, session, peer } = pair;
  peer.link.send(many(2500));
  await world.settle();
  assert.ok(session.behind);
  assert.ok(messages(pair) < 50, 'the first slice is small because the cost is unknown');
  const seen = watch(world);
  await world.advance(4000);
  assert.ok(seen.longest <= LONGEST_TURN * 1.5 + 2, `a time slice of ${seen.longest} ms`);
  assert.ok(messages(pair) > 1500, 'slicing wastes little processing time');
  const beats = peer.payloads(Type.HEARTBEAT, payload.heartbeat);
  assert.ok(beats.length > 30, `${beats.length} heartbeats`);
  await world.advance(2000);
  seen.stop();
  assert.equal(messages(pair), 2500);
  assert.equal(session.messagesIn, 2500);
  assert.ok(!session.behind);
  assert.equal(world.timers.size, 2, 'only the heartbeat and liveness timers remain');
});

test('processes at least one message per time slice', async () => {
  const pair = expensive(await new Pair().open({ heartbeatMs: 100_000 }), 50);
  pair.peer.link.send(many(40));
  await pair.world.settle();
  const seen = watch(pair.world);
  await pair.world.advance(5000);
  seen.stop();
  assert.equal(messages(pair), 40);
  assert.ok(seen.longest <= 52, `a time slice of ${seen.longest} ms`);
});

test('keeps cheap runs whole and splits a run once when the line ID changes', async () => {
  const pair = await new Pair().open();
  const { world, peer, eventLog: told } = pair;
  for (let count = 0; count < 2; count++) peer.link.send(many(2500));
  await world.settle();
  told.length = 0;
  peer.link.send(many(2500));
  await world.settle();
  assert.deepEqual(told.splice(0), ['data 2500']);
  peer.link.send(batchOf(many(1000, 2), many(1000, 1)));
  await world.settle();
  assert.deepEqual(told, ['data 32', 'data 968', 'data 32', 'data 968']);
});

test('measures an expensive line separately from a cheap one', async () => {
  const pair = await new Pair(new MemoryRuntime(), { heartbeat: 1000 }).open({ heartbeatMs: 100_000 });
  const { world, peer } = pair;
  pair.on.onData = (_session, batch, start, _end, count) => {
    if (readU32(batch, start + OFFSET.line) === 2) world.time += 2 * count;
  };
  for (let count = 0; count < 3; count++) peer.link.send(many(2500));
  peer.link.send(batchOf(many(500, 2), many(500, 1), many(500, 2)));
  const seen = watch(world);
  await world.advance(4000);
  seen.stop();
  assert.equal(messages(pair), 9000);
  assert.ok(seen.longest <= 32 * 2 + LONGEST_TURN, `a time slice of ${seen.longest} ms`);
});

test('keeps later batches and control messages in order, and checks heartbeat counts in that order (M-26)', async () => {
  const pair = expensive(await new Pair().open({ heartbeatMs: 100_000, credit: 0 }), 5);
  const { world, session, peer, eventLog: told } = pair;
  peer.link.send(many(100));
  peer.send({ type: Type.OFFER });
  peer.link.send(new Uint8Array(40));
  pair.credit(500);
  pair.beat(4);
  peer.link.send(many(3, 2));
  peer.send({ type: Type.WITHDRAW });
  await world.settle();
  const { lastReceived } = session;
  assert.deepEqual(session.faults, { length: 1 });
  assert.equal(session.credit, 0);
  await world.advance(1000);
  assert.equal(session.lastReceived, lastReceived, 'lastReceived is the time of arrival, not of processing');
  assert.equal(session.state, 'open');
  assert.deepEqual(
    told.filter((each) => !each.startsWith('data')),
    ['OFFER', 'credit 500', 'WITHDRAW'],
  );
  assert.equal(told.at(-1), 'WITHDRAW');
  assert.equal(messages(pair), 103);
  peer.link.send(many(100));
  pair.beat(9);
  await world.advance(1000);
  assert.equal(pair.closed?.code, 'SESSION_LOST', 'a wrong count is detected after the deferred messages');
  assert.equal(messages(pair), 203);
});

test('keeps a session with deferred messages open only while heartbeats arrive (M-28)', async () => {
  const pair = expensive(await new Pair(new MemoryRuntime(), { heartbeat: 100_000 }).open({ heartbeatMs: 100 }), 5);
  const { world, peer } = pair;
  peer.link.send(many(1000));
  for (let count = 1; count <= 6; count++) {
    pair.beat(count);
    await world.advance(200);
  }
  assert.equal(pair.session.state, 'open');
  assert.ok(pair.session.behind);
  await world.advance(400);
  assert.equal(pair.closed?.code, 'SESSION_LOST');
  const handled = messages(pair);
  assert.ok(handled < 1000);
  assert.equal(world.timers.size, 0);
  await world.advance(1000);
  assert.equal(messages(pair), handled, 'deferred messages are dropped with the session');
});

test('grants credit while deferred messages are processed', async () => {
  const pair = expensive(
    await new Pair(new MemoryRuntime(), { receiveWindow: 4000 }).open({ heartbeatMs: 100_000 }),
    5,
  );
  const { world, session, peer } = pair;
  pair.on.onData = (_session, _batch, start, end, count) => {
    world.time += 5 * count;
    session.consume(end - start);
  };
  const one = response('x').length;
  let sent = 0;
  let limit = 4000;
  for (let step = 0; step < 200; step++) {
    const fits = Math.floor((limit - sent) / one);
    if (fits > 0) peer.link.send(many(fits));
    sent += fits * one;
    await world.advance(20);
    for (const granted of peer.payloads(Type.CREDIT, payload.credit)) limit = granted.limit;
  }
  assert.ok(messages(pair) > 500, `${messages(pair)} messages`);
  assert.equal(session.state, 'open');
});

test('drops deferred messages and timers when the link goes down', async () => {
  const pair = expensive(await new Pair().open({ heartbeatMs: 100_000 }), 5);
  pair.peer.link.send(many(100));
  pair.peer.send({ type: Type.OFFER });
  await pair.world.settle();
  const handled = messages(pair);
  pair.peer.link.cut();
  await pair.world.advance(1000);
  assert.equal(pair.closed?.code, 'SESSION_LOST');
  assert.equal(messages(pair), handled);
  assert.equal(pair.eventLog.at(-1), 'closed');
  assert.equal(pair.world.timers.size, 0);
  assert.equal(pair.context.turns.size, 0);
  assert.ok(!pair.session.behind);
});

test('processes all deferred messages of a peer that sent BYE and disconnected (M-31)', async () => {
  const pair = expensive(await new Pair(new MemoryRuntime(), { heartbeat: 100_000 }).open({ heartbeatMs: 20 }), 5);
  pair.peer.link.send(many(100));
  pair.peer.send({ type: Type.BYE }, payload.bye.encode({ code: 'KICKED', message: 'why', retryable: false }));
  await pair.world.settle();
  pair.peer.link.cut();
  await pair.world.advance(200);
  assert.equal(pair.session.state, 'open', 'neither the disconnect nor the timeout ends the session');
  await pair.world.advance(1000);
  assert.equal(messages(pair), 100);
  assert.deepEqual(pair.closed, { code: 'KICKED', retryable: false, message: 'why' });
  assert.equal(pair.world.timers.size, 0);
});

test('drops deferred messages when the session is closed', async () => {
  for (const how of ['from outside', 'by a handler'] as const) {
    const pair = expensive(await new Pair().open({ heartbeatMs: 100_000 }), 5);
    const { world, session, peer, eventLog: told } = pair;
    const { onData } = pair.on;
    let parts = 0;
    pair.on.onData = (...args) => {
      onData?.(...args);
      if (++parts === 3 && how === 'by a handler') session.close();
    };
    peer.link.send(many(100));
    peer.link.send(many(100));
    await world.settle();
    if (how === 'from outside') session.close();
    await world.advance(2000);
    assert.equal(told.at(-1), 'closed');
    assert.ok(messages(pair) < 100);
    assert.deepEqual(peer.take().at(-1), 'BYE');
    assert.equal(world.timers.size, 0);
    assert.equal(pair.context.turns.size, 0);
  }
});

test('an internal error in a later time slice ends only that session', async () => {
  const faults: unknown[] = [];
  const world = new MemoryRuntime();
  const turns = new Turns(world.clock, world.timers);
  const more = { onFault: (error: unknown) => faults.push(error), turns };
  const pair = await new Pair(world, {}, more).open({ heartbeatMs: 100_000 });
  const other = expensive(await new Pair(world, {}, more).open({ heartbeatMs: 100_000 }), 5);
  let parts = 0;
  pair.on.onData = (_session, _batch, _start, _end, count) => {
    world.time += 5 * count;
    if (++parts === 4) throw new Error('a bug');
  };
  for (const { peer } of [pair, other]) peer.link.send(many(100));
  await world.advance(2000);
  assert.deepEqual(
    faults.map((error) => (error as Error).message),
    ['a bug'],
  );
  assert.deepEqual(pair.peer.take().at(-1), 'RESET');
  assert.equal(pair.closed?.code, 'SESSION_LOST');
  assert.equal(messages(other), 100);
  assert.equal(turns.size, 0);
});

test('expensive sessions share time slices fairly and do not block a cheap session', async () => {
  const world = new MemoryRuntime();
  const turns = new Turns(world.clock, world.timers);
  const pairs: Pair[] = [];
  for (let count = 0; count < 20; count++) {
    pairs.push(expensive(await new Pair(world, {}, { turns }).open({ heartbeatMs: 1_000_000 }), 3));
  }
  for (const { peer, world } of pairs) {
    peer.link.send(many(100));
    await world.settle();
  }
  assert.equal(turns.size, 20);
  const quick = await new Pair(world, {}, { turns }).open({ heartbeatMs: 1_000_000 });
  const seen = watch(world);
  quick.peer.link.send(many(5));
  await world.advance(LONGEST_TURN * 2);
  assert.equal(messages(quick), 5);
  await world.advance(2000);
  const least = Math.min(...pairs.map(messages));
  assert.ok(least > 32 && Math.max(...pairs.map(messages)) < least + 30, 'the sessions progress evenly');
  await world.advance(6000);
  seen.stop();
  assert.ok(pairs.every((pair) => messages(pair) === 100));
  assert.ok(seen.longest <= LONGEST_TURN * 1.5 + 4, `a time slice of ${seen.longest} ms`);
});

test('limits the deferred bytes of a peer that keeps sending', async () => {
  const limits = { receiveWindow: 20_000, maxMessage: 20_000 };
  const pair = expensive(await new Pair(new MemoryRuntime(), limits).open({ heartbeatMs: 1_000_000 }), 5);
  const { world, peer } = pair;
  const one = response('x').length;
  for (let sent = 1; sent <= 100; sent++) {
    peer.link.send(many(50));
    peer.send({ type: Type.OFFER });
    await world.settle();
    const waiting = sent * 50 - messages(pair);
    assert.ok(waiting * one <= 40_000 + 50 * one, `${waiting * one} bytes are deferred`);
  }
  assert.ok(pair.session.behind);
  await world.advance(10_000);
  assert.equal(messages(pair), 5000);
  assert.equal(pair.eventLog.filter((each) => each === 'OFFER').length, 100);
});

test('defers a batch that arrives while another is being processed', async () => {
  const pair = await new Pair().open();
  const { session, eventLog: told } = pair;
  pair.on.onControl = (_session, type) => {
    if (type === Type.OFFER) session.receive(singleMessage({ type: Type.REQUEST }));
  };
  session.receive(batchOf(singleMessage({ type: Type.OFFER }), singleMessage({ type: Type.WITHDRAW })));
  assert.deepEqual(told, ['OFFER', 'WITHDRAW', 'REQUEST']);
  assert.ok(!session.behind);
});

test('flushes the output of a later time slice', async () => {
  const pair = await new Pair().open({ heartbeatMs: 100_000 });
  const { world, session, peer } = pair;
  pair.on.onData = (_session, _batch, _start, _end, count) => {
    world.time += 5 * count;
    session.send({ type: Type.OFFER });
  };
  peer.link.send(many(60));
  await world.settle();
  assert.equal(peer.take().length, 1);
  await world.advance(0);
  assert.ok(session.behind);
  assert.ok(peer.take().length >= 1);
});

test('a task that throws does not stop the other scheduled tasks', () => {
  const world = new MemoryRuntime();
  const turns = new Turns(world.clock, world.timers);
  const done: string[] = [];
  turns.add({
    resume: () => {
      throw new Error('a bug');
    },
  });
  turns.add({ resume: () => done.push('other') > 1 });
  turns.add({ resume: () => done.push('third') < 4 });
  assert.throws(() => world.timers.advance(), /a bug/);
  world.timers.advance();
  assert.deepEqual(done, ['other', 'third']);
  world.timers.advance();
  world.timers.advance();
  assert.deepEqual(done, ['other', 'third', 'third', 'third']);
  assert.equal(turns.size + world.timers.size, 0);
});
