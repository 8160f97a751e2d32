// Events are the default kind, and every interruption of their run is a gap.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const RING = { keep: { ring: 10 } };
const DECLARED = { ...RING, serves: 'events' };

/** Returns a function that lists the events, gaps and end of a new subscription. */
function read(client: Client): () => string {
  const lines = observe(client.subscribe(CODE));
  return () => lines.flatMap((line) => (/^(live|stale)/.test(line) ? [] : line.replace(' 0 ', ':'))).join(' ');
}

for (const [where, start] of topologies) {
  describe(where, () => {
    for (const [what, options] of Object.entries({ 'only a code': {}, 'a ring': RING })) {
      test(`a failover is a gap for a service with ${what}`, async () => {
        const { provide, client, advance } = await start({ ...options, retry: true }, options);
        const first = await provide((run) => void run.respond('a'));
        await provide((run) => void run.respond('b'));
        const early = read(client());
        await advance(500);
        first[0]!.end({ code: 'REFUSED', retryable: true });
        await advance(3000);
        const late = read(client());
        await advance(500);
        assert.deepEqual([early(), late()], ['a gap:history b', 'keep' in options ? 'gap:history a b' : '']);
      });
    }

    test('a healthy finite stream has no gap, and consecutive sequence numbers', async () => {
      const { provide, client, advance } = await start({});
      const runs = await provide();
      const subscription = client().subscribe(CODE);
      const seen = observe(subscription);
      const sequences: number[] = [];
      subscription.on('message', ({ sequence }) => sequences.push(sequence));
      for (const row of ['a', 'b']) {
        await advance(500);
        runs[0]!.respond(row);
      }
      runs[0]!.end();
      await advance(500);
      assert.deepEqual([seen, sequences[1]! - sequences[0]!], [['live', 'a', 'b', 'end COMPLETED'], 1]);
    });

    for (const [atEdge, cache] of [
      [{}, 'without'],
      [{ cache: '1m' }, 'with'],
    ] as const) {
      test(`an undeclared call survives a restart and an outage, ${cache} a cache at the edge`, async () => {
        const { provide, client, advance } = await start({ retry: true }, atEdge);
        const runs = await provide();
        const call = client().request(CODE);
        await advance(500);
        runs[0]!.end({ code: 'REFUSED', retryable: true });
        await advance(2000);
        runs[1]!.respond('answer');
        runs[1]!.stale('down');
        await advance(500);
        runs[1]!.live();
        runs[1]!.end();
        await advance(500);
        assert.equal((await call)?.text(), 'answer');
      });
    }

    for (const [what, options] of Object.entries({ undeclared: RING, declared: DECLARED })) {
      for (const ending of ['an event', 'live()', 'gap() and an event', 'live() and gap()']) {
        test(`an outage of ${what} events that ends with ${ending} is one gap, also in the ring`, async () => {
          const { provide, client, nearClient, advance } = await start(options, RING);
          const runs = await provide((run) => void run.respond('a'));
          const early = read(nearClient());
          await advance(500);
          const run = runs[0]!;
          run.stale('down');
          await advance(5000);
          if (ending.startsWith('live()')) run.live();
          if (ending.includes('gap()')) run.gap();
          run.respond('b');
          await advance(500);
          const late = read(client());
          await advance(500);
          assert.deepEqual([early(), late()], ['a gap:source b', 'gap:history a b']);
        });
      }
    }

    test('a gap() at the start of a short outage does not stand for its end', async () => {
      const { provide, client, advance } = await start({});
      const runs = await provide((run) => void run.respond('a'));
      const seen = read(client());
      await advance(500);
      runs[0]!.stale('down');
      runs[0]!.gap();
      await advance(100);
      runs[0]!.respond('b');
      await advance(500);
      assert.equal(seen(), 'a gap:source gap:source b');
    });

    test('the end of an outage is no gap for a value', async () => {
      const { provide, client, advance } = await start({ keep: 'last' }, { keep: 'last' });
      const runs = await provide((run) => void run.respond('a'));
      const seen = read(client());
      await advance(500);
      runs[0]!.stale('down');
      await advance(500);
      runs[0]!.respond('b');
      await advance(500);
      assert.equal(seen(), 'a b');
    });

    for (const reports of [false, true]) {
      test(`declared events have one gap before their first event, ${reports ? 'with' : 'without'} stale()`, async () => {
        const { provide, client, advance } = await start(DECLARED, RING);
        const runs = await provide((run) => void (reports && run.stale('connecting')));
        const early = read(client());
        await advance(1500);
        runs[0]!.respond('a');
        await advance(500);
        const late = read(client());
        await advance(500);
        assert.deepEqual([early(), late()], [`gap:${reports ? 'source' : 'history'} a`, 'a']);
      });
    }
  });
}

test('only the gaps after a first event count as interruptions, here and at an edge', async () => {
  const { system, provide, advance } = await standalone(DECLARED);
  await system.start(EDGE, [{ code: CODE, ...RING, providers: [relayTo(CENTRE)] }]);
  const noted: string[] = [];
  for (const { core } of system.dispatchers.values()) core.failures.note = (cause) => void noted.push(cause);
  const runs = await provide();
  (await system.peer(EDGE)).request(CODE, 1);
  await advance(500);
  runs[0]!.respond('a');
  await advance(500);
  assert.deepEqual([noted, system.warnings], [[], []]);
  runs[0]!.stale('down');
  runs[0]!.respond('b');
  await advance(500);
  assert.deepEqual(noted, ['interruption', 'interruption']);
});
