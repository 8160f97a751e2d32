import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { ConsolePage } from './console-page.js';

test(
  'the console shows failed calls, escaped overrides and the effective message size',
  requires('chromium'),
  async (t) => {
    const services = [
      { code: 1, name: 'quote' },
      { code: 2 },
      { code: 3, kind: 'queue', storage: 'memory', maxMessage: '500MiB' },
    ];
    const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', memory: { limit: '2GiB' } });
    await using provider = await connectProvider(local.address, quiet);
    await using client = await connect(local.address, quiet);
    provider.provide(1, (request) => void request.refuse('HANDLER_FAILED'));
    provider.provide(2, (request) => void request.stale('feed \u202edown'));
    await client.subscribe(2).accepted();
    const page = await ConsolePage.open(await Browser.start(t), local.dispatcher.httpAddress!);
    await page.shows(/feed \\u202edown/);
    await client.request(1).catch(() => {});
    await page.press('quote');
    await page.shows(/Errors\s+100 %.*HANDLER_FAILED.*Time to first response/s);
    await page.go('#/queue?code=3');
    await page.shows(/128 MiB, set by memory.limit/);
    await page.checkFaults();
  },
);
