import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Browser, type BrowserPage } from '../support/browser.js';
import { repository, runScript } from '../support/command.js';
import { KeyServer, SigningKey } from '../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startDetour, startSite, startSlowLink } from './site.js';

/* Tests of real pages in Chromium. The tests share one browser, because starting the browser is the slowest step. */

/**
 * Heartbeat interval in milliseconds. A page times out after three intervals, which is long enough on a busy machine.
 */
const HEARTBEAT = 500;

/**
 * Page script that subscribes to service 1001 and records messages in `got`, gaps in `gaps` and state changes in
 * `states`.
 */
const watching = (address: string) => `(async () => {
  const { connect } = await import('/trunkline.js');
  globalThis.client = await connect('${address}', { limits: { heartbeat: ${HEARTBEAT} } });
  [globalThis.got, globalThis.gaps, globalThis.states] = [[], [], []];
  client.on('state', (state) => states.push(state));
  const subscription = client.subscribe(1001, {}, (message) => void got.push(message.json()));
  subscription.on('gap', (gap) => gaps.push(gap.count));
  await subscription.accepted();
})()`;

/**
 * Page script that simulates a hidden tab. Browsers throttle its timers to once a minute, and this script suspends them
 * until `show()`.
 */
const hide = `{
  const own = [setTimeout, clearTimeout];
  const waiting = new Map();
  let last = 0;
  globalThis.setTimeout = (run) => (waiting.set(--last, run), last);
  globalThis.clearTimeout = (id) => (waiting.delete(id) ? undefined : own[1].call(globalThis, id));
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
    [
      { code: 1001, keep: { ring: 100 }, linger: '20s' },
      { code: 1002 },
      { code: 2001, keep: 'lastPerKey' },
      { code: '2002-2003' },
      { code: '2004-2005', keep: 'lastPerKey' },
    ],
    {
      http: '127.0.0.1:0',
      listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [site] }],
      // With so little patience, pages are granted no pause of their heartbeats.
      session: { heartbeat: `${HEARTBEAT}ms`, patience: `${8 * HEARTBEAT}ms` },
    },
  );
  const ws = local.dispatcher.addresses[1]!;
  const provider = await connectProvider(local.address, quiet);
  t.after(() => provider.close());
  const upstream: Subscription[] = [];
  provider.provide(1001, (subscription) => void upstream.push(subscription));
  let sent = 0;
  /** Sends the next number and waits until all given pages have received it. */
  const reaches = async (...pages: BrowserPage[]) => {
    upstream.at(-1)!.respond(++sent);
    for (const page of pages) {
      await until(async () => (await page.run('got.at(-1)')) === sent, `the page has received ${sent}`);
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

  // The tests that count state changes come first. Later tests start a second dispatcher in this process, which can
  // pause the first one, and a visible page rightly reconnects after a long pause.
  await t.test('a hidden page with suspended timers keeps its session', async () => {
    await first.run(hide);
    const session = pageSession()!;
    const before = session.messagesIn;
    // If heartbeats depended on the page's timers, the session would time out after three intervals.
    await until(
      () => session.messagesIn >= before + 6 || session.state === 'closed',
      'several heartbeats have arrived',
    );
    await reaches(first);
    assert.deepEqual([session.state, await first.run('states')], ['open', []]);
  });

  await t.test('a hidden page detects a lost session and resumes without a gap when shown', async () => {
    pageSession()!.lost('given up');
    await until(async () => (await first.run('states.at(-1)')) === 'disconnected', 'the page is disconnected');
    await reaches();
    await first.run('show()');
    await reaches(first);
    assert.deepEqual(await first.run('[got, gaps, states]'), [[1, 2, 3, 4], [], ['disconnected', 'connected']]);
    await first.run('client.close()');
  });

  await t.test('a page that wakes from sleep detects its dead connection and resumes without a gap', async () => {
    const detour = await startDetour(t, Number(new URL(ws).port));
    await second.run(watching(`ws://127.0.0.1:${detour.port}/trunkline`));
    await reaches(second);
    // Simulate a minute of sleep by advancing the page's clock.
    await second.run(`globalThis.now = Date.now; Date.now = () => now() + 60_000; 0`);
    detour.lose();
    await second.run('document.dispatchEvent(new Event("resume")), 0');
    await until(async () => (await second.run('states.at(-1)')) === 'connected', 'the page has reconnected');
    await reaches(second);
    assert.deepEqual(await second.run('[got.slice(-2), gaps]'), [[5, 6], []]);
  });

  await t.test('a hidden page on a slow link receives values that each take longer than the timeout', async () => {
    const link = await startSlowLink(t, Number(new URL(ws).port), 50_000);
    const page = await browser.open(site);
    await page.run(watching(`ws://127.0.0.1:${link.port}/trunkline`));
    await page.run(hide);
    const session = [...local.dispatcher.host.all()].at(-1)!;
    const becomeBusy = t.mock.method(session, 'becomeBusy');
    const values = [0, 1].map((first) => Array.from({ length: 19_000 }, (_, index) => first + index));
    for (const value of values) upstream.at(-1)!.respond(value);
    await until(
      async () => (await page.run('got.at(-1)?.[0] === 1 || states.length > 0')) === true,
      'the values have arrived',
    );
    assert.deepEqual([await page.run('states'), becomeBusy.mock.callCount()], [[], 0]);
    assert.deepEqual(await page.run('got.slice(-2)'), values);
    await page.run('client.close()');
  });

  await t.test('a page can provide a service', async () => {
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

  await t.test('a page renews its token within the session', async (t) => {
    const key = new SigningKey('one');
    const jwt = (await KeyServer.start(t, key)).settings;
    const listen = [{ address: 'ws://127.0.0.1:0', origins: [site] }];
    const secured = await InProcessDaemon.start(t, [], {
      listen,
      access: { roles: { viewer: {} }, jwt: { ...jwt, roles: ['viewer'] } },
    });
    const tokens = [key.sign({ exp: Date.now() / 1000 }), key.sign()];
    await second.run(`(async () => {
      const { connect } = await import('/trunkline.js');
      const tokens = ${JSON.stringify(tokens)};
      globalThis.client = await connect('${secured.address}', { token: async () => tokens.shift() });
    })()`);
    const [peer] = secured.dispatcher.peers.values();
    await until(() => peer!.principal.proof === tokens[1], 'the first session has the second token');
    await second.run('client.close()');
  });

  await t.test('rejects a page from an origin that is not allowed', async () => {
    const foreign = await browser.open(elsewhere);
    const isLogged = () => local.logged.some(({ reason }) => reason === `the origin ${elsewhere} is not allowed`);
    // On a busy machine, an attempt can time out before it reaches the dispatcher.
    const isRejected = async () => {
      const outcome = await foreign.run(`import('/trunkline.js').then(({ connect }) =>
        connect('${ws}', { timeoutMs: 300 }).then(() => 'let in', (error) => error.code))`);
      assert.equal(outcome, 'TIMEOUT');
      return isLogged();
    };
    await until(isRejected, 'the origin is rejected');
  });

  await t.test(
    'the example page subscribes to the demo services through the WebSocket of the HTTP listener',
    async () => {
      // Use the real demo provider, which rejects invalid params.
      runScript(t, [join(repository, 'examples', 'demo', 'metrics-provider.mjs'), local.address]);
      const example = await browser.open(`${local.dispatcher.httpAddress}/example/`);
      const rows = () => example.run(`document.getElementById('rows').textContent`);
      const all = [/cpu all ?busy/, /memory ?total/, /load ?load1/, /network lo/];
      const shown = async () => {
        const text = String(await rows());
        return all.every((row) => row.test(text));
      };
      await until(shown, 'every service has values');
      assert.equal(await example.run(`document.getElementById('state').textContent`), 'connected');
    },
  );
});
