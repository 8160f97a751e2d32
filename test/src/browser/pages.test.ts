import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Browser, type BrowserPage } from '../support/browser.js';
import { repository, runScript } from '../support/command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startDetour, startSite } from './site.js';

/* Real pages in Chromium. One browser serves all: to start it takes longest. */

/** A page gives up a dispatcher that is silent for three of them: long enough for a busy machine. */
const HEARTBEAT = 500;

/** What a page does once it is connected: `got`, `gaps` and `states` are what it hears of service 1001. */
const watching = (address: string) => `(async () => {
  const { connect } = await import('/trunkline.js');
  globalThis.client = await connect('${address}', { limits: { heartbeat: ${HEARTBEAT} } });
  [globalThis.got, globalThis.gaps, globalThis.states] = [[], [], []];
  client.on('state', (state) => states.push(state));
  const subscription = client.subscribe(1001, {}, (message) => void got.push(message.json()));
  subscription.on('gap', (gap) => gaps.push(gap.count));
  await subscription.accepted();
})()`;

/** Timers of a hidden page run once a minute; here they wait until it is shown. */
const hide = `{
  const own = [setTimeout, clearTimeout];
  const waiting = new Map();
  let last = 0;
  globalThis.setTimeout = (run) => (waiting.set(--last, run), last);
  globalThis.clearTimeout = (id) => (waiting.delete(id) ? undefined : own[1](id));
  globalThis.show = () => {
    [globalThis.setTimeout, globalThis.clearTimeout] = own;
    for (const run of waiting.values()) setTimeout(run);
    document.dispatchEvent(new Event('visibilitychange'));
  };
}`;

async function world(t: TestContext) {
  const [browser, site, elsewhere] = await Promise.all([Browser.start(t), startSite(t), startSite(t)]);
  const local = await InProcessDaemon.start(
    t,
    [{ code: 1001, keep: { ring: 100 }, linger: '20s' }, { code: 1002 }, { code: '2001-2005' }],
    {
      http: '127.0.0.1:0',
      listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [site] }],
      session: { heartbeat: `${HEARTBEAT}ms` },
    },
  );
  const ws = local.dispatcher.addresses[1]!;
  const provider = await connectProvider(local.address, quiet);
  t.after(() => provider.close());
  const upstream: Subscription[] = [];
  provider.provide(1001, (subscription) => void upstream.push(subscription));
  let sent = 0;
  /** The next number goes to everybody, and all these pages get it, with all before it. */
  const reaches = async (...pages: BrowserPage[]) => {
    upstream.at(-1)!.respond(++sent);
    for (const page of pages) {
      await until(async () => (await page.run('got.at(-1)')) === sent, `${sent} is in the page`);
    }
  };
  const pageSession = () => [...local.dispatcher.host.all()].find(({ peer }) => peer.name === 'browser');
  return { browser, site, elsewhere, local, ws, upstream, reaches, pageSession };
}

test('web pages', requires('chromium'), async (t) => {
  const { browser, site, elsewhere, local, ws, upstream, reaches, pageSession } = await world(t);
  const [first, second] = await Promise.all([browser.open(site), browser.open(site)]);

  await t.test('two pages share one upstream subscription', async () => {
    await Promise.all([first.run(watching(ws)), second.run(watching(ws))]);
    await reaches(first, second);
    assert.equal(upstream.length, 1);
    await second.run('client.close()');
  });

  await t.test('a page provides', async () => {
    await second.run(`(async () => {
      const { connectProvider } = await import('/trunkline.js');
      globalThis.provider = await connectProvider('${ws}', { token: async () => 'fetched' });
      provider.provide(1002, ({ params }) => ({ hello: params.name }));
    })()`);
    const client = await connect(local.address, quiet);
    const answer = await client.request(1002, { params: { name: 'Ada' } });
    assert.deepEqual(answer.json(), { hello: 'Ada' });
    await client.close();
    await second.run('provider.close()');
  });

  await t.test('a hidden page, whose timers stand still, keeps its session', async () => {
    await first.run(hide);
    const session = pageSession()!;
    const before = session.messagesIn;
    // with its timers alone it would be given up after three heartbeats
    await until(() => session.messagesIn >= before + 10 || session.state === 'closed', 'many heartbeats have come');
    await reaches(first);
    assert.deepEqual([session.state, await first.run('states')], ['open', []]);
  });

  await t.test('one that was given up meanwhile knows it, and goes on without a hole once it is shown', async () => {
    pageSession()!.lost('given up');
    await until(async () => (await first.run('states.at(-1)')) === 'disconnected', 'it knows');
    await reaches();
    await first.run('show()');
    await reaches(first);
    assert.deepEqual(await first.run('[got, gaps, states]'), [[1, 2, 3, 4], [], ['disconnected', 'connected']]);
    await first.run('client.close()');
  });

  await t.test('a page that slept finds out that its connection is dead, and goes on without a hole', async () => {
    const detour = await startDetour(t, Number(new URL(ws).port));
    await second.run(watching(`ws://127.0.0.1:${detour.port}/trunkline`));
    await reaches(second);
    // what a page does not do while it sleeps
    await second.run(`globalThis.now = Date.now; Date.now = () => now() + 60_000; 0`);
    detour.lose();
    await second.run('document.dispatchEvent(new Event("resume")), 0');
    await until(async () => (await second.run('states.at(-1)')) === 'connected', 'it has found out');
    await reaches(second);
    assert.deepEqual(await second.run('[got.slice(-2), gaps]'), [[5, 6], []]);
  });

  await t.test('a page of another site is refused', async () => {
    const foreign = await browser.open(elsewhere);
    const outcome = await foreign.run(`import('/trunkline.js').then(({ connect }) =>
      connect('${ws}', { timeoutMs: 300 }).then(() => 'let in', (error) => error.code))`);
    assert.equal(outcome, 'TIMEOUT');
    assert.ok(local.logged.some(({ reason }) => reason === `pages of ${elsewhere} may not come in`));
  });

  await t.test('a page of the HTTP port watches the demo by the WebSocket of the same port', async () => {
    // the provider of the demo refuses what it does not know
    runScript(t, [join(repository, 'examples', 'demo', 'metrics-provider.mjs'), local.address]);
    const example = await browser.open(`${local.dispatcher.httpAddress}/example/`);
    const rows = () => example.run(`document.getElementById('rows').textContent`);
    const all = [/processor all ?busy/, /memory ?total/, /load ?load1/, /network lo/];
    const shown = async () => {
      const text = String(await rows());
      return all.every((row) => row.test(text));
    };
    await until(shown, 'each service has its values');
    assert.equal(await example.run(`document.getElementById('state').textContent`), 'connected');
  });
});
