import { test } from 'node:test';
import { Browser } from '../support/browser.js';
import { startConsoleDaemon } from '../support/console-daemon.js';
import { requires } from '../support/requirements.js';
import { ConsolePage } from './console-page.js';
import { checkEveryPage, DESKTOP, PHONE } from './console-pages.js';

test(
  'every page of the console is accessible, and fits a phone and a desktop',
  requires('chromium', 'axe-core'),
  async (t) => {
    const { local, origin } = await startConsoleDaemon(t);
    const page = await ConsolePage.open(await Browser.start(t), origin);
    await checkEveryPage(page, local, [PHONE, DESKTOP]);
    await page.checkFaults();
  },
);
