import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Timers } from '@trunkline/proto/internal';
import { askNodes } from '../../../../dispatcher/dist/admin/cluster/ask-nodes.js';

for (const [allowance, limit] of [
  [0, 3000],
  [4000, 7000],
  [60_000, 8000],
] as const) {
  test(`a node whose link may add ${allowance} ms is missing after ${limit} ms`, async () => {
    let time = 0;
    const now = () => time;
    const timers = new Timers({ now });
    const cluster = { self: 'a', nodes: () => [{ node: 'b', state: 'up' }], linkAllowance: () => allowance };
    const missing = new Set<string>();
    void askNodes(
      { core: { now, context: { timers } }, cluster } as never,
      ['b'],
      missing,
      () => new Promise(() => {}),
    );
    while (missing.size === 0 && time < 100_000) {
      time += 100;
      timers.advance();
      await nextTurn();
    }
    assert.deepEqual([time, [...missing], timers.size], [limit, ['b'], 0]);
  });
}
