import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../support/browser.js';
import { requires } from '../support/requirements.js';
import { signWithSecret } from '../support/shared-secret.js';
import { fileOf, openTab, PRINTED, PROGRAMS, startNode, startSite } from './notifications.js';

test('the notification recipe', requires(...PROGRAMS, 'chromium'), async (t) => {
  const [browser, node] = await Promise.all([Browser.start(t), startNode(t)]);
  const site = await startSite(t, [node]);
  const tab = await openTab(browser, `${site.url}/login.php?user=ada`);

  await t.test('two channels share one connection and one token', async () => {
    await tab.says('live');
    await site.runCommands();
    await tab.hasReceived(PRINTED);
    assert.equal(await tab.read('[connections, requests, loads].join()'), '1,1,2');
  });

  await t.test('a reload while the token route fails neither loses nor repeats an event', async () => {
    site.write('public/token.php', '<?php http_response_code(500); echo "{}";');
    await tab.reload();
    await tab.reaches('requests > 1');
    await site.runCommands();
    site.write('public/token.php', fileOf('public/token.php'));
    await tab.hasReceived([...PRINTED, ...PRINTED]);
  });

  await t.test('an outage causes no requests to the application, and its events are loaded afterwards', async () => {
    await node.daemon.kill();
    await tab.says('disconnected');
    await tab.read('requests = loads = connections = 0');
    await tab.reaches('connections > 1');
    assert.equal(await tab.read('requests + loads'), '0');
    await assert.rejects(site.notify([['inbox', { user: 'ada' }, { text: 'missed' }]]));
    site.write('public/stored.php', '<?php http_response_code(500); echo "[]";');
    await node.daemon.start();
    await tab.reaches('loads > 2');
    site.write('public/stored.php', fileOf('public/stored.php'));
    await tab.hasReceived([...PRINTED, ...PRINTED, 'missed']);
  });

  await t.test('a tab follows a switch of user and a logout in another tab', async () => {
    await site.notify([['inbox', { user: 42 }, { text: 'first' }]]);
    const other = await openTab(browser, `${site.url}/login.php?user=42&team=7`);
    await tab.shows('first');
    await site.runCommands();
    await site.notify([['team', { team: 7 }, { text: 'second' }]]);
    await tab.shows('second');
    assert.equal(await tab.read(`document.querySelector('ul').textContent`), 'firstsecond');
    await other.says('live');
    await other.read(`document.querySelector('a').click()`);
    for (const each of [tab, other]) await each.shows('logged out');
  });

  await t.test('a kick removes the notifications without leaving the page', async () => {
    const page = await openTab(browser, `${site.url}/login.php?user=eve`);
    await page.says('live');
    await site.runCommands();
    await page.shows(PRINTED[1]!);
    const authorization = `Bearer ${signWithSecret({ sub: 'backend', role: 'backend' })}`;
    const { status } = await fetch(`http://${node.address}/api/do`, {
      method: 'POST',
      headers: { authorization, 'content-type': 'application/json' },
      body: JSON.stringify({ do: 'kickUser', user: 'eve' }),
    });
    assert.equal(status, 200);
    await page.shows('You were disconnected');
    assert.equal(await page.read(`document.querySelectorAll('li').length`), '0');
  });
});
