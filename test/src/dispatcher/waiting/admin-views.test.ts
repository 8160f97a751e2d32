import { test } from 'node:test';
import { views } from '../../../../dispatcher/dist/admin/index.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { assertHolds, overload, pause } from './load.js';

test('an expensive view is answered during and after an overload', async (t) => {
  const { runtime, dispatcher } = await MemoryDispatcher.start([]);
  // Like background work, the evaluations take turns. Each needs ten slices of 50 ms.
  let turn = Promise.resolve();
  t.mock.method(views.overview!, 'show', async () => {
    for (let slice = 0; slice < 10; slice++) {
      turn = turn.then(() => pause(runtime, 50));
      await turn;
    }
    return '{}';
  });
  const caller = { via: 'http', name: 'monitor' } as const;
  const attempt = () => dispatcher.admin.ask(caller, { show: 'overview' });
  assertHolds(await overload(t, runtime, { capacity: 2, attempt }));
});
