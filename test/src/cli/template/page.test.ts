// react.long.ts adds Vite, dropped connections and crashes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../../support/browser.js';
import { requires } from '../../support/requirements.js';
import { runApplication } from './running-application.js';
import { ShopPage } from './shop-page.js';

test("the template's page", requires('chromium'), async (t) => {
  const manyItems = Array.from({ length: 40 }, (_, index) => `item ${index}`);
  const { site, backend } = await runApplication(t, ['boots', ...manyItems]);
  const browser = await Browser.start(t);
  const logIn = async (origin: string, user: string) => {
    const page = new ShopPage(await browser.open(`${origin}/login`));
    await page.logIn(user);
    return page;
  };
  // Each host name has its own login.
  const bob = await logIn(site.origin.replace('127.0.0.1', 'localhost'), 'bob');
  const ada = await logIn(site.origin, 'ada');

  await t.test('a form names the field and the cause', async () => {
    await ada.submit(' ');
    await ada.shows(/Enter the item\./);
    await ada.submit('x'.repeat(101), '#members');
    await ada.shows(/The name is too long\./);
    await ada.removeMember('ada');
    await ada.shows(/A team needs at least one member\./);
  });

  await t.test('a removed member loses the team, and gets it back when added again', async () => {
    await ada.addMember('bob');
    await bob.shows(/Office.*boots/s);
    await ada.removeMember('bob');
    await bob.shows(/You are not a member of this team/);
    assert.doesNotMatch(await bob.text(), /Office|boots/);
    await ada.addMember('bob');
    await bob.shows(/Office.*boots/s);
  });

  await t.test('a page that opens during an outage says so, and a reload keeps an unconfirmed order', async () => {
    await backend.stop();
    await ada.shows(/Offline.*boots/s);
    await bob.page.call('Page.reload');
    await ada.submit('coat');
    await ada.page.call('Page.reload');
    for (const page of [ada, bob]) await page.shows(/^(?!.*Office).*Offline\. Reconnecting…/s);
    await backend.start();
    await ada.shows(/This was not confirmed/);
    assert.equal(await ada.input(), 'coat');
    await bob.isLive('bob');
  });

  await t.test('a notification is in view beside a long list', async () => {
    await bob.submit('hat');
    await bob.shows(/Shipped: hat/);
    const isInView = `document.querySelector('aside p').getBoundingClientRect().bottom <= innerHeight`;
    assert.equal(await bob.page.run(`document.body.scrollHeight > innerHeight && ${isInView}`), true);
    await ada.shows(/hat\s+bob\s+shipped/);
  });
});
