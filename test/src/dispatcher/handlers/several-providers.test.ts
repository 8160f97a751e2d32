import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SendHandler } from '@trunkline/dispatcher';
import type { Subscription } from '@trunkline/publisher/core';
import { noHandlers } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, observe } from '../../support/topologies.js';

/** Opens a table that merges the first two of three providers, each of which has one row. */
async function merged(declared: Partial<SendHandler> = {}) {
  const two: SendHandler = { choose: (_, up) => up.slice(0, 2), ...declared };
  const system = await MemorySystem.start(
    [{ code: CODE, keep: 'lastPerKey', sendHandler: 'two', failoverAfter: '1s' }],
    { modules: { sendHandlers: { two: { path: './two.mjs' } } } },
    { ...noHandlers, send: new Map([['two', two]]) },
  );
  const warnings: string[] = [];
  system.server.owner.core.log.warn = (_, text) => void warnings.push(text);
  const runs: Subscription[] = [];
  for (const key of 'abc') {
    system.provider().provide(CODE, (run) => {
      runs.push(run);
      run.respond(1, { key });
      run.loaded();
    });
  }
  await system.advance(1000);
  const table = system.client().table(CODE);
  await system.advance(5000);
  return { system, runs, warnings, table };
}

for (const [declared, rows, warns] of [
  [{ joins: true }, 2, false],
  [{ joins: false }, 1, false],
  [{}, 1, true],
] as const) {
  test(`two providers selected with ${JSON.stringify(declared)} give ${rows} of 2 rows and ${warns ? 'a' : 'no'} warning`, async () => {
    const { warnings, table } = await merged(declared);
    assert.deepEqual([table.size, /joins: true/.test(warnings.join())], [rows, warns]);
  });
}

test('failoverAfter does not exchange several selected providers for one', async () => {
  const { system, runs } = await merged();
  for (const run of runs) run.stale('down');
  await system.advance(10_000);
  assert.deepEqual(
    runs.map(({ over }) => over),
    [false, false],
  );
});

for (const code of ['REFUSED', 'HANDLER_FAILED'] as const) {
  test(`a standby's ${code} does not end a request that can wait for the primary's handler`, async () => {
    const providers = ['tcp://127.0.0.1:7501', 'tcp://127.0.0.1:7502'];
    const system = await MemorySystem.start([{ code: CODE, providers }]);
    const [primary, standby] = [await system.bind(providers[0]!), await system.bind(providers[1]!)];
    let refusals = 0;
    standby.provide(CODE, (run) => {
      refusals++;
      run.refuse(code);
    });
    await system.advance(5000);
    const seen = observe(system.client().subscribe(CODE));
    await system.advance(30_000);
    assert.ok(refusals > 0 && refusals < 10, `${refusals} refusals`);
    primary.provide(CODE, (run) => void run.respond('value'));
    await system.advance(10_000);
    assert.deepEqual(seen, ['live', 'value']);
  });
}

test('the first provider gets a request for which none is selected, with one warning', async () => {
  const { system, warnings, table } = await merged({ choose: () => [] });
  system.client().table(CODE, 1);
  await system.advance(1000);
  assert.deepEqual(
    [[...table.keys()], warnings.filter((text) => /selected no provider/.test(text)).length],
    [['a'], 1],
  );
});
