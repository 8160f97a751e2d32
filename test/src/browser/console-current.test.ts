import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { openConsole, TOKEN } from './console-restart.js';

const queue = { kind: 'queue', storage: 'memory' };
const services = [
  { code: 1001, name: 'quotes', keep: 'last' },
  { code: 1002, name: 'lookup' },
  { code: 4001, name: 'jobs', ...queue, maxDeliveries: 1, deadLetter: 4002 },
  { code: 4002, name: 'failed jobs', ...queue },
  { code: 4003, name: 'mails', ...queue, maxDeliveries: 1, deadLetter: 4004 },
  { code: 4004, name: 'failed mails', ...queue },
];

test('the console shows nothing that has gone', requires('chromium', 'axe-core'), async (t) => {
  const opened = await openConsole(t, services);
  const { local, page, write } = opened;
  const [client, provider] = [await opened.client(), await opened.provider()];
  const hides = (pattern: RegExp) => until(async () => !pattern.test(await page.text()), `${pattern} is gone`);

  await t.test('the redrive dialog of another queue is empty', async () => {
    const values = `[...document.querySelectorAll('dialog input:not([type])')].map(({ value }) => value)`;
    await page.go('#/queue?code=4004');
    await page.press('Redrive');
    await page.shows(/failed mails holds 0 messages/);
    await page.type('input[name=redrive-filter]', 'key == "a"');
    await page.type('input[name=redrive-to]', 'jobs');
    await page.press('Cancel');
    await page.go('#/queue?code=4002');
    await page.shows(/failed jobs queue 4002/);
    await page.press('Redrive');
    await page.shows(/failed jobs holds 0 messages/);
    assert.deepEqual(await page.run(values), ['', '']);
    await page.press('Cancel');
  });

  await t.test('the list of messages follows a redrive and a purge', async () => {
    const failing = client.consume(4001, { group: 'workers' }, () => Promise.reject(new Error('no')));
    failing.on('error', () => {});
    await failing.accepted();
    for (const key of ['a', 'b', 'c']) await provider.publish(4001, { job: key }, { key });
    await until(() => local.dispatcher.queues.find(4002)!.depth === 3, 'three dead letters');
    await failing.close();
    await page.press('Refresh');
    await page.shows(/job: "a"[\s\S]*job: "b"[\s\S]*job: "c"/);
    await page.press('Redrive');
    await page.shows(/holds 3 messages/);
    await page.type('input[name=redrive-filter]', 'key == "b"');
    await page.press('Redrive');
    await page.shows(/1 message moved back/);
    await page.press('Close');
    await hides(/job: "b"/);
    await page.confirm('Redrive message');
    await page.shows(/Message moved back/);
    await page.press('Close');
    await page.shows(/job: "c"/);
    await page.confirm('Purge');
    await page.shows(/No messages found[\s\S]*1 message deleted/);
    await page.press('Close');

    await page.go('#/queue?code=4001');
    await page.shows(/job: "b"/);
    await client.queues.purge(4001);
    await page.shows(/No messages found/);
  });

  await t.test('the audit log names a redriven message, and its user and target on a phone', async () => {
    await page.size(390, 800);
    await page.go('#/audit');
    await page.shows(/\d\d:\d\d:\d\d \w+.*\s+redrive 4002 .*sequence 1/);
    await page.checkLayouts('the audit log');
  });

  await t.test('a row that ends under the pointer is marked', async () => {
    const passing = await opened.client('passing');
    await page.go('#/sessions');
    await page.shows(/passing/);
    await page.hover('.grid tbody tr');
    await passing.close();
    const marked = `[...document.querySelectorAll('tr.left')].map((row) => row.querySelector('a').textContent).join()`;
    await until(async () => (await page.run(marked)) === 'passing', 'the row is marked');
    await page.checkAccess('a marked row');
  });

  await t.test('the reason of a stale stream and the time of the last error are visible', async () => {
    provider.provide(1001, (subscription) => {
      subscription.respond(1);
      subscription.stale('the database is down');
    });
    client.subscribe(1001, {}, () => {});
    await page.go('#/stream?code=1001');
    await page.shows(/stale[\s\S]*the database is down/);
    provider.provideCall(1002, () => Promise.reject(new Error('no')));
    await assert.rejects(client.request(1002));
    await page.go('#/service?from=1002');
    await page.shows(/most recently with HANDLER_FAILED at \d\d:\d\d:\d\d\./);
  });

  await t.test('a cut-off link and an invalid filter get a message', async () => {
    await page.go(`#/stream?code=1001&params=${encodeURIComponent('{"symbol":"AC')}`);
    await page.shows(/This link is incomplete/);
    for (const find of ['subscribers >', 'status = "live"']) {
      await page.go(`#/streams?find=${encodeURIComponent(find)}`);
      await page.shows(/This is not a valid filter/);
      await page.go('#/stream?code=1001');
      await page.shows(/the database is down/);
    }
    await page.type('input[name=filter]', 'key ==');
    await page.press('Watch');
    await page.shows(/FILTER_INVALID/);
  });

  await t.test('a reload applies only the plan that its dialog shows', async () => {
    const add = (name: string) => write({ services: [...services, { code: 1500, name }] });
    await page.go('#/configuration');
    await page.shows(/as it was last loaded/);
    add('previewed');
    await page.press('Preview reload');
    await page.shows(/does not include later edits[\s\S]*previewed/);
    add('edited');
    await page.press('Reload');
    await page.shows(/Either all changes[\s\S]*edited/);
    // The lists of the plan are the same for this file.
    write({ services: [...services, { code: 1500, name: 'edited', keep: 'last' }] });
    await page.press('Reload');
    await page.shows(/has changed since the dry run/);
    await page.press('Close');
    await hides(/previewed/);
    assert.equal(local.dispatcher.registry.service(1500), undefined);
  });

  await t.test('logs out, says where the link is, and follows that link in the open tab', async () => {
    await page.press('Log out');
    await page.shows(/open the link that ends in #token=/);
    assert.equal(await page.run('sessionStorage.length'), 0);
    const consoles = () => [...local.dispatcher.peers.values()].filter(({ name }) => name === 'console').length;
    await until(() => consoles() === 0, 'the session is closed');
    await page.go('#token=cut-off%2');
    await page.shows(/invalid or has expired/);
    for (let round = 0; round < 2; round++) {
      await page.go(`#token=${TOKEN}`);
      await page.shows(/Log out[\s\S]*subscriber/);
      assert.equal(await page.run('location.hash'), '');
      await until(() => consoles() === 1, 'the page has one session');
    }
  });

  await page.checkFaults();
});
