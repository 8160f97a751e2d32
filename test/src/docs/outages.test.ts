// Runs the manual's code against systems that are down. outages.long.ts has the configurations and other programs.
import assert from 'node:assert/strict';
import { on } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@trunkline/publisher';
import WebSocket, { WebSocketServer } from 'ws';
import { connectClient, observe, statesOf } from '../sources/harness.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { codeBlocks, exampleAt, failingApi, OUTAGES, runExample, withOutage } from './failing-system.js';
import { filesUnder, read, root, scriptOf, withFollowStream } from './repository.js';

const WORKERS = ['await bill(', 'fetch(url'];
const TABLES = ['db.onChange', 'new WebSocket', 'shop.example', 'db.once'];
const ROWS = [{ id: 'a', sku: 'a' }];

const sleep = (_ms: number, value: unknown, options: object) => pause(10, value, options);

/** Stands for a database driver or another client library, which rejects after an error. */
async function call(url: string, options?: RequestInit): Promise<unknown> {
  const response = await fetch(url, options);
  assert.ok(response.ok);
  return response.json();
}

async function start(t: TestContext, service: object) {
  const { address } = await InProcessDaemon.start(t, [service], { drain: '10ms' });
  const provider = await connect(address, quiet);
  t.after(() => provider.close());
  return { provider, client: await connectClient(t, address) };
}

test('every code block that calls another system is run against its outages', () => {
  const calls = /\bfetch\w*\(|new (WebSocket|EventSource)|\bdb\.|file_get_contents|\b(httpx|aiohttp|urllib|axios)\b/;
  const covered: Record<string, string[]> = {
    'docs/queues.md': WORKERS,
    'docs/tables.md': TABLES,
    'docs/providers.md': ['weather.example'],
    'docs/http.md': ['fetchEventSource'],
    // `browser/react-events.test.ts` makes this route fail.
    'docs/react.md': ['/api/notifications'],
  };
  for (const page of filesUnder('.', '.md').filter((path) => /^docs\/|^([\w-]+\/)?README/.test(path))) {
    const blocks = codeBlocks(page);
    const tested = covered[page]?.map((mark) => blocks.find((code) => code.includes(mark)));
    assert.deepEqual(
      blocks.filter((code) => calls.test(code) && !tested?.includes(code)),
      [],
      page,
    );
  }
});

for (const outage of OUTAGES) {
  for (const mark of WORKERS) {
    test(`the worker with "${mark}" keeps its job while its API ${outage}`, async (t) => {
      const billed: string[] = [];
      const { url, port, recover } = await failingApi(t, outage, async (request, response) => {
        billed.push(await text(request));
        response.end('{}');
      });
      const { provider, client } = await start(t, { code: 4001, kind: 'queue', storage: 'memory' });
      await provider.publish(4001, { order: 7 });
      let attempts = 0;
      const counted = <T>(attempt: Promise<T>) => attempt.finally(() => attempts++);
      await runExample(exampleAt(port, 'docs/queues.md', mark), {
        client,
        url,
        fetch: (to: string, options: RequestInit) => counted(fetch(to, options)),
        bill: (order: object) => counted(call(url, { method: 'POST', body: JSON.stringify(order) })),
      });
      await until(() => attempts > 0, 'an attempt has failed');
      await recover();
      await until(async () => (await client.queues.list())[0]!.messages === 0, 'the job is acknowledged');
      assert.deepEqual(billed, ['{"order":7}']);
    });
  }

  test(`the polling provider is stale while its API ${outage}, and recovers`, async (t) => {
    let body = '<html>';
    let answers = 0;
    const api = await failingApi(t, outage, (_, response) => response.end(body, () => answers++));
    const { provider, client } = await start(t, { code: 1004 });
    await runExample(exampleAt(api.port, 'docs/providers.md', 'weather.example'), { provider, sleep });
    const seen = observe(client, 1004, { city: 'Oslo' });
    const reaches = async (condition: () => boolean, what: string) => {
      await until(() => condition() || seen.end !== undefined, what);
      assert.equal(seen.end, undefined);
    };
    await reaches(() => seen.state === 'stale', 'the stream is stale');
    await api.recover();
    await reaches(() => answers > 1, 'an answer was not JSON');
    body = '{"celsius":7}';
    await reaches(() => seen.state === 'live' && seen.texts.length > 0, 'the stream is live');
    api.isFailing = true;
    await reaches(() => seen.state === 'stale', 'the stream is stale again');
    assert.deepEqual(new Set(seen.texts), new Set([body]));
  });

  for (const mark of TABLES) {
    test(`the table with "${mark}" is not live while its source ${outage}, and recovers`, async (t) => {
      const snapshot = { type: 'snapshot', orders: ROWS };
      const api = await failingApi(t, outage, (_, response) => response.end(JSON.stringify(ROWS)), snapshot);
      const { provider, client } = await start(t, { code: 1100, keep: 'lastPerKey', retry: { initialDelay: '20ms' } });
      const db = { prices: () => call(api.url), onChange: () => () => {}, once() {} };
      const code = exampleAt(api.port, 'docs/tables.md', mark);
      const scope = { provider, db, on, WebSocket, sleep, setInterval: (run: () => void) => setInterval(run, 20) };
      await runExample(
        code.includes('provideTable') ? code : `provider.provideTable(1100, (table) => {${code}})`,
        scope,
      );
      const states = statesOf(client.table(1100));
      const seen = observe(client, 1100);
      await until(() => seen.reasons.length > 0, 'the outage is reported');
      await api.recover();
      await until(() => states.at(-1) === 'live a', 'the table is live');
      assert.deepEqual(new Set(states.filter((state) => state.startsWith('live'))), new Set(['live a']));
    });
  }

  for (const [page, mark] of [
    ['docs/http.md', 'followStream'],
    ['docs/http.md', 'fetchEventSource'],
  ]) {
    test(`"${mark}" in ${page} reconnects after its server ${outage}`, requires('sse-clients'), async (t) => {
      const api = await failingApi(t, outage, (_, response) => {
        response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: {"price":7}\n\n');
      });
      const browser = fakeBrowser(t, api.url);
      const code = exampleAt(api.port, page!, mark!);
      void runExample(
        mark === 'followStream' ? withFollowStream(scriptOf(code)) : fetchEventSource() + code,
        browser.scope,
      );
      await until(() => browser.attempts > 1, 'the page has tried again');
      await api.recover();
      await until(() => browser.shown.includes(7), 'the page shows the value');
      assert.deepEqual(
        browser.shown.filter((each) => each !== 'disconnected: no connection'),
        [7],
      );
    });
  }
}

test('the fetch worker keeps a job that is redirected to a login page', async (t) => {
  const requests: string[] = [];
  const server = createServer(({ method, url }, response) => {
    if (requests.push(`${method} ${url}`) === 1) response.writeHead(302, { location: '/login' });
    response.end();
  });
  const { url, port } = await withOutage(t, server, undefined);
  const { provider, client } = await start(t, { code: 4001, kind: 'queue', storage: 'memory' });
  await provider.publish(4001, { order: 7 });
  await runExample(exampleAt(port, 'docs/queues.md', 'fetch(url'), { client, url });
  await until(async () => (await client.queues.list())[0]!.messages === 0, 'the job is acknowledged');
  assert.deepEqual(requests, ['POST /', 'POST /']);
});

test('the polled table names a network error in its reason', async (t) => {
  const { port } = await failingApi(t, 'refuses connections', () => {});
  const { provider, client } = await start(t, { code: 1100, keep: 'lastPerKey' });
  await runExample(exampleAt(port, 'docs/tables.md', 'shop.example'), { provider, sleep });
  const seen = observe(client, 1100);
  await until(() => seen.reasons.length > 0, 'the outage is reported');
  assert.match(seen.reasons.join(), /ECONNREFUSED/);
});

test('the feed table reconnects if its peer is silent during or after the handshake', async (t) => {
  const server = createServer();
  let attempts = 0;
  const feeds = new WebSocketServer({
    server,
    verifyClient: ({ req }, accept) => (++attempts > 1 ? accept(true) : t.after(() => void req.socket.destroy())),
  });
  feeds.on('connection', (socket) =>
    socket.on('error', () => {}).send(JSON.stringify({ type: 'snapshot', orders: ROWS })),
  );
  const { port } = await withOutage(t, server, undefined);
  const { provider, client } = await start(t, { code: 1100, keep: 'lastPerKey', retry: { initialDelay: '20ms' } });
  const scope = { provider, on, WebSocket, setTimeout: (run: () => void) => setTimeout(run, 200) };
  await runExample(exampleAt(port, 'docs/tables.md', 'new WebSocket'), scope);
  const states = statesOf(client.table(1100));
  await until(() => /live a.*stale a.*live a/.test(states.join()), 'the table has recovered from the silence');
});

function fetchEventSource(): string {
  const files = ['parse', 'fetch'].map((name) =>
    read(`test/tools/node_modules/@microsoft/fetch-event-source/lib/esm/${name}.js`),
  );
  return `${files.join('\n').replaceAll(/^export /gm, '')}\n`;
}

/** The globals of a page, with real connections and short delays. */
function fakeBrowser(t: TestContext, origin: string) {
  const { EventSource } = createRequire(join(root, 'test/tools/package.json'))('eventsource');
  const shown: unknown[] = [];
  const element = {
    set textContent(value: unknown) {
      shown.push(value);
    },
  };
  const events = { addEventListener() {}, removeEventListener() {} };
  const window = {
    ...events,
    fetch: (url: string, options: RequestInit): Promise<Response> =>
      fetch(new URL(url, origin), options).finally(() => browser.attempts++),
    setTimeout: (run: () => void) => setTimeout(() => t.signal.aborted || run(), 10),
    clearTimeout,
    setInterval() {},
  };
  const scope = {
    ...window,
    window,
    document: { ...events, getElementById: () => element },
    EventSource: class extends EventSource {
      constructor(url: string) {
        super(new URL(url, origin), { fetch: window.fetch });
      }
    },
    url: origin,
    token: 'token',
    show: ({ price }: { price: unknown }) => shown.push(price),
  };
  const browser = { scope, shown, attempts: 0 };
  return browser;
}
