// Runs examples/orders with the real dispatcher, its backend and two users' pages.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { context } from 'esbuild';
import { createProject, TSX } from '../contract/project.js';
import { read, root } from '../docs/repository.js';
import { run } from '../package/installation.js';
import { Browser } from '../support/browser.js';
import { runScript, trunkline } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { SECRET } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

const LIMIT = 60_000;
const EXAMPLE = 'examples/orders';
const APPLICATION = ['shop.ts', 'backend.ts', 'page.tsx', 'trunkline.json'];
const application = APPLICATION.map((name) => read(`${EXAMPLE}/${name}`)).join('');

test('the order tracker has at most 115 lines, and only its contract has codes and schemas', () => {
  assert.ok(application.trimEnd().split('\n').length <= 115);
  const others = application.replace(read(`${EXAMPLE}/shop.ts`), '');
  const { services } = JSON.parse(read(`${EXAMPLE}/shop.contract.json`));
  for (const [name, { code }] of Object.entries<{ code: number }>(services))
    assert.doesNotMatch(others, new RegExp(`\\b${code}\\b|["']${name}["']`));
  assert.doesNotMatch(others, /zod/);
});

test('the order tracker compiles, and its contract file is current', async (t) => {
  const cwd = join(root, EXAMPLE);
  await run(t, cwd, process.execPath, join(root, 'node_modules/typescript/bin/tsc'));
  const check = trunkline(t, ['contract', 'shop.ts', 'shop.contract.json', '--check'], { cwd });
  assert.deepEqual([await check.exited, check.err], [0, '']);
});

test('two customers of the order tracker see only their own orders', requires('chromium'), async (t) => {
  const { cwd, write } = createProject(t, ['zod', 'jose', 'react', 'react-dom']);
  const ports = new Map<string, number>();
  for (const port of ['7400', '7480', '7481', '5173']) ports.set(port, await freePort());
  mkdirSync(join(cwd, 'public'));
  for (const name of [...APPLICATION, 'db.ts', 'shop.contract.json', 'tsconfig.json', 'public/index.html']) {
    const text = readFileSync(join(root, EXAMPLE, name), 'utf8');
    write(
      name,
      text.replaceAll(/\b\d{4}\b/g, (number) => String(ports.get(number) ?? number)),
    );
  }
  const env = { BACKEND_TOKEN: 'the-token-of-the-backend-in-this-test', JWT_SECRET: SECRET };
  let dispatcher = trunkline(t, ['dispatcher'], { cwd, env });
  const backend = runScript(t, [TSX, 'backend.ts'], { cwd, env });
  const options = { bundle: true, format: 'esm', outdir: 'public/dist' } as const;
  const site = await context({ ...options, absWorkingDir: cwd, entryPoints: ['page.tsx'] });
  t.after(() => site.dispose());
  await site.serve({ servedir: join(cwd, 'public'), host: '127.0.0.1', port: ports.get('5173')! });
  const isReady = () => fetch(`http://127.0.0.1:${ports.get('7481')}/`).then(Boolean, () => false);
  await until(isReady, 'the backend is ready', LIMIT);

  const browser = await Browser.start(t);
  const visit = async (user: string) => {
    const page = await browser.open(`http://127.0.0.1:${ports.get('5173')}/?${user}`);
    const text = async () =>
      String(await page.run(`document.querySelector('main')?.className + document.body?.innerText`));
    const shows = async (pattern: RegExp) => {
      await page.call('Page.bringToFront');
      await until(async () => pattern.test(await text()), `${user} sees ${pattern}`, LIMIT);
    };
    await shows(/^live.*200 cents/s);
    return { page, text, shows, order: () => page.run(`document.querySelector('[value=Order]').click()`) };
  };
  const [ada, bob] = [await visit('ada'), await visit('bob')];

  await ada.order();
  await ada.shows(/boots has shipped.*Order 1: boots, shipped, due in \d+ min/s);
  await bob.shows(/^live/);
  assert.doesNotMatch(await bob.text(), /boots/);

  await dispatcher.kill('SIGKILL');
  await ada.shows(/^stale.*Order 1/s);
  dispatcher = trunkline(t, ['dispatcher'], { cwd, env });
  await bob.shows(/^live/);
  await bob.order();
  await bob.shows(/Order 2: boots, shipped/);
  await ada.shows(/^live.*Order 1/s);
  assert.doesNotMatch(await ada.text(), /Order 2/);
  assert.doesNotMatch(await bob.text(), /Order 1/);

  await ada.page.run(
    `document.querySelector('[type=number]').select(), document.execCommand('insertText', false, '31')`,
  );
  await ada.shows(/quote: params\.kg: Too big/);
  assert.equal(await backend.kill(), 0);
});
