import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

export const TOKEN = 'the-token-of-the-operator';

/** Starts a dispatcher that keeps its HTTP port across restarts, and opens its console. */
export async function openConsole(t: TestContext, services: object[], more: object = {}) {
  const settings = { listen: ['tcp://127.0.0.1:0'], tokens: [TOKEN], services, ...more };
  const local = await InProcessDaemon.open(t, { ...settings, http: '127.0.0.1:0' });
  const origin = local.dispatcher.httpAddress!;
  const write = (changes: object = {}) => local.write({ ...settings, http: new URL(origin).host, ...changes });
  const page = await ConsolePage.open(await Browser.start(t), origin, `#token=${TOKEN}`);
  await page.size(1400, 1000);
  await page.shows(/Everything is healthy/);
  const options = { ...quiet, token: TOKEN };
  return {
    local,
    page,
    write,
    async client(name = 'client') {
      const client = await connect(local.address, { ...options, name });
      client.on('error', () => {});
      client.on('waiting', () => {});
      t.after(() => client.close());
      return client;
    },
    async provider() {
      const provider = await connectProvider(local.address, options);
      t.after(() => provider.close());
      return provider;
    },
    async restart(whileDown: () => Promise<unknown> = () => page.shows(/Disconnected/)) {
      await local.daemon.stop();
      await whileDown();
      write();
      await local.run();
    },
  };
}

/**
 * Watches a queue for a number of updates, which come once a second, and restarts the dispatcher. The page must show the
 * new figures before the fifth update of the new run.
 */
export async function checkRestart(t: TestContext, updates: number, downMs: number): Promise<void> {
  const { page, client, provider, restart } = await openConsole(t, [
    { code: 4001, name: 'jobs', kind: 'queue', storage: 'memory' },
  ]);
  const countUpdates = async () => {
    const counted = { updates: 0 };
    (await client()).subscribe(0, { params: { show: 'me', every: '1s' } }, () => void counted.updates++);
    return counted;
  };
  await page.go('#/queue?code=4001');
  await page.shows(/Messages\s+0\b/);
  const before = await countUpdates();
  await until(() => before.updates > updates, `${updates} updates`, 20_000 + 2000 * updates);
  await page.press('Purge');
  await page.shows(/Permanently delete 0 messages/);

  await restart(async () => {
    const stoppedAt = performance.now();
    await page.shows(/Disconnected from the dispatcher at[\s\S]*The console is not connected/);
    assert.equal(await page.run(`document.querySelector('main').className`), 'old');
    assert.deepEqual(await page.dialogButtons(), ['Close']);
    await until(() => performance.now() - stoppedAt >= downMs, 'the outage is over', 20_000 + downMs);
  });
  const startedAt = performance.now();
  const after = await countUpdates();
  const publisher = await provider();
  await Promise.all(Array.from({ length: 25 }, (_, job) => publisher.publish(4001, { job })));
  await page.shows(/Messages\s+25\b/);
  t.diagnostic(`current figures ${Math.round(performance.now() - startedAt)} ms after the restart`);
  assert.ok(after.updates <= 5, `the page took ${after.updates} updates`);

  // The open dialog belongs to the queue of the previous run.
  await page.shows(/its dispatcher has restarted/);
  assert.deepEqual(await page.dialogButtons(), ['Close']);
  await page.press('Close');
  await until(async () => (await page.run(`document.querySelector('main').className`)) === '', 'the mark is gone');
  await page.press('Purge');
  await page.shows(/Permanently delete 25 messages/);
  await page.press('Purge');
  await page.shows(/25 messages deleted/);
  await page.checkFaults();
}
