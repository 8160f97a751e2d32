import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startDesk, TICKETS } from './desk.js';

type Row = Record<string, number>;

for (const arrangement of ['on one dispatcher', 'in a cluster'] as const) {
  test(`the admin views count each run once, with safety reruns apart, ${arrangement}`, async () => {
    const { system, database, changed, page, done, wait } = await startDesk(arrangement, { rerunMs: 60_000 });
    const teams = [1, 2, 3, 4, 5, 6];
    const { client } = system.client('a');
    for (const team of teams) {
      await page().open(team);
      await done(client.table(TICKETS, { team }).ready());
    }
    database.takes = 40;
    for (const team of teams) void changed(team);
    await wait(65_000);
    const show = async <T>(params: object) => (await done(client.request(0, { params }))).json() as T;
    const [service] = (await show<{ items: Row[] }>({ show: 'services', where: `code == ${TICKETS}` })).items;
    assert.equal(database.runs.length, 18);
    assert.deepEqual([service!.queryRuns, service!.safetyReruns, service!.queryRunMs], [12, 6, 6 * (10 + 40 + 40)]);
    for (const team of teams) {
      const { stream } = await show<{ stream: Row }>({ show: 'stream', code: TICKETS, params: { team } });
      assert.deepEqual([stream.queryRuns, stream.safetyReruns, stream.lastRunMs], [2, 1, 40]);
    }
  });
}
