import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { TestMember } from '../cluster/fixtures.js';
import { blocksOf } from '../docs/repository.js';
import { Browser } from '../support/browser.js';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { startNginx } from '../support/nginx.js';
import { FULL_SHARE } from '../support/process-cluster.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { SECRET } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

const LIMIT = 90_000;
const GAP = 'Some notifications may be missing.';
const USERS = ['ada', 'bö b+&'];
const blockOf = blocksOf('docs/notifications.md');

/** Records the list items and the reasons of the statuses across reloads. */
const RECORD = `{
  const note = (name, text) => (sessionStorage[name] = (sessionStorage[name] ?? '') + text + '\\n');
  new MutationObserver((changes) => {
    for (const { target, addedNodes } of changes) if (target.id === 'inbox' && addedNodes[0]) note('items', addedNodes[0].textContent);
  }).observe(document, { childList: true, subtree: true });
  globalThis.EventSource = class extends EventSource {
    constructor(...args) {
      super(...args);
      this.addEventListener('status', ({ data }) => note('reasons', JSON.parse(data).reason));
    }
  };
}`;

async function startNode(t: TestContext, more: object = {}) {
  const address = `127.0.0.1:${await freePort()}`;
  const text = blockOf('json')
    .replace('127.0.0.1:7480', address)
    .replace(/\$\{JWT_SECRET\}/, SECRET);
  return { address, daemon: await startDaemon(t, { ...JSON.parse(text), ...more }) };
}

/** Runs the recipe's files with other ports, and with tokens that expire after 10 seconds. */
async function startSite(t: TestContext, postsTo: string, streamsFrom: string) {
  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'public'));
  const files = {
    'trunkline.php': blockOf('php').replace('127.0.0.1:7480', postsTo).replace('time() + 300', 'time() + 10'),
    'public/token.php': blockOf('php', 1),
    'public/login.php': blockOf('php', 2),
    'public/index.html': blockOf('html'),
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const options = { cwd, env: { ...process.env, JWT_SECRET: SECRET } };
  const backend = `127.0.0.1:${await freePort()}`;
  const php = spawn('php', ['-d', `session.save_path=${cwd}`, '-S', backend, '-t', 'public'], {
    ...options,
    stdio: 'ignore',
  });
  t.after(() => php.kill());
  const port = await freePort();
  await startNginx(
    t,
    cwd,
    port,
    blockOf('nginx').replace('127.0.0.1:7480', streamsFrom).replace('127.0.0.1:3000', backend),
  );
  const run = (program: string, ...args: string[]) => promisify(execFile)(program, args, options);
  return { url: `http://127.0.0.1:${port}`, otherOrigin: `http://${backend}`, run };
}

async function logIn(t: TestContext, url: string, user: string) {
  const browser = await Browser.start(t);
  const page = await browser.open(`${url}/login.php?user=${encodeURIComponent(user)}`, RECORD);
  // An evaluation fails while the page reloads.
  const read = async (expression: string) => String(await page.run(expression).catch(() => ''));
  const recorded = async (name: string) => (await read(`sessionStorage.${name}`)).split('\n').slice(0, -1);
  const says = (status: string) =>
    until(
      async () => (await read(`document.getElementById('status').textContent`)) === status,
      `${user} is ${status}`,
      LIMIT,
    );
  await says('live');
  return { browser, page, recorded, says, expected: [] as string[] };
}

/** Posts go to the first node, and pages to the last. */
async function followRecipe(t: TestContext, nodes: Awaited<ReturnType<typeof startNode>>[], settled = async () => {}) {
  await settled();
  const site = await startSite(t, nodes[0]!.address, nodes.at(-1)!.address);
  const tabs = await Promise.all(USERS.map((user) => logIn(t, site.url, user)));
  const ada = tabs[0]!;
  let sent = 0;
  const notify = (count: number) => {
    const numbers = Array.from({ length: count }, () => sent++);
    for (const number of numbers) tabs[number % 2]!.expected.push(`<b>${number}`);
    const events = numbers.map((number) => [USERS[number % 2], { text: `<b>${number}` }]);
    const program =
      'require "trunkline.php"; foreach (json_decode($argv[1], true) as $each) { notify(...$each); usleep(10000); }';
    return site.run('php', '-r', program, JSON.stringify(events));
  };
  const check = async () => {
    for (const { recorded, expected } of tabs) {
      let items: string[] = [];
      const hasAll = async () => {
        items = await recorded('items');
        return items.length >= expected.length;
      };
      await until(hasAll, 'all events are shown', LIMIT).finally(() => assert.deepEqual(items, expected));
    }
  };

  await site.run('sh', '-c', blockOf('sh', 1));
  ada.expected.push('Your order has shipped.');
  await check();

  for (let round = 0; round < 4; round++) {
    const { page, recorded, expected } = tabs[round % 2]!;
    const shown = expected.length;
    const isArriving = until(async () => (await recorded('items')).length > shown, 'events arrive', LIMIT);
    await Promise.all([notify(200), isArriving.then(() => page.call('Page.reload'))]);
    await check();
  }
  for (const { page, recorded } of tabs) {
    await page.run('delete sessionStorage.reasons');
    await until(async () => (await recorded('reasons')).includes('the token has expired'), 'the token expires', LIMIT);
    await notify(100);
  }
  await check();

  const statusOf = (user: string) =>
    `fetch('/token.php').then(() => fetch('${site.url}/services/inbox/value?params.user=${encodeURIComponent(user)}', { credentials: 'include' }))
      .then(({ status }) => status, () => 'blocked')`;
  assert.deepEqual(await Promise.all(USERS.map((user) => ada.page.run(statusOf(user)))), [200, 403]);
  const foreign = await ada.browser.open(`${site.otherOrigin}/token.php`);
  assert.equal(await foreign.run(statusOf('ada')), 'blocked');
  await ada.page.call('Page.bringToFront');

  // Each move of a stream is another gap, so the pages must not be connected while nodes leave or join.
  const isCluster = nodes.length > 1;
  const blockUrls = async (...urls: string[]) => {
    for (const { page } of tabs) {
      await page.call('Network.enable');
      await page.call('Network.setBlockedURLs', { urls });
    }
  };
  await Promise.all(nodes.map(({ daemon }) => (isCluster ? daemon.kill() : daemon.stop())));
  if (isCluster) await blockUrls('*/services/*');
  for (const tab of tabs) await tab.says('not connected');
  await assert.rejects(site.run('sh', '-c', blockOf('sh', 1)));
  await Promise.all(nodes.map(({ daemon }) => daemon.start()));
  await settled();
  if (isCluster) await blockUrls();
  for (const tab of tabs) {
    await tab.says('live');
    tab.expected.push(GAP);
  }
  await notify(10);
  await check();
}

const PROGRAMS = ['linux', 'sh', 'php', 'nginx', 'chromium'] as const;

test(
  'each page gets its own events across reloads and expired tokens, and a gap after a restart',
  requires(...PROGRAMS),
  async (t) => {
    await followRecipe(t, [await startNode(t)]);
  },
);

test('the page shows its events again after the token route has failed', requires(...PROGRAMS), async (t) => {
  const { address } = await startNode(t);
  const site = await startSite(t, address, address);
  const { page, says } = await logIn(t, site.url, 'ada');
  const isShown = async () =>
    (await page.run(`document.getElementById('inbox').textContent`)) === 'Your order has shipped.';
  await site.run('sh', '-c', blockOf('sh', 1));
  await until(isShown, 'the event is shown', LIMIT);
  for (const status of [503, 401]) {
    await page.run(`{
      globalThis.realFetch = fetch;
      fetch = async () => { fetch = realFetch; return Response.json({ error: 'failed' }, { status: ${status} }); };
      dispatchEvent(new Event('pagehide'));
    }`);
    await until(async () => (await page.run('fetch === realFetch')) === true, 'the token route has failed', LIMIT);
    await says('live');
    await until(isShown, `the event is shown after status ${status}`, LIMIT);
  }
});

test(
  'the recipe works with the backend on one node and the pages on another',
  requires(...PROGRAMS, 'nats-server'),
  async (t) => {
    await using nats = await NatsServer.start();
    await using observer = new TestMember(nats.url, 'observer');
    const nodes = await Promise.all(
      ['a', 'b'].map((node) => startNode(t, { cluster: { name: 'test', node, nats: [nats.url] } })),
    );
    const earlier = new Set<string>();
    const hasJoined = (node: string) => {
      const lease = observer.leases.get(node)?.lease;
      return lease?.share === FULL_SHARE && !earlier.has(lease.incarnation);
    };
    await followRecipe(t, nodes, async () => {
      await until(() => hasJoined('a') && hasJoined('b'), 'both nodes own their streams', LIMIT);
      for (const { lease } of observer.leases.values()) earlier.add(lease.incarnation);
    });
  },
);
