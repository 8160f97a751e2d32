// Events that the central dispatcher declares, at an edge that retains them as a state.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, push } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { pushed } from '../../support/pushed.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologyOf } from '../../support/topologies.js';

const EVENTS = { serves: 'events', keep: { ring: 100 }, retry: true };
const SECOND = 'tcp://127.0.0.1:7420';

async function start(keep: unknown, atCentre: object = EVENTS) {
  const { system, provide, advance } = await standalone(atCentre);
  const edge = (address: string, ...from: string[]) =>
    system.start(address, [{ code: '1-99', keep, providers: from.map((each) => relayTo(each)) }]);
  await edge(EDGE, CENTRE);
  const runs = await provide();
  const client = (address = EDGE) => new Client(dial(system, address));
  /** Subscribes, and returns a function that lists the events and the counts of the gaps. */
  const read = async (options: object = {}, address = EDGE) => {
    const lines = observe(client(address).subscribe(CODE, options));
    await advance(500);
    return () => lines.flatMap((line) => (/^(live|stale)/.test(line) ? [] : line.replace(' history', ''))).join(', ');
  };
  const position = async (address = EDGE) => {
    const subscription = client(address).subscribe(CODE, {}, () => {});
    let found = {};
    subscription.on('accepted', ({ epoch, sequence }) => {
      found = { start: { epoch, after: sequence } };
    });
    await advance(500);
    subscription.unsubscribe();
    return found;
  };
  /** The first letter of an event is its key. */
  const send = async (...events: string[]) => {
    for (const event of events) runs.at(-1)!.respond(event, { key: event[0]!, tag: event[0]! });
    await advance(500);
  };
  const restart = async () => {
    runs.at(-1)!.end({ code: 'REFUSED', retryable: true });
    await advance(3000);
  };
  const steady = await read();
  return { system, advance, runs, edge, client, read, position, send, restart, steady };
}

for (const [keep, gap] of [
  ['last', 'gap 2'],
  ['lastPerKey', 'gap 0'],
]) {
  test(`with ${keep}, a resuming subscriber gets a gap for the replaced events, and only for those`, async () => {
    const { read, position, send } = await start(keep);
    await send('a1');
    const early = await position();
    await send('a2', 'a3');
    const recent = await position();
    await send('a4');
    assert.equal((await read(early))(), `${gap}, a4`);
    assert.equal((await read(recent))(), 'a4');
    assert.match((await read({ ...early, filter: 'tag == "a"' }))(), /^gap \d, a4$/);
  });

  test(`with ${keep}, a restart is a gap for resuming and late subscribers`, async () => {
    const { read, position, send, restart } = await start(keep);
    await send('a1');
    const before = await position();
    await restart();
    const late = await read();
    await send('a2');
    assert.equal((await read(before))(), 'gap 0, a2');
    assert.equal(late(), 'gap 0, a1, gap 0, a2');
    assert.equal((await read())(), 'a2');
  });

  test(`with ${keep}, a provider's gap neither restarts its handler nor repeats events`, async () => {
    const { runs, send, steady, advance } = await start(keep);
    await send('a1', 'a2');
    runs[0]!.gap();
    await advance(10_000);
    await send('a3');
    assert.deepEqual([steady(), runs.length], ['gap 0, a1, a2, gap 0 source, a3', 1]);
  });

  test(`with ${keep}, a second edge reports what the first has replaced`, async () => {
    const { system, edge, read, send, advance } = await start(keep);
    await edge(SECOND, EDGE);
    const seen = await read({}, SECOND);
    await send('a1');
    system.network.links(EDGE)[1]!.cut();
    await send('a2', 'a3');
    system.network.restore(EDGE);
    await advance(10_000);
    assert.match(seen(), /^gap 0, a1, (gap \d, )+a3$/);
  });

  test(`with ${keep}, a reload that turns a value into events applies to open streams`, async () => {
    const { system, read, position, send } = await start(keep, { keep });
    await send('a1');
    const before = await position();
    await send('a2', 'a3', 'a4');
    assert.equal((await read(before))(), 'a4');
    await system.reload(CENTRE, [{ code: CODE, ...EVENTS }]);
    assert.equal((await read(before))(), `${gap}, a4`);
  });

  test(`with ${keep}, a failover to another dispatcher is a gap, and does not replay its ring`, async () => {
    const { system, advance, runs, send, steady } = await start(keep);
    await system.start(SECOND, [{ code: CODE, ...EVENTS }]);
    await system.reload(EDGE, [{ code: '1-99', keep, providers: [relayTo(CENTRE), relayTo(SECOND)] }]);
    const connect = () => dial(system, SECOND);
    const second = topologyOf(connect, connect, advance);
    const others = await second.provide();
    second.client().subscribe(CODE, {}, () => {});
    await advance(500);
    for (const event of ['a1', 'a2']) others[0]!.respond(event, { key: 'a', tag: 'a' });
    await send('a1', 'a2');
    await system.kill(CENTRE);
    await advance(5000);
    runs.push(others[0]!);
    await send('a3');
    assert.match(steady(), /^gap 0, a1, a2, (gap 0, )+a3$/);
  });
}

test('a snapshot per key with holes has a gap, while a table of the same stream is live without one', async () => {
  const { read, send, client, advance, runs } = await start('lastPerKey');
  await send('a1', 'b1');
  assert.equal((await read())(), 'a1, b1');
  await send('b2');
  assert.equal((await read())(), 'gap 0, a1, b2');
  const table = client().table(CODE, undefined, { decode: (message) => message.text() });
  await advance(10_000);
  assert.deepEqual([table.status, [...table.values()], runs.length], ['live', ['a1', 'b2'], 1]);
});

test('a reader of the latest value gets no gap for replaced events', async () => {
  const { read, position, send } = await start('last');
  await send('a1');
  const before = await position();
  await send('a2', 'a3');
  assert.equal((await read({ ...before, state: true, return: 'broadcast' }))(), 'a3');
});

for (const [keep, expected] of [
  [{ ring: 100 }, 'gap 1, 3'],
  ['last', '3'],
] as const) {
  test(`pushes that are retained as ${JSON.stringify(keep)} resume at an edge as "${expected}"`, async () => {
    const { system, read, position, advance } = await start('last', { ...pushed, keep });
    const backend = new Provider();
    backend.attach(dial(system, CENTRE));
    const post = async (body: string) => {
      const pushing = push(backend, CODE, body);
      await advance(500);
      await pushing;
    };
    await post('1');
    const before = await position();
    for (const body of ['2', '3']) await post(body);
    assert.equal((await read(before))(), expected);
  });
}

test('a push to an edge is refused with the advice to push to the central dispatcher', async () => {
  const { system, advance } = await start('last', pushed);
  const backend = new Provider();
  backend.attach(system.dial(EDGE));
  const refused = assert.rejects(
    push(backend, CODE, '1'),
    /takes no posts at a relay: send them to the central dispatcher/,
  );
  await advance(500);
  await refused;
});
