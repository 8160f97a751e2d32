import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ZmqTransport } from '@trunkline/proto/internal/node';
import { connect as connectProvider } from '@trunkline/publisher';
import { type ConnectOptions, connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { known, other, server, startEncryptedDispatcher } from '../../support/encrypted-dispatcher.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { writeKeys } from '../../support/keys.js';
import { until } from '../../support/wait.js';

test('reports a wrong server key, an unlisted key and a missing key as HANDSHAKE_REFUSED instead of a timeout', async (t) => {
  const { transport, address, options } = await startEncryptedDispatcher(t);
  const wrong = {
    'wrong server key': options(known, other.publicKey),
    'not on the list': options(other),
    none: options(),
  };
  for (const [what, each] of Object.entries(wrong)) {
    await assert.rejects(connect(address, each), { code: 'HANDSHAKE_REFUSED' }, what);
  }
  await assert.rejects(connectProvider(address, options(other)), { code: 'HANDSHAKE_REFUSED' });
  // The server learns of each failed handshake asynchronously.
  await until(() => transport.counters.refusedHandshakes >= 4, 'all four failures are counted');
  const client = await connect(address, options(known));
  await client.close();
});

test("connects to the address that accepts the client's key when given several", async (t) => {
  const [one, two] = [await startEncryptedDispatcher(t), await startEncryptedDispatcher(t)];
  one.transport.setCurve({ ...server, allowedKeys: [other.publicKey] });
  const client = await connect([one.address, two.address], { ...one.options(known), attemptMs: 60_000 });
  assert.equal(client.connection.address, two.address);
  await client.close();
});

test('the dispatcher rejects, logs and counts handshakes with a wrong server key or an unlisted key', async (t) => {
  const { curve } = writeKeys(temporaryFolder(t), { own: server, allowed: [known.publicKey] });
  const local = await InProcessDaemon.start(t, [{ code: 100 }], { curve });
  const refused = () => local.logged.filter(({ msg }) => msg === 'handshake refused').length;
  const mine = { ...known, serverKey: server.publicKey };
  const wrong = {
    'wrong server key': { ...mine, serverKey: other.publicKey },
    'not on the list': { ...other, serverKey: server.publicKey },
    'a pair of nobody': { serverKey: server.publicKey },
  };
  for (const [what, keys] of Object.entries(wrong)) {
    // The rejection must arrive within 3 seconds.
    const signal = AbortSignal.timeout(3000);
    await assert.rejects(
      connect(local.address, { ...quiet, curve: keys, signal }),
      { code: 'HANDSHAKE_REFUSED' },
      what,
    );
    await assert.rejects(connectProvider(local.address, { ...quiet, curve: keys, signal }), {
      code: 'HANDSHAKE_REFUSED',
    });
  }
  assert.ok(refused() > 0, 'the rejection is logged');
  const provider = await connectProvider(local.address, { ...quiet, curve: mine });
  t.after(() => provider.close());
  provider.provide(100, () => 'here');
  const client = await connect(local.address, { ...quiet, curve: mine });
  t.after(() => client.close());
  assert.equal((await client.request(100)).text(), 'here');
  const status = (await client.request(0, { params: { show: 'status' } })).json() as {
    transport: { refusedHandshakes: number };
  };
  assert.ok(status.transport.refusedHandshakes >= 4, JSON.stringify(status));
});

test('rejects invalid key options before connecting', async () => {
  const dial = (curve: ConnectOptions['curve'], more: object = {}) =>
    assert.rejects(connect('tcp://127.0.0.1:1', { ...quiet, ...more, ...(curve === undefined ? {} : { curve }) }), {
      code: 'OPTION_INVALID',
    });
  await dial({ ...known, serverKey: 'short' });
  await dial({ serverKey: server.publicKey, publicKey: known.publicKey });
  await dial({ ...known, serverKey: (() => undefined) as unknown as () => string });
  await dial({ ...known } as unknown as { serverKey: string });
  await dial({ ...known, serverKey: server.publicKey }, { transport: new ZmqTransport() });
});
