// Runs the files of examples/notifications with PHP and nginx. Only the ports, the tokens' lifetime and `kick` differ.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { TestContext } from 'node:test';
import { isDeepStrictEqual, promisify } from 'node:util';
import { blocksOf, filesUnder, read } from '../docs/repository.js';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { startNginx } from '../support/nginx.js';
import { freePort } from '../support/process-system.js';
import { SECRET } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

export const LIMIT = 120_000;
export const PROGRAMS = ['linux', 'sh', 'php', 'nginx'] as const;
export const fileOf = (name: string) => read(`examples/notifications/${name}`);

/** Counts a page's connections, its requests for stored notifications, and its other requests. */
const RECORD = `{
  const { fetch } = window;
  Object.assign(window, { requests: 0, loads: 0, connections: 0 });
  window.fetch = (...args) => (/stored/.test(args[0]) ? loads++ : requests++, window.isOffline ? Promise.reject(new TypeError('offline')) : fetch(...args));
  window.WebSocket = class extends WebSocket {
    constructor(...args) {
      super(...args);
      connections++;
    }
  };
}`;

const ITEMS = `[...document.querySelector('ul').childNodes].map((item) => item.textContent + '\\n').join('')`;

export interface AnyBrowser {
  open(url: string, first: string): Promise<{ run(expression: string): Promise<unknown> }>;
}

export async function startNode(t: TestContext, more: object = {}, http: object = {}) {
  const address = `127.0.0.1:${await freePort()}`;
  const settings = JSON.parse(fileOf('trunkline.json').replace(/\$\{JWT_SECRET\}/, SECRET));
  settings.access.roles.backend.admin = ['kick'];
  return {
    address,
    daemon: await startDaemon(t, { ...settings, http: { ...settings.http, address, ...http }, ...more }),
  };
}

/** Posts go to the first node, and pages to the last. */
export async function startSite(
  t: TestContext,
  nodes: { address: string }[],
  seconds = 300,
  server = fileOf('nginx.conf'),
) {
  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'public'));
  const write = (name: string, text: string) =>
    writeFileSync(join(cwd, name), text.replace('time() + 300', `time() + ${seconds}`));
  write('trunkline.php', fileOf('trunkline.php').replace('127.0.0.1:7480', nodes[0]!.address));
  for (const name of filesUnder('examples/notifications/public', '')) write(`public/${basename(name)}`, read(name));
  write('public/cookie.php', read('examples/login/cookie.php'));
  write('public/follow-stream.js', read('examples/web/follow-stream.js'));
  const options = { cwd, env: { ...process.env, JWT_SECRET: SECRET } };
  const backend = `127.0.0.1:${await freePort()}`;
  const args = ['-d', `session.save_path=${cwd}`, '-d', 'opcache.enable=0', '-S', backend, '-t', 'public'];
  const php = spawn('php', args, { ...options, stdio: 'ignore' });
  t.after(() => php.kill());
  const port = await freePort();
  await startNginx(
    t,
    cwd,
    port,
    server.replace('127.0.0.1:7480', nodes.at(-1)!.address).replace('127.0.0.1:3000', backend),
  );
  const run = (program: string, ...rest: string[]) => promisify(execFile)(program, rest, options);
  const program =
    'require "trunkline.php"; foreach (json_decode($argv[1], true) as $each) { notify(...$each); usleep(10000); }';
  return {
    url: `http://127.0.0.1:${port}`,
    otherOrigin: `http://${backend}`,
    write,
    runCommands: () => run('sh', '-ec', blocksOf('docs/notifications.md')('sh', 1)),
    notify: (events: unknown[]) => run('php', '-r', program, JSON.stringify(events)),
  };
}

export async function openTab(browser: AnyBrowser, url: string) {
  const page = await browser.open(url, RECORD);
  // An evaluation fails while the page reloads.
  const read = async (expression: string) => String(await page.run(expression).catch(() => ''));
  const reaches = (condition: string) => until(async () => (await read(condition)) === 'true', condition, LIMIT);
  const shows = (text: string) => reaches(`document.body.innerText.includes(${JSON.stringify(text)})`);
  /** Only the events of one channel are ordered. */
  const byChannel = (items: string[]) =>
    [true, false].map((isTeam) => items.filter((item) => /team|report/.test(item) === isTeam));
  return {
    read,
    reaches,
    shows,
    says: (state: string) => shows(`Inbox: ${state}. Team: ${state}.`),
    async reload() {
      await read('window.isOld = true; location.reload()');
      await reaches('!window.isOld');
    },
    async hasReceived(expected: string[]) {
      let items: string[][] = [];
      const hasAll = async () => {
        items = byChannel((await read(ITEMS)).split('\n').slice(0, -1));
        return isDeepStrictEqual(items, byChannel(expected)) || items.flat().length > expected.length;
      };
      await until(hasAll, 'all events are shown', LIMIT).finally(() => assert.deepEqual(items, byChannel(expected)));
    },
  };
}

export const PRINTED = ['Your order has shipped.', 'The report is ready.'];
