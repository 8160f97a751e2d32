import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HistoryReader } from '../../../../dispatcher/dist/streams/retained/history-reader.js';
import { CODE, observe, standalone } from '../../support/topologies.js';

for (const [filter, expected, scans] of [
  ['key == "k7"', ['7'], false],
  ['key == "none"', [], false],
  ['key in ["k9", "k2", "k9"]', ['2', '9'], false],
  ['key == "k9" || key == "k2"', ['2', '9'], false],
  ['key == "k7" && attrs.n == 8', [], false],
  ['key == "k7" || attrs.n == 8', ['7', '8'], true],
] as const) {
  test(`the snapshot for ${filter} ${scans ? 'scans the table' : 'looks up its keys'}`, async (t) => {
    const { provide, client, advance } = await standalone({ keep: 'lastPerKey' });
    await provide((run) => {
      for (let n = 0; n < 100; n++) run.respond(n, { key: `k${n}`, attrs: { n } });
    });
    client().subscribe(CODE, {}, () => {});
    await advance(300);
    const scan = t.mock.method(HistoryReader.prototype, 'peek');
    const seen = observe(client().subscribe(CODE, { filter }));
    await advance(300);
    assert.deepEqual([seen.slice(1), scan.mock.callCount() > 0], [expected, scans]);
  });
}

test('a subscriber that resumes with a key filter receives only the values after its position', async () => {
  const { provide, client, advance } = await standalone({ keep: 'lastPerKey', linger: '1h' });
  const runs = await provide((run) => {
    for (const key of ['a', 'b', 'c']) run.respond(`${key}1`, { key });
  });
  const filter = 'key in ["a", "c"]';
  const first = client().subscribe(CODE, { filter }, () => {});
  await advance(300);
  const start = { after: first.sequence, epoch: first.epoch };
  await first.close();
  runs[0]!.respond('a2', { key: 'a' });
  await advance(300);
  const seen = observe(client().subscribe(CODE, { filter, start }));
  await advance(300);
  assert.deepEqual(seen, ['stale: waiting for the current rows', 'a2', 'live']);
});
