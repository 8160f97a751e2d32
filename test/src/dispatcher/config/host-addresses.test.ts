import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bind, connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { configure } from '../../support/memory-dispatcher.js';

for (const host of ['127.0.0.1', '[::1]', 'localhost', '*']) {
  test(`tcp://${host} works for a dispatcher, a static provider and clients`, async (t) => {
    const options = { ...quiet, token: 'secret' };
    const provider = await bind(`tcp://${host}:0`, options);
    const dial = (address: string) => address.replace('*', '127.0.0.1');
    provider.provide(100, () => 'answer');
    const local = await InProcessDaemon.start(t, [{ code: 100, providers: [dial(provider.address!)] }], {
      listen: [`tcp://${host}:0`],
      token: options.token,
      tokens: [options.token],
    });
    const client = await connect(dial(local.address), options);
    assert.equal((await client.request(100)).text(), 'answer');
    const dialled = await connectProvider(dial(local.address), options);
    await Promise.all([dialled.close(), client.close(), provider.close()]);
  });
}

const wrong = [
  'tcp://127.0.0.1:70000',
  'tcp://127.0.0.1:65536',
  'tcp://127.0.0.1:-1',
  'tcp://127.0.0.1:1e3',
  'tcp://127.0.0.1:0x50',
  'tcp://127.0.0.1: 80',
  'tcp://127.0.0.1',
  'tcp://127.0.0.1:',
  'tcp://:7400',
  'tcp://::1:7400',
  'tcp://[::1]',
  'tcp://[::1',
  'tcp://[::g]:7400',
  'tcp://256.0.0.1:7400',
  'tcp://127.1:7400',
  'tcp://*:7400',
  'tcp://127.0.0.1:0',
  'tcp://127.0.0.1:*',
  'tcp://a b:7400',
  'udp://127.0.0.1:7400',
  'TCP//127.0.0.1:7400',
  '127.0.0.1:7400',
  '',
  `ipc:///tmp/${'x'.repeat(120)}`,
];

test('the SDKs and the configuration reject an invalid connect address immediately', async () => {
  for (const address of wrong) {
    await assert.rejects(connect(address, quiet), { code: 'ADDRESS_INVALID' }, address);
    await assert.rejects(connectProvider(address, quiet), { code: 'ADDRESS_INVALID' }, address);
    assert.throws(() => configure([{ code: 100, providers: [address] }]), /services\[0\]\.providers/, address);
  }
});
