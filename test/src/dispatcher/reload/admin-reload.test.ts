import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

test('an admin reload reports the changes, leaves unchanged streams alone and rejects an invalid file', async (t) => {
  const local = await InProcessDaemon.start(t, [
    { code: 100, name: 'prices' },
    { code: 200, name: 'orders' },
  ]);
  await using provider = await connectProvider(local.address, quiet);
  let started = 0;
  provider.provide(100, (subscription) => {
    started++;
    subscription.respond('item');
  });
  await using client = await connect(local.address, quiet);
  const got: string[] = [];
  const subscription = client.subscribe(100, {}, (message) => void got.push(message.text()));
  await until(() => got.length === 1, 'the subscription is live');
  const reload = async () => (await client.request(0, { params: { do: 'reload' } })).json() as Record<string, unknown>;
  assert.equal((await reload()).unchanged, true);

  const file = { listen: ['tcp://127.0.0.1:0'] };
  local.write({
    ...file,
    services: [
      { code: 100, name: 'prices' },
      { code: 300, name: 'trades' },
    ],
  });
  const { unchanged, added, removed, changed, restart } = await reload();
  assert.deepEqual([unchanged, added, removed, changed, restart], [false, ['trades'], ['orders'], [], []]);

  local.write({
    ...file,
    services: [
      { code: 100, name: 'prices', linger: '5s' },
      { code: 300, name: 'trades' },
    ],
  });
  assert.deepEqual((await reload()).changed, [{ name: 'prices', fields: ['linger'] }]);

  local.write({ ...file, services: [{ code: 0 }] });
  await assert.rejects(reload(), ({ code, message }: { code: string; message: string }) => {
    assert.equal(code, 'CONFIG_INVALID');
    assert.match(message, /services\[0\]\.code/);
    return true;
  });
  assert.ok(local.dispatcher.registry.service(300) !== undefined);
  assert.deepEqual([subscription.state, started, got], ['live', 1, ['item']]);
});

for (const [change, tokens] of [
  ['adds the first token', []],
  ['replaces the token of its caller', ['previous-token-0123456789']],
] as const) {
  test(`a reload that ${change} is answered before the session closes`, async (t) => {
    const local = await InProcessDaemon.start(t, [], { tokens });
    await using client = await connect(local.address, { ...quiet, token: tokens[0] ?? '' });
    const errors: string[] = [];
    client.on('error', ({ code }) => void errors.push(code));
    local.write({ listen: ['tcp://127.0.0.1:0'], services: [], tokens: ['another-token-0123456789'] });
    const answer = await client.request(0, { params: { do: 'reload' } });
    assert.deepEqual((answer.json() as { live: string[] }).live, ['tokens']);
    await until(() => errors.includes('UNAUTHENTICATED'), 'the caller is locked out');
  });
}
