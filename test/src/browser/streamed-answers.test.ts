// Runs the files of examples/streamed-answers. Only the port and the page's polling interval differ.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { blocksOf, read } from '../docs/repository.js';
import { adminFetch } from '../support/admin-token.js';
import { Browser } from '../support/browser.js';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

const fileOf = (name: string) => read(`examples/streamed-answers/${name}`);

const PAGE = `${fileOf('Answer.jsx').replace('5000', '200')}
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import { TrunklineProvider } from 'trunkline/react';
createRoot(document.body.appendChild(document.createElement('main'))).render(
  <StrictMode><TrunklineProvider><Answer id={location.hash.slice(1)} /></TrunklineProvider></StrictMode>,
);`;

/** Its model is the standard input, and its database is in the test's process. */
const WRITER = `import { writeAnswer } from './backend.mjs';
const tokens = process.stdin.map((token) => (String(token) === '!' ? Promise.reject(new Error('the model failed')) : token));
await writeAnswer({ set: (_, saved) => new Promise((done) => process.send(saved, done)) }, process.argv[2], tokens);`;

test('the recipe for a streamed answer', requires('chromium'), async (t) => {
  const [browser, site, port] = await Promise.all([Browser.start(t), startSite(t, [PAGE]), freePort()]);
  const { services } = JSON.parse(blocksOf('docs/streamed-answers.md')('json'));
  const daemon = await startDaemon(t, { services, http: { address: `127.0.0.1:${port}`, origins: [site.origin] } });
  site.target.port = port;
  const cwd = temporaryFolder(t);
  writeFileSync(join(cwd, 'backend.mjs'), fileOf('backend.mjs').replace('7480', String(port)));
  writeFileSync(join(cwd, 'writer.mjs'), WRITER);
  const { readAnswer } = await import(pathToFileURL(join(cwd, 'backend.mjs')).href);
  const db = new Map<string, { savedAt: number }>();
  /** While the application answers with status 500, only the dispatcher can supply the text. */
  let isApplicationUp = false;
  const ask = (id: string) => {
    site.routes.set(`/answers/${id}`, () => (isApplicationUp ? readAnswer(db, id) : undefined));
    const writer = spawn(process.execPath, ['writer.mjs', id], { cwd, stdio: ['pipe', 'ignore', 'ignore', 'ipc'] });
    t.after(() => writer.kill());
    writer.on('message', (saved) => db.set(id, saved as { savedAt: number }));
    return { writer, model: writer.stdin! };
  };
  const open = async (id: string) => {
    const page = await browser.open(`${site.origin}/0#${id}`);
    const shown = `!window.isOld && [...document.querySelectorAll('p')].map((p) => p.className + ': ' + p.textContent).join()`;
    return {
      shows: (text: string) => until(async () => (await page.run(shown).catch(() => '')) === text, text.slice(-40)),
      warns: (isShown: boolean) =>
        until(
          async () => (await page.run(`!!document.querySelector('[role=alert]')`)) === isShown,
          `warning ${isShown}`,
        ),
      reload: () => page.run('window.isOld = true; location.reload()'),
    };
  };
  t.beforeEach(() => {
    isApplicationUp = false;
  });

  await t.test('a reload and a second tab show the whole text, before and after its end', async () => {
    const text = Array.from({ length: 1500 }, (_, index) => `word${index} `).join('');
    const { model } = ask('a');
    const first = await open('a');
    model.write(text);
    await first.shows(`writing: ${text}`);
    await first.reload();
    await first.shows(`writing: ${text}`);
    const second = await open('a');
    await second.shows(`writing: ${text}`);
    model.end('end');
    for (const tab of [first, second]) await tab.shows(`done: ${text}end`);
    await second.reload();
    await second.shows(`done: ${text}end`);
    assert.match(
      await (await adminFetch(`http://127.0.0.1:${port}/metrics`)).text(),
      /^trunkline_delta_saved_bytes_total\S* [1-9]/m,
    );
  });

  await t.test('a failure of the model marks the text', async () => {
    const { model } = ask('b');
    const tab = await open('b');
    model.write('one');
    await tab.shows('writing: one');
    model.end('!');
    await tab.shows('failed: one (interrupted)');
  });

  await t.test('a backend that dies midway marks the text, also after a reload', async () => {
    const { model, writer } = ask('c');
    const tab = await open('c');
    model.write('one');
    await tab.shows('writing: one');
    writer.kill('SIGKILL');
    await once(writer, 'close');
    db.get('c')!.savedAt -= 15_000;
    isApplicationUp = true;
    await tab.shows('failed: one (interrupted)');
    await tab.reload();
    await tab.shows('failed: one (interrupted)');
  });

  await t.test('the page warns while the application does not answer', async () => {
    const { model } = ask('f');
    const tab = await open('f');
    model.write('one');
    await tab.shows('writing: one');
    await tab.warns(true);
    isApplicationUp = true;
    await tab.warns(false);
  });

  await t.test('answers continue or end across a restart of the dispatcher', async () => {
    const [continuing, ending] = [ask('d'), ask('e')];
    const tabs = [await open('d'), await open('e')] as const;
    for (const { model } of [continuing, ending]) model.write('one');
    for (const tab of tabs) await tab.shows('writing: one');
    await daemon.kill();
    continuing.model.write(' two');
    ending.model.end(' end');
    assert.equal((await once(ending.writer, 'close'))[0], 0);
    await daemon.start();
    await tabs[0].shows('writing: one two');
    await tabs[1].shows('writing: one');
    isApplicationUp = true;
    await tabs[1].shows('done: one end');
    await tabs[1].reload();
    await tabs[1].shows('done: one end');
  });
});
