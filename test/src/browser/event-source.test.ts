import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { namedToken } from '../dispatcher/access/secured-daemon.js';
import { Site } from '../dispatcher/http/clients/site.js';
import { blocksOf, read } from '../docs/repository.js';
import { Browser } from '../support/browser.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { startNginx } from '../support/nginx.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const LIMIT = 60_000;
const RECORD_EVENTS = `globalThis.seen = []; globalThis.gaps = 0;
  globalThis.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      if (url.includes('BTC')) globalThis.prices = this;
      this.addEventListener('message', ({ data }) => seen.push(JSON.parse(data).price));
      this.addEventListener('gap', () => gaps++);
    }
  }`;
const blockOf = blocksOf('docs/http.md');

test('EventSource in Chromium behind nginx', requires('linux', 'chromium', 'nginx'), async (t) => {
  const port = await freePort();
  const { services, ...settings } = JSON.parse(blockOf('json').replace(':7480', ':0'));
  const feed = { roles: { ...settings.access.roles, feed: { provide: 'all' } }, tokens: [namedToken('feed')] };
  const site = await Site.start(t, services, { ...settings, access: { ...settings.access, ...feed } });
  site.provider.provide(1001, (subscription) => void site.upstream.push(subscription));
  await using back = await FaultyProxy.start(site.url);
  await using front = await FaultyProxy.start(`:${port}`);
  const root = temporaryFolder(t);
  writeFileSync(join(root, 'index.html'), blockOf('html'));
  writeFileSync(join(root, 'follow-stream.js'), read('examples/web/follow-stream.js'));
  const server = blockOf('nginx')
    .replace('/var/www/prices', root)
    .replace('127.0.0.1:7480', back.address.replace('tcp://', ''));
  await startNginx(t, root, port, server);
  const page = await (await Browser.start(t)).open(front.address.replace('tcp', 'http'), RECORD_EVENTS);
  const source = await site.source();
  const shown = (id: string) => page.run(`document.getElementById('${id}').textContent`);

  await t.test('five cut connections lose and repeat nothing, and the provider is asked once', async () => {
    let price = 0;
    const timer = setInterval(() => source.respond({ price: ++price }), 20);
    t.after(() => clearInterval(timer));
    for (let cut = 0; cut <= 5; cut++) {
      const wanted = price + 5;
      await until(async () => Number(await shown('price')) >= wanted, `events arrive after ${cut} cuts`, LIMIT);
      if (cut < 5) (cut % 2 === 0 ? front : back).cut();
    }
    clearInterval(timer);
    await until(async () => Number(await shown('price')) === price, 'the last event arrives', LIMIT);
    const expected = Array.from({ length: price }, (_, index) => index + 1);
    // The only gap precedes the first event of the first run.
    assert.deepEqual(await page.run('({ seen, gaps })'), { seen: expected, gaps: 1 });
    assert.deepEqual([site.upstream.length, back.connections], [1, 6]);
  });

  await t.test('the page recovers after status 502 from the proxy', async () => {
    back.sever(true);
    await until(() => back.connections > 6, 'nginx fails to reach the dispatcher', LIMIT);
    assert.equal(await shown('status'), 'disconnected: no connection');
    source.respond({ price: -1 });
    back.sever(false);
    await until(async () => (await shown('price')) === '-1', 'the missed event arrives', LIMIT);
    assert.equal(await shown('status'), '');
  });

  await t.test('the page shows why the stream is stale', async () => {
    source.stale('rate limited');
    await until(async () => (await shown('status')) === 'stale: rate limited', 'the status is shown', LIMIT);
  });

  await t.test(
    'a seventh stream waits for a free connection, and a completed stream frees its connection',
    async () => {
      await page.run(
        `globalThis.more = [1, 2, 3, 4, 5, 6].map((n) => new EventSource('/services/ticker/stream?params.symbol=' + n))`,
      );
      const open = () => page.run('more.filter(({ readyState }) => readyState === EventSource.OPEN).length');
      await until(async () => (await open()) === 5, 'six streams are open', LIMIT);
      assert.equal(site.upstream.length, 6);
      for (const ended of site.upstream.slice(0, 2)) ended.end();
      await until(async () => (await open()) === 5 && site.upstream.length === 7, 'the seventh stream opens', LIMIT);
      const stopped = async () => (await page.run('prices.readyState')) === 2;
      await until(stopped, 'the browser stops reconnecting to the completed stream', LIMIT);
      assert.equal(site.upstream.length, 7);
    },
  );
});
