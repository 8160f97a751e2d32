// Runs the template's page, login and backend in a browser, with the repository's libraries and without Vite.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type Middleware, startSite } from '../../browser/react-site.js';
import { Browser } from '../../support/browser.js';
import { requires } from '../../support/requirements.js';
import { until } from '../../support/wait.js';
import { createApplication } from './application.js';
import { ShopPage } from './shop-page.js';

const INDEX = '<!doctype html><script type="module" src="/0.js"></script><div id="root"></div>';

test("the template's login", requires('chromium'), async (t) => {
  const folder = await createApplication(t);
  const load = (path: string) => import(pathToFileURL(join(folder, path)).href);
  const cwd = process.cwd();
  process.chdir(folder);
  const { daemon, backendToken, tokenFor } = await (await load('dev/dispatcher.ts')).startDispatcher('data');
  process.chdir(cwd);
  const database = new (await load('backend/database.ts')).Database(folder);
  const backend = await (await load('backend/services.ts')).serve(daemon.address, backendToken, database);
  const order = { id: crypto.randomUUID(), item: 'boots', placedAt: new Date().toISOString(), status: 'shipped' };
  await database.insert({ ...order, user: 'ada' });

  const site = await startSite(t, [`import ${JSON.stringify(join(folder, 'page/main.tsx'))};`]);
  site.target.port = Number(new URL(daemon.httpAddress).port);
  let isLogoutDown = false;
  site.middlewares.push((request, response, next) => {
    if (request.url === '/logout' && isLogoutDown) response.writeHead(502).end('Bad Gateway');
    // Unlike the development login, most logins leave the application at a logout.
    else if (request.url === '/logout')
      response.writeHead(303, { location: '/login', 'set-cookie': 'development_user=; Path=/' }).end();
    else if (request.url === '/') response.writeHead(200, { 'content-type': 'text/html' }).end(INDEX);
    else next();
  });
  const middlewares = { use: (middleware: Middleware) => site.middlewares.push(middleware) };
  (await load('dev/login.ts')).developmentLogin(tokenFor).configureServer({ middlewares });

  const browser = await Browser.start(t);
  const open = async (path: string) => new ShopPage(await browser.open(site.origin + path));
  const logIn = async (user: string) => {
    const tab = await open('/login');
    await tab.submit(user);
    await tab.shows(new RegExp(`${user}\\s+Log out.*Your orders live`, 's'));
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
    for (const tab of [second, first]) await tab.shows(/Your orders live.*boots/s);
    await logOut(second);
    await hasEnded(first);
    await until(() => !usersConnected().includes('ada'), 'Ada has no connection');
  });

  await t.test('a failed logout ends no session', async () => {
    const first = await logIn('ada');
    const second = await open('/');
    for (const tab of [second, first]) await tab.shows(/Your orders live.*boots/s);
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
    for (const tab of [ada, bob]) await tab.shows(/bob\s+Log out.*You have no orders yet/s);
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

  await backend.stop();
  await daemon.stop();
});
