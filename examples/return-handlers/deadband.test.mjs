// Tests a module in an embedded dispatcher. Run it with `node --test`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from 'trunkline/dispatcher';
import { connect as connectProvider } from 'trunkline/publisher';
import { connect } from 'trunkline/subscriber';

test('the deadband skips small changes', async (t) => {
  const daemon = await Daemon.start({
    directory: import.meta.dirname,
    configuration: {
      modules: { returnHandlers: { deadband: { path: './deadband.mjs', options: { band: 1 } } } },
      services: [{ code: 1001, returnHandlers: ['deadband'] }],
    },
  });
  const provider = await connectProvider(daemon.address);
  const client = await connect(daemon.address);
  t.after(async () => {
    await client.close();
    await provider.close();
    await daemon.stop();
  });

  provider.provide(1001, async function* () {
    for (const value of [20, 20.4, 21.5, 21]) yield { value };
  });
  const received = [];
  for await (const message of client.subscribe(1001, { return: 'deadband' })) received.push(message.json());
  assert.deepEqual(received, [{ value: 20 }, { value: 21.5 }]);
});
