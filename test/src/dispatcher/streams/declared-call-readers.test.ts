// What the readers of a declared call see when they miss some of its responses (PROTOCOL.md §42).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { CODE, observe, type StartTopology, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '5m' };

function subscribe(client: Client, options = {}): () => string {
  const lines = observe(client.subscribe(CODE, options));
  return () => lines.flatMap((line) => /^(gap|\d+|end .*)/.exec(line)?.[0] ?? []).join();
}

/** Reads the stream as `useValue` does. */
function readValue(client: Client): () => string {
  const table = latestOf(client, CODE, undefined, {});
  table.on('error', () => {});
  return () => table.error?.code ?? `${table.status} ${[...table.values()]}`;
}

/** Starts a run that has sent the responses 1 and 2 to a subscriber at the provider's dispatcher. */
async function midway(start: StartTopology, options = {}, atEdge = options) {
  const topology = await start({ ...CALLS, ...options }, atEdge);
  const runs = await topology.provide();
  subscribe(topology.nearClient());
  await topology.advance(1000);
  for (const body of [1, 2]) runs[0]!.respond(body);
  await topology.advance(1000);
  return { ...topology, runs };
}

for (const [where, start] of topologies) {
  for (const [options, expected] of [
    [{}, 'gap,3'],
    [{ keep: { ring: 1 } }, 'gap,2,3'],
    [{ keep: { ring: 2 } }, '1,2,3'],
    [{ cache: '1m' }, '1,2,3'],
  ] as const) {
    test(`a late subscriber gets ${expected} with ${JSON.stringify(options)}, ${where}`, async () => {
      const { client, advance, runs } = await midway(start, options);
      const late = client();
      const [first, value, call] = [subscribe(late), readValue(late), late.request(CODE)];
      await advance(1000);
      const second = subscribe(late);
      await advance(5000);
      runs[0]!.respond(3, { final: true });
      runs[1]?.respond('next', { final: true });
      await advance(60_000);
      const all = `${expected},end COMPLETED`;
      assert.deepEqual([first(), second(), value()], [all, all, 'ended 3']);
      assert.deepEqual([(await call).text(), runs.length], 'cache' in options ? ['3', 1] : ['next', 2]);
    });

    test(`a subscriber that starts the run gets no gap with ${JSON.stringify(options)}, ${where}`, async () => {
      const { provide, client, advance } = await start({ ...CALLS, ...options }, options);
      await provide((run) => {
        for (const body of [1, 2, 3]) run.respond(body);
        run.end();
      });
      for (const from of ['kept', 'live']) {
        const seen = subscribe(client(), { start: from });
        await advance(3000);
        assert.equal(seen(), '1,2,3,end COMPLETED');
      }
    });
  }

  test(`readers that join after the last response get a gap or an error, and nothing runs again, ${where}`, async () => {
    const { client, advance, runs } = await midway(start);
    const readers = [subscribe(client()), subscribe(client(), { start: 'live' }), readValue(client())];
    await advance(1000);
    runs[0]!.end();
    await advance(60_000);
    assert.deepEqual(
      readers.map((seen) => seen()),
      ['gap,end COMPLETED', 'end COMPLETED', 'SESSION_LOST'],
    );
    assert.equal(runs.length, 1);
  });

  test(`a late subscriber that starts live gets a gap only for what it misses later, ${where}`, async () => {
    const { client, advance, runs } = await midway(start, { keep: { ring: 50 } });
    const reader = client();
    const cut = () => reader.connection.session!.close('SESSION_LOST', 'cut', true);
    // This subscriber receives each response just before the reader.
    client().subscribe(CODE, {}, (message) => message.text() === '4' && cut());
    await advance(1000);
    const seen = subscribe(reader, { start: 'live' });
    for (const body of [3, 4, 5]) {
      await advance(5000);
      runs[0]!.respond(body);
    }
    await advance(1000);
    assert.match(seen(), /^3,(gap|4),5$/);
  });

  test(`a caller that joins after the last response is sent again, ${where}`, async () => {
    const { client, advance, runs } = await midway(start);
    const late = client();
    const call = late.request(CODE);
    subscribe(late);
    await advance(1000);
    runs[0]!.end();
    await advance(1000);
    runs[1]!.respond(9, { final: true });
    await advance(1000);
    assert.equal((await call).text(), '9');
  });

  test(`a reader of the state gets no gap, after which a released SDK would subscribe again, ${where}`, async () => {
    const { client, advance } = await midway(start);
    const seen = subscribe(client(), { state: true, removals: true, return: 'broadcast' });
    await advance(1000);
    assert.equal(seen(), '');
  });

  test(`a late subscriber of an undeclared service gets no gap, ${where}`, async () => {
    const { client, advance } = await midway(start, { serves: undefined });
    const seen = subscribe(client());
    await advance(1000);
    assert.equal(seen(), '');
  });

  for (const misses of [true, false]) {
    test(`a reconnect that misses ${misses ? 'the last response is' : 'nothing is not'} reported, ${where}`, async () => {
      const { client, advance, runs } = await midway(start);
      const reader = client();
      const cut = () => reader.connection.session!.close('SESSION_LOST', 'cut', true);
      // This subscriber receives each response just before the reader.
      client().subscribe(CODE, {}, (message) => message.text() === '4' && cut());
      await advance(1000);
      const [seen, value] = [subscribe(reader), readValue(reader)];
      await advance(1000);
      runs[0]!.respond(3);
      await advance(1000);
      if (misses) runs[0]!.respond(4);
      else cut();
      await advance(5000);
      runs[0]!.end();
      await advance(60_000);
      const expected = misses ? ['gap,3,gap,end COMPLETED', 'SESSION_LOST'] : ['gap,3,end COMPLETED', 'ended 3'];
      assert.deepEqual([seen(), value(), runs.length], [...expected, 1]);
    });
  }

  test(`a response of a failed run is not the value of the next, ${where}`, async () => {
    const { client, advance, runs } = await midway(start, { retry: true, deadline: '10s' }, {});
    const value = readValue(client());
    await advance(1000);
    runs[0]!.respond(3);
    await advance(12_000);
    runs[1]!.end();
    await advance(1000);
    assert.equal(value(), 'SESSION_LOST');
  });
}
