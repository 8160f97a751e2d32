// Installs the React template from the packed tarball, and uses it in a browser as the tutorial describes.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { answer500 } from '../../docs/failing-system.js';
import { blocksOf } from '../../docs/repository.js';
import { start } from '../../docs/steps.js';
import { packBuilt, run } from '../../package/installation.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { isAlive, type RunningCommand } from '../../support/command.js';
import { FaultyProxy } from '../../support/faulty-proxy.js';
import { startNginx } from '../../support/nginx.js';
import { freePort } from '../../support/process-system.js';
import { copyRepository, gitAddressOf } from '../../support/repository-copy.js';
import { requires } from '../../support/requirements.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';
import { until } from '../../support/wait.js';
import { ShopPage } from './shop-page.js';
import { applyTutorialEdits, edit } from './tutorial-edits.js';

const block = blocksOf('docs/tutorial.md');

/** Creates and installs the application, with a cache of its own for `npx`. */
async function install(t: TestContext, origin: string): Promise<string> {
  const parent = temporaryFolder(t);
  const npx = ['--yes', '--prefer-offline', `--cache=${temporaryFolder(t)}`, '--package', origin];
  await run(t, parent, 'npx', ...npx, 'trunkline', 'init', '--template', 'react', 'shop');
  const folder = join(parent, 'shop');
  await run(t, folder, 'npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', '--engine-strict');
  return folder;
}

const originOf = (folder: string): string =>
  JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')).dependencies.trunkline;

/** Runs a shell command to its end, and returns its output. */
async function shell(t: TestContext, folder: string, command: string, exit = 0): Promise<string> {
  const running = start(t, `unset NODE_TEST_CONTEXT; ${command}`, folder);
  assert.equal(await running.exited, exit, `${command}\n${running.out}${running.err}`);
  return running.out + running.err;
}

async function started(t: TestContext, folder: string, command: string, ready: string): Promise<RunningCommand> {
  const running = start(t, command, folder);
  await running.until(() => (running.out + running.err).includes(ready), `${command} prints "${ready}"`);
  return running;
}

const backendsOf = (dev: RunningCommand) => [...dev.out.matchAll(/\(pid (\d+)\)/g)].map(([, pid]) => Number(pid));

/** Edits a file, and waits until a new backend runs. */
async function save(dev: RunningCommand, file: string, change = (text: string) => `${text}\n`): Promise<void> {
  const before = backendsOf(dev).length;
  edit(file, change);
  await dev.until(() => backendsOf(dev).length > before, 'the backend has restarted');
}

/** Loads the page through a proxy, which then carries its connection to the dispatcher. */
async function connectThroughProxy(t: TestContext, { page }: ShopPage, port: number): Promise<FaultyProxy> {
  const proxy = await FaultyProxy.start(`tcp://127.0.0.1:${port}`);
  t.after(() => proxy[Symbol.asyncDispose]());
  await page.call('Page.enable');
  const proxyPort = proxy.address.split(':').at(-1);
  // Vite would reload the page after its own connection had dropped.
  await page.call('Page.addScriptToEvaluateOnNewDocument', {
    source: `globalThis.WebSocket = class extends WebSocket {
      constructor(url, protocols) {
        super(String(url).endsWith('/trunkline') ? url : String(url).replace(':${proxyPort}', ':${port}'), protocols);
      }
    }`,
  });
  await page.call('Page.navigate', { url: `http://127.0.0.1:${proxyPort}/` });
  return proxy;
}

/** Opens a WebSocket through Vite's proxy, and resets it as a browser can when it leaves a page. */
async function resetWebSocket(port: number): Promise<void> {
  const headers = {
    connection: 'upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-protocol': 'trunkline.1',
    'sec-websocket-key': Buffer.alloc(16).toString('base64'),
  };
  const request = get(`http://127.0.0.1:${port}/trunkline`, { headers });
  request.on('response', ({ statusCode }) => request.emit('error', new Error(`the upgrade got status ${statusCode}`)));
  const [, socket] = await once(request, 'upgrade');
  socket.resetAndDestroy();
  // Vite has seen the reset by the time that it answers a later request.
  await (await fetch(`http://127.0.0.1:${port}/login`)).text();
}

async function develop(t: TestContext, folder: string): Promise<void> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}/`;
  const dev = await started(t, folder, `JWT_SECRET=${SECRET} PORT=${port} npm run dev`, 'Backend ready');
  assert.ok(dev.out.includes(url), dev.out);
  const ada = await ShopPage.logIn(t, url, 'ada');
  const [services, contract] = [join(folder, 'backend/services.ts'), join(folder, 'contract.ts')];

  await t.test('an order is validated, placed, shipped and announced, for its team only', async (t) => {
    const bob = await ShopPage.logIn(t, url, 'bob');
    await ada.createTeam('Office');
    await ada.submit(' ');
    await ada.shows(/Enter the item/);
    await ada.submit('boots');
    await ada.shows(/boots.*shipped.*Shipped: boots/s);
    await bob.createTeam('Garage');
    await bob.submit('hat');
    await bob.shows(/Shipped: hat/);
    assert.doesNotMatch(await bob.text(), /boots|Office/);
    assert.deepEqual(await ada.rows(), ['boots shipped']);
    await bob.page.run(`document.querySelector('header button').click()`);
    await bob.shows(/development login/);
  });

  await t.test('the printed link opens the console without a login', async (t) => {
    const operator = await ShopPage.open(t, /Console: +(\S+)/.exec(dev.out)![1]!);
    await operator.shows(/Log out/);
    await operator.page.run(`location.hash = '#/queues'`);
    await operator.shows(/ship/);
  });

  await t.test('the development login does not sign with the secret of the environment', async () => {
    const session = await fetch(`${url}api/session`, { headers: { cookie: 'development_user=ada' } });
    const { token } = (await session.json()) as { token: string };
    const dispatcher = /Console: +(\S+)\/#token=\w+/.exec(dev.out)![1];
    const statusWith = async (jwt: string) => {
      const response = await fetch(`${dispatcher}/services/inbox/stream`, {
        headers: { authorization: `Bearer ${jwt}` },
      });
      await response.body?.cancel();
      return response.status;
    };
    assert.equal(await statusWith(token), 200);
    assert.equal(await statusWith(signWithSecret({ sub: 'ada', exp: Math.floor(Date.now() / 1000) + 600 })), 401);
  });

  await t.test('a page catches up after a dropped connection, and sends the order that has waited', async (t) => {
    const tab = await ShopPage.logIn(t, url, 'ada');
    const proxy = await connectThroughProxy(t, tab, port);
    await until(() => proxy.connections > 0, 'the page loads through the proxy');
    await tab.isLive('ada');
    proxy.sever(true);
    await tab.shows(/Offline.*boots/s);
    await ada.submit('coat');
    await ada.shows(/Shipped: coat/);
    await tab.submit('gloves');
    proxy.sever(false);
    await tab.shows(/Shipped: coat.*Shipped: gloves/s);
    await tab.isLive('ada');
    assert.deepEqual(await tab.rows(), ['boots shipped', 'coat shipped', 'gloves shipped']);
  });

  await t.test('a member who is removed while disconnected loses the team, and cannot order', async (t) => {
    await ada.addMember('eve');
    const eve = await ShopPage.logIn(t, url, 'eve');
    const proxy = await connectThroughProxy(t, eve, port);
    await until(() => proxy.connections > 0, 'the page loads through the proxy');
    await eve.isLive('eve');
    proxy.sever(true);
    await eve.shows(/Offline.*boots/s);
    await eve.submit('yacht');
    await ada.removeMember('eve');
    await ada.shows(/^(?!.*eve\s+Remove)/s);
    proxy.sever(false);
    await eve.shows(/You are not a member of this team/);
    assert.doesNotMatch(await eve.text(), /boots|Office/);
  });

  await t.test('an order survives a crash of the backend within its command, and a retry adds none', async () => {
    const original = readFileSync(services, 'utf8');
    await save(dev, services, (text) => text.replace(/delayMs.*\n/, `$&process.kill(process.pid, 'SIGKILL');\n`));
    await ada.isLive('ada');
    await ada.submit('scarf');
    await ada.shows(/may have been saved.*Offline.*boots/s);
    await dev.until(() => dev.err.includes('The backend has exited'), 'the crash is reported');
    await save(dev, services, () => original);
    await ada.shows(/Shipped: scarf/);
    await ada.isLive('ada');
    await ada.submit();
    await ada.submit('socks');
    await ada.shows(/Shipped: socks/);
    assert.deepEqual(
      await ada.rows(),
      ['boots', 'coat', 'gloves', 'scarf', 'socks'].map((item) => `${item} shipped`),
    );
  });

  await t.test('a broken contract is reported, and the next edit is applied', async () => {
    const original = readFileSync(contract, 'utf8');
    edit(contract, (text) => `${text}(`);
    await dev.until(() => dev.err.includes('The edit was not applied'), 'the error is reported');
    assert.ok(isAlive(backendsOf(dev).at(-1)!));
    await save(dev, contract, () => original);
  });

  await t.test('a page shows why its table does not load', async (t) => {
    const original = readFileSync(services, 'utf8');
    const withoutItems = '.map(({ item, ...rest }) => rest)';
    await save(dev, services, (text) => text.replace('latestOrdersOf(params.team)', `$&${withoutItems}`));
    const tab = await ShopPage.open(t, url);
    await tab.shows(/development login/);
    await tab.submit('bob', 'main');
    const reason = () => tab.page.run(`document.querySelector('#orders [role=status]')?.title`).catch(() => '');
    await until(async () => /handler/.test(String(await reason())), 'the tooltip has the reason', 30_000);
    await dev.until(() => dev.err.includes('in the row'), 'the backend logs the invalid row');
    await save(dev, services, () => original);
    await tab.isLive('bob');
    await tab.shows(/hat/);
  });

  await t.test('renumbering a queue restarts the backend without asking for an edit', async () => {
    const original = readFileSync(contract, 'utf8');
    const before = dev.err.length;
    await save(dev, contract, (text) => text.replace('queue(4001', 'queue(4011'));
    await save(dev, contract, () => original);
    assert.doesNotMatch(dev.err.slice(before), /Save a file/);
    await ada.isLive('ada');
  });

  await t.test("the tutorial's new service works without a restart", async () => {
    await ada.page.run('globalThis.isOld = true');
    const before = dev.out.length;
    applyTutorialEdits(folder);
    await dev.until(() => dev.out.includes('Contract applied', before), 'the contract is applied');
    await until(() => ada.page.run('!globalThis.isOld').then(Boolean, () => false), 'the page has reloaded');
    await ada.isLive('ada');
    await ada.shows(/5 in total/);
    await ada.submit('belt');
    await ada.shows(/6 in total.*Shipped: belt/s);
  });

  await t.test(
    'Ctrl-C stops every process quietly, and an order that is placed meanwhile does not vanish',
    async (t) => {
      await resetWebSocket(port);
      process.kill(-dev.pid, 'SIGINT');
      await dev.exited;
      assert.equal(dev.err.match(/.*(ws proxy|Sourcemap|ExperimentalWarning).*/g), null);
      assert.deepEqual(backendsOf(dev).filter(isAlive), []);
      await ada.shows(/Offline/);
      await ada.page.run('globalThis.isOld = true');
      await ada.submit('umbrella');
      await started(t, folder, `PORT=${port} npm run dev`, 'Backend ready');
      await until(
        () => ada.page.run('!globalThis.isOld').then(Boolean, () => false),
        'Vite has reloaded the page',
        60_000,
      );
      await ada.isLive('ada');
      await ada.shows(/socks/);
      // The old page can have reconnected and sent the order before Vite reloaded it.
      if ((await ada.input()) === 'umbrella') await ada.shows(/This was not confirmed/);
      else await ada.shows(/umbrella/);
    },
  );
}

/** Runs the commands and the nginx configuration of the tutorial's section "Deploy", with a login for one user. */
async function deploy(t: TestContext, folder: string): Promise<void> {
  let isFailing = true;
  const login = createServer((request, response) => {
    if (isFailing) return answer500(request, response);
    const token = signWithSecret({ sub: 'ada', exp: Math.floor(Date.now() / 1000) + 600 });
    return response.end(JSON.stringify({ user: 'ada', token }));
  });
  t.after(() => login.close());
  const loginPort = await freePort();
  const [port, httpPort, sitePort] = [await freePort(), await freePort(), await freePort()];
  const variables = `export TRUNKLINE_TOKEN=the-token-of-the-backend-in-this-test JWT_SECRET=${SECRET} \
    APP_HOST=shop.localhost TRUNKLINE_PORT=${port} TRUNKLINE_HTTP_PORT=${httpPort} TRUNKLINE_DISPATCHER=tcp://127.0.0.1:${port}`;
  await shell(t, folder, 'npm ci --omit=dev --prefer-offline');
  await shell(t, folder, `${variables}; node_modules/.bin/trunkline check --production`);
  const [dispatcherCommand, backendCommand] = block('sh', 3).trim().split('\n');
  const startDispatcher = () => started(t, folder, `${variables}; exec ${dispatcherCommand}`, 'dispatcher started');
  const dispatcher = await startDispatcher();
  const backend = await started(t, folder, `${variables}; exec ${backendCommand}`, 'Backend ready');
  const site = temporaryFolder(t);
  cpSync(join(folder, 'dist'), join(site, 'dist'), { recursive: true });
  const server = block('nginx')
    .replace('/srv/shop', site)
    .replace(':7480', `:${httpPort}`)
    .replace(':3000', `:${loginPort}`);
  await startNginx(t, site, sitePort, server);

  const page = await ShopPage.open(t, `http://shop.localhost:${sitePort}/`);
  const loginAnswers = (status: number) => {
    const hasAnswered = `performance.getEntriesByType('resource').some((entry) => entry.responseStatus === ${status})`;
    return until(async () => (await page.page.run(hasAnswered)) === true, `the login has answered ${status}`);
  };
  // nginx reports the refused connection as status 502.
  await loginAnswers(502);
  await once(login.listen(loginPort, '127.0.0.1'), 'listening');
  await loginAnswers(500);
  await page.shows(/Offline/);
  isFailing = false;
  await page.isLive('ada');
  await page.createTeam('Office');
  await page.submit('boots');
  await page.shows(/boots/);
  await dispatcher.kill('SIGKILL');
  await page.shows(/Offline/);
  await startDispatcher();
  await page.shows(/boots.*shipped/s);
  await page.isLive('ada');
  assert.equal(await backend.kill(), 0);
}

test(
  'the React template, installed from the tarball',
  requires('linux', 'npm-registry', 'npx', 'bash', 'chromium'),
  async (t) => {
    const tarball = await packBuilt(t);
    const folder = await install(t, tarball);
    assert.equal(originOf(folder), `file:${tarball}`);
    assert.ok(readdirSync(folder).includes('.gitignore'));

    await t.test('passes its test, type check and production check, and builds without the login', async (t) => {
      assert.match(await shell(t, folder, 'npm run check'), /has no open production finding/);
      assert.match(await shell(t, folder, 'npm test'), /pass 1\b/);
      await shell(t, folder, 'npm run typecheck && npm run build');
      await shell(t, folder, 'grep -r development_user dist', 1);
    });
    await t.test('refuses to develop in production', async (t) => {
      assert.match(await shell(t, folder, 'NODE_ENV=production npm run dev', 1), /lets anyone log in as anyone/);
    });
    await t.test('in development', (t) => develop(t, folder));
    await t.test("passes the tutorial's checks after its edits", async (t) => {
      await shell(t, folder, `set -e\n${block('sh', 1)}${block('sh', 2)}`);
    });
    await t.test('works behind nginx, through outages of the login and the dispatcher', requires('nginx'), (t) =>
      deploy(t, folder),
    );
  },
);

test('the React template installs from a git URL', requires('npm-registry', 'npx', 'bash', 'git'), async (t) => {
  const url = gitAddressOf(copyRepository(t));
  const folder = await install(t, url);
  assert.match(originOf(folder).replace(url, ''), /^#[\da-f]{40}$/);
  assert.match(await shell(t, folder, 'npm test'), /pass 1\b/);
});
