import { test } from 'node:test';
import { Browser } from '../support/browser.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { ConsolePage } from './console-page.js';

test('the console and the example page connect under a base path', requires('chromium'), async (t) => {
  const http = { address: '127.0.0.1:0', basePath: '/ops/bus' };
  const local = await InProcessDaemon.start(t, [{ code: 1001, name: 'quotes' }], { http });
  const browser = await Browser.start(t);
  const pages = { '#/services': /quotes/, 'console/#/services': /quotes/, 'example/': /bus\/trunkline: connected/ };
  for (const [address, text] of Object.entries(pages)) {
    await (await ConsolePage.open(browser, local.dispatcher.httpAddress!, address)).shows(text);
  }
});
