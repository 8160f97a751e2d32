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
import { checkEveryPage, DESKTOP, PHONE } from './console-pages.js';

test('the console', requires('chromium', 'axe-core'), async (t) => {
  const { local, open, group, provider, origin } = await startConsoleDaemon(t);
  const browser = await Browser.start(t);
  const page = await ConsolePage.open(browser, origin);

  await t.test('shows the health summary and the problems on the overview page', async () => {
    await page.shows(/\d+ subscribers share \d+ streams/);
    await page.shows(/1 stream without a provider/);
    await page.shows(/<img src=x onerror="faults.push\(1\)"> \(1002\)/);
    await page.shows(/quotes/);
  });

  await t.test('every page is accessible, fits a phone and can be opened by its URL', async () => {
    await checkEveryPage(page, local, [PHONE]);
    await page.size(DESKTOP, 800);
    await page.checkAccess('the last page on a desktop');
    await page.go('#/queues');
    await page.shows(/jobs[\s\S]*workers/);
    const other = await ConsolePage.open(browser, origin, '#/streams?find=ACME');
    await other.shows(/Streams 1\b/);
    await other.checkFaults();
    await page.bringToFront();
  });

  await t.test('searches and sorts over all rows of a list', async () => {
    await page.go('#/streams');
    await page.type('input[type=search]', 'userId');
    await page.shows(/Streams 30\b/);
    await page.press('params');
    await until(
      async () => /sort=params/.test(String(await page.run('location.hash'))),
      'the URL contains the sort order',
    );
    await page.shows(/"userId":0\}[\s\S]*"userId":1\}/);
    await page.type('input[type=search]', 'sise > 1');
    await page.shows(/sise is not available/);
    await page.type('input[type=search]', 'nothing such');
    await page.shows(/No matches/);
  });

  await t.test('shows live messages of a stream, with a filter', async () => {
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

  await t.test('closes a session only after confirmation', async () => {
    const victim = await open('victim');
    await page.go('#/sessions?find=victim');
    await page.press('victim');
    await page.press('Close session');
    await page.press('Cancel');
    assert.equal(victim.state, 'connected');
    await page.confirm('Close session');
    await until(() => victim.state === 'closed', 'the session is closed');
    // The result dialog stays open although its button disappears with the session.
    await page.shows(/has ended[\s\S]*Session closed/);
    await page.press('Close');
  });

  await t.test('browses, removes, redelivers and purges messages, and pauses and deletes a group', async () => {
    const queue = local.dispatcher.queues.find(4001)!;
    await provider.publish(4001, 'last');
    await group.close();
    for (let n = 0; n < 5; n++) await provider.publish(4001, { left: n });
    await page.go('#/queue?code=4001');
    await page.shows(/left: 0/);
    const { depth } = queue;
    await page.confirm('Remove');
    await until(() => queue.depth === depth - 1, 'the message is removed');
    await page.press('Close');
    const workers = queue.groups.get('workers')!;
    await page.confirm('Pause');
    await until(() => workers.paused, 'the group is paused');
    await page.press('Close');
    await page.confirm('Resume');
    await until(() => !workers.paused, 'the group is resumed');
    await page.press('Close');
    await page.confirm('Redeliver');
    await page.shows(/messages? will be redelivered/);
    await page.press('Close');
    await page.confirm('Purge');
    await until(() => queue.depth === 0, 'the queue is empty');
    await page.press('Close');
    await page.confirm('Delete group');
    await until(() => queue.groups.size === 0, 'the group is deleted');
    await page.press('Close');
    await page.shows(/This queue has no consumer groups/);
  });

  await t.test('previews a configuration reload before applying it', async () => {
    const more = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0' };
    await page.go('#/configuration');
    await page.press('Preview reload');
    await page.shows(/No changes: the file matches the active configuration|needs a restart/);
    local.write({ ...more, services: [...services, { code: 1500, name: 'added later' }] });
    await page.press('Preview reload');
    await page.shows(/added later/);
    await page.confirm('Reload');
    await page.shows(/Configuration reloaded/);
    await page.press('Close');
    await page.go('#/audit');
    await page.shows(/reload \(dry run\)/);
  });

  await t.test('reports a lost provider as a problem until the provider reconnects', async () => {
    await page.go(`#/stream?code=1001&params=${encodeURIComponent('{"symbol":"ACME"}')}`);
    await page.shows(/[1-9]\d* in\/s/);
    await provider.close();
    await page.shows(/\b0 in\/s[\s\S]*key == "ACME"\s+0\/s/);
    await page.go('#/');
    await page.shows(/streams stale/);
    await page.shows(/streams of quotes \(1001\) are stale, provider \w+: feed/);
    await page.go('#/providers');
    await page.shows(/feed\s+dynamic\s+down/);
    await page.go('#/');
    const again = await connectProvider(local.address, { ...quiet, name: 'feed' });
    t.after(() => again.close());
    again.provide(1001, () => () => {});
    await until(async () => !/stale, provider/.test(await page.text()), 'the problem disappears');
  });

  await t.test('reports a lost connection to the dispatcher and reconnects automatically', async () => {
    const port = Number(new URL(origin).port);
    await local.daemon.stop();
    await page.shows(/Disconnected from the dispatcher at/);
    local.write({ listen: ['tcp://127.0.0.1:0'], http: `127.0.0.1:${port}`, services });
    await local.run();
    await page.shows(/No subscribers|\d+ subscribers? (share|ha|without)/);
  });

  await page.checkFaults();
});

test(
  'with access control, the console asks for a token and hides what the role does not permit',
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
    assert.equal(local.dispatcher.core.audit.results.get('UNAUTHENTICATED'), undefined, 'opening is no failed login');
    await page.type('input[name=token]', 'wrong');
    await page.press('Log in');
    await page.shows(/invalid or has expired/);
    await page.type('input[name=token]', 'secret');
    await page.press('Log in');
    await page.shows(/No subscribers/);
    await page.go('#/queue?code=4001');
    await page.shows(/Consumer groups/);
    const text = await page.text();
    for (const hidden of ['Purge', 'Publish a test', 'Audit log', 'Configuration'])
      assert.equal(text.includes(hidden), false, hidden);
    // A link can carry the token, which is then removed from the URL.
    const linked = await ConsolePage.open(browser, origin, '#token=secret');
    await linked.shows(/No subscribers/);
    assert.equal(await linked.run('location.hash'), '');
    await linked.checkFaults();

    const allowVisitors = async (admin: string[]) => {
      const roles = { ...access.roles, visitor: { subscribe: [1001], admin } };
      const more = { http: '127.0.0.1:0', access: { ...access, roles, anonymous: 'visitor' } };
      local.write({ listen: ['tcp://127.0.0.1:0'], services, ...more });
      await local.daemon.reloadOrThrow();
    };
    for (const admin of [[], ['view']]) {
      await t.test(`a visitor with the permissions [${admin}] can log in`, async () => {
        await allowVisitors(admin);
        const visitor = await ConsolePage.open(browser, origin);
        if (admin.length > 0) await visitor.press('Log in');
        await visitor.shows(/Token/);
        await visitor.type('input[name=token]', 'secret');
        await visitor.press('Log in');
        await visitor.shows(/user dashboard[\s\S]*No subscribers/);
        await visitor.checkFaults();
      });
    }
  },
);
