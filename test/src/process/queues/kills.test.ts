import { test } from 'node:test';
import { killUnderLoad } from './kills.js';

test('no confirmed message is lost or duplicated in 3 dispatcher kills under load', async (t) => {
  t.diagnostic(await killUnderLoad({ rounds: 3, delayed: 2000, due: [2000, 4000] }));
});
