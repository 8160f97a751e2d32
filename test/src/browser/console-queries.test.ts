import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

/** Starts a dispatcher whose query has run once, and returns its HTTP address. */
async function startWithQuery(t: TestContext): Promise<string> {
  const services = [{ code: 1, name: 'count', keep: 'last' }, { code: 2 }];
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0' });
  const [provider, client] = [await connectProvider(local.address, quiet), await connect(local.address, quiet)];
  t.after(() => Promise.all([provider.close(), client.close()]));
  provider.provideQuery(1, () => 7, { rerunMs: Number.POSITIVE_INFINITY });
  client.subscribe(1);
  await until(() => local.dispatcher.registry.service(1)!.totals.queryRuns.count === 1, 'the query has run');
  return local.dispatcher.httpAddress!;
}

test('only the services with queries have metrics of runs', async (t) => {
  const text = await (await adminFetch(new URL('/metrics', await startWithQuery(t)))).text();
  assert.match(
    text.match(/^trunkline_query_.*/gm)!.join('\n'),
    /^\w+_runs_total\{service="count",cause="demand"\} 1\n.+cause="safety"\} 0\n\w+_run_seconds_total\{service="count"\} [\d.e-]+$/,
  );
});

test('the console shows the runs of a query, and invalidates it', requires('chromium'), async (t) => {
  const page = await ConsolePage.open(await Browser.start(t), await startWithQuery(t), '#/service?from=1');
  await page.shows(/Query runs\s+1\s+and 0 safety reruns\s+Run duration\s+[\d.]+ m?s/);
  await page.press('Invalidate queries');
  await page.shows(/query of service code 1 again/);
  await page.press('Invalidate queries');
  await page.shows(/Invalidated 1 query stream\./);
  await page.press('Close');
  await page.shows(/Query runs\s+2/);
  await page.go('#/stream?code=1');
  await page.shows(/2 runs, 0 safety reruns\s+last run [\d.]+ m?s/);
  await page.go('#/service?from=2');
  await page.shows(/Calls saved\s+0\s+of 0 responses/);
  assert.doesNotMatch(await page.text(), /Invalidate|Query runs/);
  await page.checkFaults();
});
