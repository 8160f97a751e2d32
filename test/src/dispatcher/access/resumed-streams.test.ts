import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SSE } from '../../support/event-reader.js';
import { until } from '../../support/wait.js';
import { Site } from '../http/clients/site.js';
import { namedToken } from './secured-daemon.js';

const PATH = '/services/1/stream';

/** Opens two streams for a user whose limits allow two. */
async function start(t: TestContext, limits: object) {
  const roles = { user: { subscribe: 'all', limits }, feed: { provide: 'all' } };
  const access = { roles, tokens: [namedToken('feed')], anonymous: 'user' };
  const site = await Site.start(t, [{ code: 1 }], { access });
  const { core } = site.local.dispatcher;
  const now = core.now.bind(core);
  let skipped = 0;
  t.mock.method(core, 'now', () => now() + skipped);
  const { lastId } = await (await site.open(PATH)).received('event: snapshot');
  await (await site.open(PATH)).received('event: snapshot');
  /** Lets time pass, resumes until a request is refused, and returns the number of streams that were replaced. */
  const compete = async (seconds: number) => {
    skipped += seconds * 1000;
    for (let count = 0; count < 5; count++) {
      const reader = await site.open(PATH, { ...SSE, 'last-event-id': lastId });
      await until(() => /event: snapshot|LIMIT_EXCEEDED/.test(reader.text), 'the request is answered');
      if (reader.text.includes('LIMIT_EXCEEDED')) return count;
    }
    return Number.POSITIVE_INFINITY;
  };
  return compete;
}

for (const limits of [{ maxSessions: 2 }, { maxSubscriptions: 2 }, { maxSessions: 2, maxSubscriptions: 2 }]) {
  test(`resuming clients stop replacing each other at ${Object.keys(limits).join(' and ')}`, async (t) => {
    const compete = await start(t, limits);
    const replaced = [];
    for (const seconds of [0, 30, 30, 90, 120, 360, 86_400]) replaced.push(await compete(seconds));
    assert.deepEqual(replaced, [2, 2, 0, 2, 0, 2, 0]);
  });
}

test('clients whose connections die from time to time always replace their previous streams', async (t) => {
  const compete = await start(t, { maxSessions: 2 });
  for (let round = 0; round < 6; round++) assert.equal(await compete(60), 2);
});
