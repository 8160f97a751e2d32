import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { ConsolePage } from '../browser/console-page.js';
import { adminFetch } from '../support/admin-token.js';
import { Browser } from '../support/browser.js';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';

const services = [
  { code: '10-11', cache: '1h', deadline: '1h' },
  { code: 20 },
  { code: 30, kind: 'queue', storage: 'memory' },
];

/** Starts a dispatcher that has cached three answers of code 10 and two of code 11. */
async function startWithAnswers(t: Parameters<typeof InProcessDaemon.start>[0]): Promise<InProcessDaemon> {
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0' });
  const [provider, client] = [await connectProvider(local.address, quiet), await connect(local.address, quiet)];
  t.after(() => Promise.all([provider.close(), client.close()]));
  for (const code of [10, 11]) provider.provide(code, () => 'answer');
  for (const id of [1, 2, 3, 4, 5]) await client.request(id <= 3 ? 10 : 11, { params: { id } });
  return local;
}

test('the command line and the HTTP API invalidate the answers of one code', async (t) => {
  const local = await startWithAnswers(t);
  const run = async (...words: string[]) => {
    const command = trunklineInProcess(t, ['invalidate', ...words, '--dispatcher', local.address]);
    return `${await command.exited} ${command.out}${command.err}`.trim();
  };
  assert.equal(await run('10', '--params', '{"id": 1}'), '0 removed 1 cached answer');
  assert.equal(await run('10', '--json'), '0 {"invalidated":2}');
  assert.match(await run('20'), /^3 .*does not have the option "cache"/);
  assert.match(await run('30'), /^3 .*30 is a queue/);
  const post = (code: number) =>
    adminFetch(`${local.dispatcher.httpAddress}/api/do`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ do: 'invalidate', code }),
    });
  assert.deepEqual(await (await post(11)).json(), { invalidated: 2 });
  assert.equal((await post(40)).status, 404);
});

test('invalidate requires the permission reload', async (t) => {
  const access = { roles: { viewer: { admin: ['view'] } }, anonymous: 'viewer' };
  const local = await InProcessDaemon.start(t, services, { access });
  const command = trunkline(t, ['invalidate', '10', '--dispatcher', local.address]);
  assert.equal(await command.exited, 3);
  assert.match(command.err, /FORBIDDEN.*"reload"/);
});

test('the console invalidates the chosen code of a service', requires('chromium', 'axe-core'), async (t) => {
  const local = await startWithAnswers(t);
  const page = await ConsolePage.open(await Browser.start(t), local.dispatcher.httpAddress!, '#/service?from=10&to=11');
  await page.shows(/Cached answers\s+5/);
  await page.checkLayouts('service');
  await page.press('Invalidate cache');
  await page.shows(/answers of service code 10\?/);
  await page.type('dialog input', '11');
  await page.shows(/answers of service code 11\?/);
  await page.checkAccess('dialog');
  await page.press('Invalidate cache');
  await page.shows(/Removed 2 cached answers\./);
  await page.press('Close');
  await page.shows(/Cached answers\s+3/);
  await page.go('#/service?from=20');
  await page.shows(/Calls saved\s+0\s+of 0 responses/);
  assert.doesNotMatch(await page.text(), /Invalidate cache|Cached answers/);
  await page.checkFaults();
});
