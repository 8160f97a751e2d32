// Runs the programs of examples/checkout with PostgreSQL and a browser.
import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { command, connect } from '@trunkline/subscriber';
import { read, root } from '../docs/repository.js';
import { run } from '../package/installation.js';
import { startPostgres } from '../sources/data-servers.js';
import { Browser } from '../support/browser.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { runScript } from '../support/command.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';
import { startSite } from './react-site.js';

const LIMIT = 30_000;
const example = (name: string) => read(`examples/checkout/${name}`);
const app = `${example('buy.tsx')}
import { createRoot } from 'react-dom/client';
import { TrunklineProvider } from 'trunkline/react';
import { StrictMode } from 'react';
import { flushSync } from 'react-dom';
const root = createRoot(document.body.appendChild(document.createElement('main')));
const show = (item: string) => flushSync(() => root.render(
  <StrictMode><TrunklineProvider address="/trunkline"><Buy account="ada" item={item} /></TrunklineProvider></StrictMode>,
));
Object.assign(globalThis, { show }).show('boots');`;

/** Holds each order before its commit while the table `gate` has a row. */
const GATE = `CREATE TABLE gate ();
CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN WHILE EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.02); END LOOP; RETURN NEW; END $$;
CREATE TRIGGER wait BEFORE UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION wait();`;

test('the checkout example', requires('chromium', 'axe-core', 'postgresql', 'pg'), async (t) => {
  const [browser, database, site] = await Promise.all([Browser.start(t), startPostgres(t), startSite(t, [app])]);
  const sql = async (text: string) => (await database.client(text)).trim();
  await sql(example('schema.sql') + GATE);
  const http = { address: '127.0.0.1:0', origins: [site.origin] };
  const { address, dispatcher } = await InProcessDaemon.start(t, JSON.parse(example('trunkline.json')).services, {
    http,
  });
  await using phone = await FaultyProxy.start(dispatcher.httpAddress!);
  site.target.port = Number(new URL(phone.address).port);

  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'node_modules'));
  const packages = { trunkline: '.', pg: 'test/tools/node_modules/pg', '@types': 'node_modules/@types' };
  for (const [name, path] of Object.entries(packages)) symlinkSync(join(root, path), join(cwd, 'node_modules', name));
  for (const name of ['shop.mjs', 'caller.mjs'])
    writeFileSync(join(cwd, name), example(name).replace('tcp://127.0.0.1:7400', address));
  const isServed = () => dispatcher.registry.offers.of(1131).length > 0;
  const startShop = async () => {
    await until(() => !isServed(), 'the last provider has left', LIMIT);
    const program = runScript(t, ['shop.mjs'], { cwd, env: database.env });
    await until(isServed, 'the provider is ready', LIMIT);
    return program;
  };
  let shop = await startShop();
  const stock = async () => Number(await sql('SELECT count FROM stock'));
  const isHeld = async () => (await sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")) !== '';
  const buy = async () => {
    const page = await browser.open(`${site.origin}/0`);
    const shows = (text: string) =>
      until(async () => String(await page.run('document.body?.innerText')).includes(text), text, LIMIT);
    const click = async () => {
      await until(
        async () => (await page.run(`document.querySelector('button')?.disabled`)) === false,
        'a button',
        LIMIT,
      );
      await page.run(`document.querySelector('button').click()`);
    };
    await click();
    return { page, shows, click };
  };

  await t.test('the page compiles in strict mode, and the caller places an order', async (t) => {
    writeFileSync(join(cwd, 'app.tsx'), app);
    const options = [
      '--ignoreConfig',
      '--strict',
      '--noEmit',
      '--jsx',
      'react-jsx',
      '--module',
      'preserve',
      '--skipLibCheck',
    ];
    await run(t, cwd, process.execPath, join(root, 'node_modules/typescript/bin/tsc'), ...options, 'app.tsx');
    const caller = runScript(t, ['caller.mjs'], { cwd });
    assert.deepEqual([await caller.exited, caller.out], [0, 'order 1\n']);
  });

  await t.test('one click places one order, although the page is offline when it completes', async () => {
    await sql('INSERT INTO gate DEFAULT VALUES');
    const { shows } = await buy();
    await until(isHeld, 'the order is in progress', LIMIT);
    phone.sever(true);
    phone.hangUp();
    await sql('DELETE FROM gate');
    await until(() => dispatcher.registry.streamCount === 0, 'the command has ended', LIMIT);
    phone.sever(false);
    await shows('Thank you');
    assert.equal(await stock(), 3);
  });

  await t.test('a shopper who looks at another item during an order can check it afterwards', async () => {
    await sql('UPDATE stock SET count = 4; INSERT INTO gate DEFAULT VALUES');
    const { page, shows, click } = await buy();
    await until(isHeld, 'the order is in progress', LIMIT);
    await page.run(`show('hat'); show('boots')`);
    await shows('Check my order');
    await sql('DELETE FROM gate');
    await until(() => dispatcher.registry.streamCount === 0, 'the command has ended', LIMIT);
    await click();
    await shows('Thank you');
    assert.equal(await stock(), 3);
    assert.deepEqual(await page.run(`show('hat'), [document.body.innerText.trim(), sessionStorage.length]`), [
      'Buy',
      0,
    ]);
  });

  await t.test('the page finds an order that commits after its provider has crashed', async () => {
    await sql('INSERT INTO gate DEFAULT VALUES');
    const { shows } = await buy();
    await until(isHeld, 'the order is in progress', LIMIT);
    shop.child.kill('SIGKILL');
    shop = await startShop();
    await sql('DELETE FROM gate');
    await shows('Thank you');
    assert.equal(await stock(), 2);
  });

  await t.test(
    'during an outage of the database, the page keeps its key, and later learns that nothing was ordered',
    async () => {
      await database.stop();
      const { shows, click } = await buy();
      await shows('may have been placed');
      await database.start();
      await click();
      await shows('Not ordered');
      assert.equal(await stock(), 2);
    },
  );

  await t.test(
    'the handler refuses a cancelled key, and repeats no order whose key the dispatcher has lost',
    async () => {
      await using client = await connect(address, quiet);
      const place = (execution: string) =>
        command(client, 1131, { params: { account: 'ada', item: 'boots' }, execution });
      await client.request(1132, { params: { account: 'ada', execution: 'late' } });
      await assert.rejects(place('late'), { code: 'REFUSED' });
      const first = (await place('a')).json();
      dispatcher.core.memory.cache.evict(Number.POSITIVE_INFINITY);
      assert.deepEqual([(await place('a')).json(), await stock()], [first, 1]);
    },
  );

  await t.test('the console counts the unknown outcome, and sends a command after a confirmation', async () => {
    const page = await ConsolePage.open(browser, dispatcher.httpAddress!);
    await page.go('#/service?from=1131');
    await page.shows(/1131, commands.*Unknown outcomes\s+1\s/s);
    await page.press('Try it');
    await page.shows(/Idempotency-Key/);
    await page.type('[name="params"]', '{"account": "bob", "item": "boots"}');
    await page.press('TypeScript');
    await page.shows(/command\(client, 1131, .*bob/);
    await page.checkAccess('the form for a command');
    await page.confirm('Send command');
    await page.shows(/Completed.*boots/);
    await page.checkFaults();
    await (await buy()).shows('Not ordered: sold out');
  });
});
