import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../../support/browser.js';
import { requires } from '../../support/requirements.js';
import { until } from '../../support/wait.js';
import { runApplication } from './running-application.js';
import { ShopPage } from './shop-page.js';

test("the template's login", requires('chromium'), async (t) => {
  const { site, daemon } = await runApplication(t, ['boots']);
  let isLogoutDown = false;
  site.middlewares.unshift((request, response, next) => {
    if (request.url === '/logout' && isLogoutDown) response.writeHead(502).end('Bad Gateway');
    // Unlike the development login, most logins leave the application at a logout.
    else if (request.url === '/logout')
      response.writeHead(303, { location: '/login', 'set-cookie': 'development_user=; Path=/' }).end();
    else next();
  });

  const browser = await Browser.start(t);
  const open = async (path: string) => new ShopPage(await browser.open(site.origin + path));
  const logIn = async (user: string) => {
    const tab = await open('/login');
    await tab.logIn(user);
    return tab;
  };
  const logOut = async (tab: ShopPage) => {
    await tab.page.run(`document.querySelector('header button').click()`);
    await tab.shows(/development login/);
  };
  const hasEnded = async (tab: ShopPage) => {
    await until(async () => !/ada|boots/.test(await tab.text()), "the tab shows none of Ada's data");
    assert.equal(await tab.page.run(`document.querySelector('input')`), null);
  };
  const usersConnected = () => [...daemon.dispatcher.peers.values()].map(({ principal }) => principal.name);

  await t.test('a logout ends the session of every tab, and a new tab ends none', async () => {
    const first = await logIn('ada');
    const second = await open('/');
    for (const tab of [second, first]) await tab.shows(/boots/);
    await logOut(second);
    await hasEnded(first);
    await until(() => !usersConnected().includes('ada'), 'Ada has no connection');
  });

  await t.test('a failed logout ends no session', async () => {
    const first = await logIn('ada');
    const second = await open('/');
    for (const tab of [second, first]) await tab.shows(/boots/);
    await first.page.run(`{
      const send = fetch;
      window.fetch = (url) => send(url).finally(() => (window.asked = url));
    }`);
    isLogoutDown = true;
    await second.page.run(`document.querySelector('header button').click()`);
    await second.shows(/Bad Gateway/);
    isLogoutDown = false;
    await until(
      async () => (await first.page.run('window.asked')) === '/api/session',
      'the other tab has checked the login',
    );
    assert.match(await first.text(), /ada\s+Log out.*boots/s);
  });

  await t.test("another user's login ends the previous user's tabs", async () => {
    const ada = await logIn('ada');
    const bob = await logIn('bob');
    await hasEnded(ada);
    await ada.page.run(`document.querySelector('a').click()`);
    for (const tab of [ada, bob]) await tab.shows(/bob\s+Log out.*Create a team/s);
  });

  await t.test('the back/forward cache restores no data, and the page then asks for the login', async () => {
    const tab = await logIn('ada');
    await tab.shows(/boots/);
    await tab.page.run(`addEventListener('pageshow', () => (sessionStorage.restored = document.body.innerText), true)`);
    await logOut(tab);
    await tab.page.run('history.back()');
    const restored = () => tab.page.run('sessionStorage.restored').catch(() => undefined);
    await until(async () => (await restored()) !== undefined, 'the page is restored from the cache');
    assert.doesNotMatch(String(await restored()), /ada|boots/);
    await tab.shows(/development login/);
  });
});
