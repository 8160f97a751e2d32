import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { startStalledWorkers } from '../support/stalled-workers.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

const hostile = `<img src=x onerror="faults.push(1)">'$(x)`;
const properties = {
  symbol: { type: 'string', description: hostile },
  depth: { type: 'integer', default: 10 },
  side: { enum: ['buy', 'sell'] },
};
const services = [
  { code: 1001, name: 'quotes', keep: 'last', params: { properties, required: ['symbol', 'side'] } },
  { code: 1002, name: 'rates', source: { name: 'api', path: '/', every: '1s' } },
  { code: 1003, name: 'inbox', push: true, params: { properties: { user: { type: 'string' } } } },
  { code: 4001, name: 'jobs', kind: 'queue', storage: 'memory', maxDeliveries: 1, deadLetter: 4002 },
  { code: 4002, name: 'failed', kind: 'queue', storage: 'memory' },
  { code: 4003, name: 'orders', kind: 'queue', storage: 'memory', maxMessages: 2 },
];

test('the console during an incident', requires('chromium', 'axe-core', 'curl'), async (t) => {
  let isThrottling = false;
  const api = createServer((_request, response) =>
    (isThrottling ? response.writeHead(429, { 'retry-after': '900' }) : response.writeHead(500)).end(),
  );
  await new Promise<void>((listening) => api.listen(0, '127.0.0.1', listening));
  t.after(() => void api.close().closeAllConnections());
  const sources = { api: { http: `http://127.0.0.1:${(api.address() as AddressInfo).port}`, budget: '60/1m' } };
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', name: hostile, sources });
  const provider = await connectProvider(local.address, { ...quiet, name: hostile });
  const client = await connect(local.address, quiet);
  t.after(() => Promise.all([provider.close(), client.close()]));
  const requested: unknown[] = [];
  provider.provide(1001, (subscription) => {
    requested.push(subscription.params);
    subscription.respond({ echo: subscription.params });
  });
  // Fill the first half of the last hour, with a rate of 1,234 responses per second.
  for (let ago = 3_500_000; ago > 1_800_000; ago -= 5000) {
    local.dispatcher.history!.total.add(Date.now() - ago, { messagesIn: 1234, messagesOut: 1234 });
  }
  local.dispatcher.history!.queues.pin('4001')!.add(Date.now() - 60_000, { backlog: 0 });
  const page = await ConsolePage.open(await Browser.start(t), local.dispatcher.httpAddress!);
  await page.size(1400, 1000);

  await t.test('names the installation, and says that it is healthy', async () => {
    await page.shows(
      /Trunkline\s+<img src=x[\s\S]*version \d[\s\S]*up \d+ \w+[\s\S]*Healthy[\s\S]*Everything is healthy/,
    );
    await page.shows(/provider <img src=x.* connected/);
  });

  await t.test('charts show what was recorded before the page opened, and the values under the pointer', async () => {
    const hover = `{
      const plot = document.querySelector('.u-over');
      const { left, top } = plot?.getBoundingClientRect() ?? {};
      for (const type of ['mouseenter', 'mousemove']) plot?.dispatchEvent(new MouseEvent(type, { clientX: left + 30, clientY: top + 30 }));
      document.body.innerText;
    }`;
    await until(
      async () => /Responses at \d\d:[\s\S]*to subscribers 1,234\/s/.test(String(await page.run(hover))),
      'the legend follows the pointer',
    );
    await page.press('24 h');
    await until(async () => (await page.run('location.hash')) === '#/?range=24h', 'the URL has the range');
  });

  await t.test('charts shrink with the window', async () => {
    await page.size(390, 800);
    const fits = `[...document.querySelectorAll('canvas')].filter((each) => each.clientWidth < 390).length === 6`;
    await until(async () => (await page.run(fits)) === true, 'all charts fit');
    await page.checkAccess('overview');
    await page.size(1400, 1000);
  });

  await t.test(
    'tries a service with a form built from its schema, and shows a curl command for the same stream',
    async () => {
      await page.go('#/try?code=1001');
      await page.shows(/symbol string[\s\S]*<img src=x[\s\S]*depth integer, optional/);
      await page.type('[name="params.depth"]', 'ten');
      await page.shows(/depth must be valid JSON/);
      await page.type('[name="params.depth"]', '9007199254740993');
      await page.type('[name="params.symbol"]', hostile);
      await page.shows(/9007199254740993,.*img/);
      await page.hover('form button.strong');
      await page.checkAccess('a button under the pointer');
      await page.press('Subscribe');
      await page.shows(/live[\s\S]*1 message[\s\S]*echo/);
      await page.checkLayouts('try');
      const command = String(await page.run(`document.querySelector('pre').textContent`));
      let output = '';
      const curl = execFile('sh', ['-c', `exec ${command}`], () => {});
      t.after(() => void curl.kill());
      curl.stdout!.on('data', (text) => (output += text));
      await until(() => output.includes('echo'), 'curl receives the message');
      assert.deepEqual(requested, [{ depth: 9007199254740993n, side: 'buy', symbol: hostile }]);
      await page.press('TypeScript');
      await page.shows(/client\.subscribe\(1001, \{ params: \{"depth":9007199254740993n,/);
      await page.press('Python');
      await page.shows(/client\.subscribe\(1001, json\.loads\("\{\\"depth\\":9007199254740993,/);
      await page.press('CLI');
      await page.shows(/npx trunkline sub 1001/);
    },
  );

  await t.test('shows a command that pushes an event to the subscribed stream', async () => {
    await page.go('#/try?code=1003');
    await page.shows(/Push an event/);
    await page.type('[name="params.user"]', hostile);
    await page.shows(/publish\?params=.*img/);
    await page.press('Subscribe');
    await page.checkLayouts('push');
    execFile('sh', ['-c', String(await page.run(`document.querySelectorAll('pre')[1].textContent`))], () => {});
    await page.shows(/live[\s\S]*1 message[\s\S]*Hello/);
  });

  await t.test("a service's charts mark its own events and those of the whole dispatcher", async () => {
    const { core, history } = local.dispatcher;
    history!.services.pin('1001')!.add(Date.now() - 60_000, { messagesIn: 1 });
    core.timeline.add('warning', 'reload', 'an event of the dispatcher');
    core.timeline.add('warning', 'stream', 'an event of this service', [{ from: 1001, to: 1001 }]);
    core.timeline.add('warning', 'provider', 'an event of another service', [{ from: 1002, to: 1002 }]);
    await page.go('#/service?from=1001');
    const chart = `document.querySelector('.chart')?.ariaLabel`;
    await until(async () => /, with 2 events$/.test(String(await page.run(chart))), 'the charts mark two events');
  });

  await t.test("shows a source's budget and last error", async () => {
    client.subscribe(1002, {}, () => {}).on('waiting', () => {});
    await page.go('#/sources');
    await page.shows(/Last error at [\d:]{8}: .*500[\s\S]*api\s+http[\s\S]*[1-9]\d* %/);
    await page.go('#/');
    await page.shows(/correct the source's options, and test them with trunkline sources --try 1002/);
  });

  await t.test("shows the end of a source's pause, and resumes the source", async () => {
    isThrottling = true;
    await page.shows(/rate limited for \d+ s \(began [^)]* ago[\s\S]*run trunkline resume-source 1002/);
    await page.go('#/sources');
    await page.shows(/api is paused until [\d:]+\s+Last error at [\d:]{8}: the source answered 429/);
    await page.checkLayouts('sources');
    isThrottling = false;
    await page.confirm('Resume');
    await page.shows(/Source resumed/);
    assert.equal(local.dispatcher.sourceRunners.pauses.remaining(1002), 0);
    await page.press('Close');
  });

  await t.test(
    'publishes a test message, pages through dead letters with their reason, and redrives them',
    async () => {
      const handled: string[] = [];
      const worker = client.consume(4001, { group: 'workers' }, (message) => {
        if (handled.push(message.text()) <= 25) throw new Error('card declined');
      });
      worker.on('error', () => {});
      await worker.accepted();
      await page.go('#/queue?code=4001');
      await page.press('Publish a test message');
      await page.shows(/Body, as JSON or text/);
      await page.type('[name=body]', '{"id": 9007199254740993}');
      await page.press('Publish a test message');
      await page.shows(/Stored as message 1\./);
      await page.press('Close');
      for (let count = 0; count < 24; count++) await provider.publish(4001, { count });
      const dead = local.dispatcher.queues.find(4002)!;
      await until(() => dead.depth === 25, 'all messages have failed');
      assert.equal(handled[0], '{"id": 9007199254740993}');
      const { timeline } = local.dispatcher.core;
      timeline.add('warning', 'stream', 'an event of a live service');
      timeline.add('warning', 'store', 'an event that concerns queues');
      const chart = `document.querySelector('.chart').ariaLabel`;
      await until(async () => /, with 1 event$/.test(String(await page.run(chart))), 'the charts mark one event');
      await page.press('Dead letters');
      await page.shows(/#20, [^#]*card declined in workers, 1 attempt/);
      await page.checkLayouts('dead letters');
      await page.press('Next page');
      await page.shows(/Messages 21 to 25/);
      await page.press('Previous page');
      await page.shows(/Messages 1 to 20/);
      await page.shows(/maxBytes\s+256 MiB, 0 % used/);
      await page.press('Newest');
      await page.shows(/Messages 6 to 25/);
      const find = async (search: string, sequence: string, expected: RegExp) => {
        await page.type('[name=search]', search);
        await page.type('[name=sequence]', sequence);
        await page.press('Find');
        await page.shows(expected);
      };
      await find('', '23', /Messages 23 to 25/);
      await find('body.count >= 22', '', /Messages 24 to 25/);
      await find('COUNT":7', '', /Messages 9 to 9/);
      await page.confirm('Redrive message');
      await page.shows(/Message moved back/);
      await until(() => handled[25] === '{"count":7}', 'the worker gets that message again');
      await page.press('Close');
      await page.confirm('Redrive');
      await page.shows(/24 messages moved back/);
      await until(() => handled.length === 50, 'the worker gets the messages again');
    },
  );

  await t.test('leads from rejected publishes to the full queue', async () => {
    for (let count = 0; count < 5; count++) await provider.publish(4003, 'order').catch(() => {});
    await page.go('#/queues');
    await page.shows(/orders\s+4003\s+2\s[^%]*100 %/);
    await page.go('#/');
    await page.shows(/3 publishes rejected by a full queue/);
    await page.run(
      `[...document.querySelectorAll('.problems li')].find((row) => /3 publishes/.test(row.innerText)).querySelector('a').click()`,
    );
    await page.shows(/orders queue 4003[\s\S]*Rejected\s+3\s/);
  });

  await t.test('a held Enter key opens a confirmation, but does not answer it', async () => {
    await page.holdEnter('Purge');
    assert.equal(await page.run(`document.querySelector('dialog[open] :focus')?.textContent`), 'Cancel');
    await page.press('Cancel');
    assert.equal(local.dispatcher.queues.find(4003)!.depth, 2);
  });

  await page.checkFaults();
});

test(
  'the console says why a consumer is idle, and counts prefetched jobs as backlog',
  requires('chromium'),
  async (t) => {
    const local = await startStalledWorkers(t);
    const page = await ConsolePage.open(await Browser.start(t), local.dispatcher.httpAddress!);
    await page.size(1400, 1000);
    await page.go('#/queues');
    await page.shows(/slow 6 \+ 1 in flight/);
    await page.go('#/queue?code=4001');
    await page.shows(/slow\D+1\s+6\s+7\s/);
    await page.go('#/queue?code=4002');
    await page.shows(/1 idle consumer: still running a job that timed out/);
  },
);
