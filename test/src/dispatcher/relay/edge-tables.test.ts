// A table that only the edge retains, of a service that declares nothing at the central dispatcher.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, standalone } from '../../support/topologies.js';

async function start(atCentre: object) {
  const { system, provide, advance } = await standalone(atCentre);
  await system.start(EDGE, [{ code: CODE, keep: 'lastPerKey', providers: [relayTo(CENTRE)] }]);
  return { provide, advance, open: () => new Client(dial(system, EDGE)).table(CODE) };
}

const accept = (run: Request) => void run.live();

test('it is loading until the provider has completed it, unless the events are declared', async () => {
  for (const [atCentre, status] of [
    [{}, 'loading'],
    [{ keep: { ring: 10 } }, 'loading'],
    [{ serves: 'events' }, 'live'],
  ] as const) {
    const { provide, advance, open } = await start(atCentre);
    const runs = await provide(accept);
    const table = open();
    await advance(10_000);
    assert.equal(table.status, status);
    runs[0]!.respond(1, { key: 'a' });
    runs[0]!.loaded();
    await advance(5000);
    assert.deepEqual([table.status, [...table]], ['live', [['a', 1]]]);
  }
});

test("it does not keep an outdated row after the provider's gap", async () => {
  const { provide, advance, open } = await start({ keep: { ring: 10 } });
  let value = 1;
  const runs = await provide((run) => void run.respond(value, { key: 'a' }));
  open();
  await advance(1000);
  value = 2;
  runs[0]!.gap();
  await advance(10_000);
  const late = open();
  await advance(1000);
  assert.deepEqual([late.status, [...late]], ['live', [['a', 2]]]);
});

test('it is complete once all providers of a merged stream have completed their rows', async () => {
  for (const keep of ['none', 'last']) {
    const { provide, advance, open } = await start({ keep, sendHandler: 'all' });
    const providers = [await provide(accept), await provide(accept)];
    const table = open();
    await advance(1000);
    for (const [index, [run]] of providers.entries()) {
      assert.equal(table.status, 'loading');
      run!.respond(index, { key: `${index}` });
      run!.loaded();
      await advance(1000);
    }
    assert.deepEqual([table.status, table.size], ['live', 2]);
  }
});
