import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { connectClient } from '../sources/harness.js';
import { adminFetch } from '../support/admin-token.js';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { ConsolePage } from './console-page.js';

test('the console and the metrics show the held messages of a queue', requires('chromium'), async (t) => {
  const queue = { code: 1, name: 'jobs', kind: 'queue', storage: 'memory', order: 'key', rate: '600/1m' };
  const { address, dispatcher } = await InProcessDaemon.start(t, [queue], { http: '127.0.0.1:0', drain: '10ms' });
  await using publisher = await connect(address, quiet);
  const key = '<img src=x onerror="faults.push(1)">';
  await publisher.publishMany(1, [{ key }, { key }, { key }]);
  (await connectClient(t, address)).consume(1, { group: 'g' }, (job) => job.nack({ delayMs: 3_600_000 }));
  const page = await ConsolePage.open(await Browser.start(t), dispatcher.httpAddress!, '#/queue?code=1');
  await page.shows(/600 jobs per 1\smin[\s\S]*key "<img src=x .*" blocked by message 1 for/);
  assert.equal(await page.run('document.querySelector("[data-title=held]").textContent'), '2');
  await page.checkFaults();
  const metrics = await (await adminFetch(`${dispatcher.httpAddress}/metrics`)).text();
  assert.match(metrics, /^trunkline_queue_held_messages\{queue="jobs"\} 2$/m);
});
