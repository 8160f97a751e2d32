import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { Browser } from '../support/browser.js';
import { services, startConsoleDaemon } from '../support/console-daemon.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

test('the console', requires('chromium', 'axe-core'), async (t) => {
  const { local, open, group, provider, origin } = await startConsoleDaemon(t);
  const browser = await Browser.start(t);
  const page = await ConsolePage.open(browser, origin);

  await t.test('says first who shares what, and what is wrong', async () => {
    await page.shows(/^\d+ subscribers share \d+ upstream subscriptions/);
    await page.shows(/1 request without a provider/);
    await page.shows(/<img src=x onerror="faults.push\(1\)"> \(1002\)/);
    await page.shows(/quotes/);
  });

  await t.test('every view can be read, used by keyboard and shared by its address', async () => {
    const views: [string, RegExp][] = [
      ['#/', /What is wrong/],
      ['#/services', /Services 4[\s\S]*n{100}/],
      ['#/service?from=1001&to=1001', /Without userId \d+ upstream subscriptions of 1001 would be \d+/],
      ['#/streams?sort=-subscribers', /"symbol":"ACME"/],
      [
        `#/stream?code=1001&params=${encodeURIComponent('{"symbol":"ACME"}')}`,
        /feed[\s\S]*key == "ACME"[\s\S]*<img src=x/,
      ],
      ['#/sessions', /watcher/],
      ['#/providers', /feed/],
      ['#/queues', /jobs[\s\S]*workers/],
      ['#/queue?code=4001', /Groups[\s\S]*workers/],
      ['#/audit', /Audit log/],
      ['#/configuration', /services/],
    ];
    for (const [address, pattern] of views) {
      for (const width of [360, 1280]) {
        await page.size(width, 800, width === 360);
        await page.go(address);
        await page.shows(pattern);
        await page.checkAccess(`${address} at ${width}`);
      }
    }
    const other = await ConsolePage.open(browser, origin, '#/streams?find=ACME');
    await other.shows(/Streams 1\b/);
    await other.checkFaults();
  });

  await t.test('a list is searched and sorted over all of its rows', async () => {
    await page.go('#/streams');
    await page.type('input[type=search]', 'userId');
    await page.shows(/Streams 30\b/);
    await page.press('params');
    await until(async () => /sort=params/.test(String(await page.run('location.hash'))), 'the address says it');
    await page.shows(/"userId":0\}[\s\S]*"userId":1\}/);
    await page.type('input[type=search]', 'sise > 1');
    await page.shows(/sise is not available/);
    await page.type('input[type=search]', 'nothing such');
    await page.shows(/Nothing matches/);
  });

  await t.test('messages are watched live, with a filter that is typed', async () => {
    await page.go(`#/stream?code=1001&params=${encodeURIComponent('{"symbol":"ACME"}')}`);
    await page.press('Watch');
    await page.shows(/ACME[\s\S]*price: \d+/);
    await page.type('input[name=filter]', 'body.price <');
    await page.press('Filter');
    await page.shows(/FILTER_INVALID|filter/);
    await page.type('input[name=filter]', 'key == "none"');
    await page.press('Watch');
    await page.shows(/Waiting for the next message/);
    await page.press('Stop');
  });

  await t.test('a session is ended only when the operator says so twice', async () => {
    const victim = await open('victim');
    await page.go('#/sessions?find=victim');
    await page.press('victim');
    await page.press('End session');
    await page.press('Cancel');
    assert.equal(victim.state, 'connected');
    await page.confirm('End session');
    await until(() => victim.state === 'closed', 'it was ended');
    // the result stays when its button has gone with the session
    await page.shows(/has ended[\s\S]*It was ended/);
    await page.press('Close');
  });

  await t.test('a queue is looked at, its messages removed, redelivered and purged, its group paused', async () => {
    const queue = local.dispatcher.queues.find(4001)!;
    await provider.publish(4001, 'last');
    await group.close();
    for (let n = 0; n < 5; n++) await provider.publish(4001, { left: n });
    await page.go('#/queue?code=4001');
    await page.press('Look at the oldest');
    await page.shows(/left: 0/);
    const { depth } = queue;
    await page.confirm('Remove');
    await until(() => queue.depth === depth - 1, 'one is gone');
    await page.press('Close');
    const workers = queue.groups.get('workers')!;
    await page.confirm('Pause');
    await until(() => workers.paused, 'the group is paused');
    await page.press('Close');
    await page.confirm('Resume');
    await until(() => !workers.paused, 'it goes on');
    await page.press('Close');
    await page.confirm('Redeliver');
    await page.shows(/messages? come again/);
    await page.press('Close');
    await page.confirm('Purge');
    await until(() => queue.depth === 0, 'all are gone');
    await page.press('Close');
    await page.confirm('Forget');
    await until(() => queue.groups.size === 0, 'the group is forgotten');
    await page.press('Close');
    await page.shows(/Nobody reads this queue/);
  });

  await t.test('a reload shows what it will do before it does it', async () => {
    const more = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0' };
    await page.go('#/configuration');
    await page.press('What would a reload change?');
    await page.shows(/Nothing: the file says what is in force|needs a restart/);
    local.write({ ...more, services: [...services, { code: 1500, name: 'added later' }] });
    await page.press('What would a reload change?');
    await page.shows(/added later/);
    await page.confirm('Reload');
    await page.shows(/It was applied/);
    await page.press('Close');
    await page.go('#/audit');
    await page.shows(/reload \(dry run\)/);
  });

  await t.test(
    'a source that is lost is named with whom it hits, and is gone from the list when it is back',
    async () => {
      await page.go('#/');
      await provider.close();
      await page.shows(/sources stale/);
      await page.shows(/streams of quotes \(1001\) are stale, provider \w+: feed/);
      const again = await connectProvider(local.address, { ...quiet, name: 'feed' });
      t.after(() => again.close());
      again.provide(1001, () => () => {});
      await until(async () => !/stale, provider/.test(await page.text()), 'it is gone');
    },
  );

  await t.test('when the dispatcher is away the page says so, and comes back by itself', async () => {
    const port = Number(new URL(origin).port);
    await local.daemon.stop();
    await page.shows(/The dispatcher is away since/);
    local.write({ listen: ['tcp://127.0.0.1:0'], http: `127.0.0.1:${port}`, services });
    await local.run();
    await page.shows(/^Nobody subscribes|^\d+ subscriber/);
  });

  await page.checkFaults();
});

test(
  'with access configured the page asks for a token, and shows no more than its role may do',
  requires('chromium', 'axe-core'),
  async (t) => {
    const sha256 = createHash('sha256').update('secret').digest('hex');
    const access = {
      roles: { viewer: { subscribe: 'all', admin: ['view'] } },
      tokens: [{ name: 'dashboard', role: 'viewer', sha256 }],
    };
    const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', access });
    const origin = local.dispatcher.httpAddress!;
    const browser = await Browser.start(t);
    const page = await ConsolePage.open(browser, origin);
    await page.shows(/Token/);
    await page.checkAccess('login');
    await page.type('input[name=token]', 'wrong');
    await page.press('Enter');
    await page.shows(/not known, or has expired/);
    await page.type('input[name=token]', 'secret');
    await page.press('Enter');
    await page.shows(/Nobody subscribes/);
    await page.go('#/queue?code=4001');
    await page.shows(/Groups/);
    const text = await page.text();
    for (const hidden of ['Purge', 'Audit log', 'Configuration']) assert.equal(text.includes(hidden), false, hidden);
    // a link brings the token, and does not keep it
    const linked = await ConsolePage.open(browser, origin, '#token=secret');
    await linked.shows(/Nobody subscribes/);
    assert.equal(await linked.run('location.hash'), '');
    await linked.checkFaults();
  },
);
