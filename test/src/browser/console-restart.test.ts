import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { checkRestart, openConsole } from './console-restart.js';

test('the console says that it is disconnected, and shows current figures after a restart', requires('chromium'), (t) =>
  checkRestart(t, 6, 0),
);

test(
  'the page of a session does not turn to the session that has its ID after a restart',
  requires('chromium'),
  async (t) => {
    const { local, page, client, restart } = await openConsole(t, []);
    const ids = () => [...local.dispatcher.peers.keys()];
    await client('bystander');
    await client('first');
    const id = ids().at(-1)!;
    await page.go(`#/session?id=${id}`);
    await page.shows(/first session/);
    await until(async () => /instance=/.test(String(await page.run('location.hash'))), 'the URL names the instance');
    await page.press('Close session');
    await page.shows(/Close session \d+ permanently/);
    await restart();
    while (!ids().includes(id)) await client('successor');
    await page.shows(new RegExp(`Session ${id} has ended`));
    await until(async () => !/successor|Close session/.test(await page.text()), 'nothing can be closed');
    assert.ok(ids().includes(id));

    await page.go('#/');
    await page.shows(/Everything is healthy/);
    await restart(() => page.shows(/Disconnected[\s\S]*The current state is unknown/));
    await page.shows(/Everything is healthy/);
    await page.checkFaults();
  },
);
