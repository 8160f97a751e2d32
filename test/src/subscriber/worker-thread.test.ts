import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { connect as connectProvider } from '@trunkline/publisher';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

test('terminating a worker that has a client keeps the process alive and ends the session', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 100 }], { session: { heartbeat: '500ms' } });
  const provider = await connectProvider(local.address, quiet);
  provider.provide(100, (subscription) => void subscription.respond('item'));
  const sdk = pathToFileURL(createRequire(import.meta.url).resolve('@trunkline/subscriber')).href;
  for (let round = 0; round < 2; round++) {
    const worker = new Worker(
      `const { parentPort, workerData } = require('node:worker_threads');
       import(workerData.sdk).then(async ({ connect }) => {
         const client = await connect(workerData.address, { limits: { heartbeat: 500 } });
         client.subscribe(100, {}, (message) => parentPort.postMessage(message.text()));
       });`,
      { eval: true, workerData: { sdk, address: local.address } },
    );
    assert.deepEqual(await once(worker, 'message'), ['item']);
    await worker.terminate();
    await until(() => local.dispatcher.peers.size === 1, 'the session has ended');
    await until(() => provider.subscriptions === 0, 'the upstream subscription has ended');
  }
  await provider.close();
});
