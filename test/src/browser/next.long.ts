import assert from 'node:assert/strict';
import { mkdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { connect, type Subscription } from '@trunkline/publisher';
import { read } from '../docs/repository.js';
import { Installation, packBuilt } from '../package/installation.js';
import { Browser } from '../support/browser.js';
import { runScript } from '../support/command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { nextFiles } from './react-site.js';

const PACKAGES = ['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1', 'zod@4.7.4'];
/** Next.js installs these itself if they are missing. */
const TYPES = ['typescript@5.9.3', '@types/react@19.3.5', '@types/node@26.6.13'];
/** Records what a page logs as an error or throws, which includes a failed hydration. */
const RECORD_ERRORS = `globalThis.errors = [];
console.error = (...args) => errors.push(args.join(' '));
addEventListener('error', ({ message }) => errors.push(message));`;

/** What the guide leaves to the application. A cookie holds the status of the token route. */
const APPLICATION = {
  'app/account/page.tsx': `import { Prices } from '../prices';
    export default function Page() { return <Prices initialData={[]} />; }`,
  'app/api/token/route.ts': `import { cookies } from 'next/headers';
    export const GET = async () => new Response('', { status: Number((await cookies()).get('status')?.value) });`,
  'app/api/logout/route.ts': `export const POST = () => new Response('', { headers: { 'set-cookie': 'status=401; Path=/' } });`,
};

/** A Server Component that renders the provider of contracts, above hooks of both kinds. */
const contractPage = (address: string) => ({
  'app/contract/page.tsx': `import { TrunklineProvider } from 'trunkline/contract/react';
    import { Counts } from './counts';
    export default function Page() { return <TrunklineProvider address="${address}"><Counts /></TrunklineProvider>; }`,
  'app/contract/counts.tsx': `'use client';
    import { defineContract, table } from 'trunkline/contract';
    import { useTable } from 'trunkline/contract/react';
    import { useClient } from 'trunkline/react';
    import { z } from 'zod';
    const { prices } = defineContract({ prices: table(1100, { body: z.object({ price: z.number() }) }) });
    export function Counts() { return <p>{[useTable(prices).rows.size, typeof useClient()?.consume].join()}</p>; }`,
});

test("the React guide's Next.js application", requires('npm-registry', 'chromium'), async (t) => {
  const installation = await Installation.of(t, '--ignore-scripts', await packBuilt(t), ...PACKAGES, ...TYPES);
  const port = String(await freePort());
  const url = `http://127.0.0.1:${port}`;
  const listen = [{ address: 'ws://127.0.0.1:0', origins: [url] }];
  const local = await InProcessDaemon.start(t, [{ code: 1100, keep: 'lastPerKey' }], { listen });
  const provider = await connect(local.address, quiet);
  t.after(() => provider.close());
  let stream: Subscription | undefined;
  provider.provide(1100, (request) => {
    request.respond({ price: 2 }, { key: 'INIT' });
    request.respond({ price: 1 }, { key: 'ACME' });
    request.loaded();
    stream = request;
  });
  for (const [file, code] of Object.entries({ ...APPLICATION, ...contractPage(local.address) })) {
    mkdirSync(dirname(join(installation.folder, file)), { recursive: true });
    installation.write(file, code);
  }
  for (const [file, code] of nextFiles) installation.write(file, code.replace('ws://127.0.0.1:7480', local.address));
  installation.write('next.config.mjs', read('examples/next/next.config.mjs'));
  const options = { cwd: installation.folder, env: { NEXT_TELEMETRY_DISABLED: '1' } };
  const next = join(installation.folder, 'node_modules/next/dist/bin/next');

  for (const bundler of ['turbopack', 'webpack']) {
    await t.test(`builds with ${bundler}, renders the rows on the server, and shows a live table`, async (t) => {
      rmSync(join(installation.folder, '.next'), { recursive: true, force: true });
      const build = runScript(t, [next, 'build', `--${bundler}`], options);
      assert.equal(await build.exited, 0, build.out + build.err);
      assert.doesNotMatch(build.out + build.err, /warning/i);
      assert.match(build.out, /Cache Components/);
      const server = runScript(t, [next, 'start', '--hostname', '127.0.0.1', '--port', port], options);
      await server.until(() => server.out.includes('Ready'), 'the server has started');
      const html = (await (await fetch(url)).text()).replaceAll('<!-- -->', '');
      assert.ok(html.includes('<ul class="stale"><li>ACME: 1</li><li>INIT: 2</li></ul>'), server.err + html);

      const browser = await Browser.start(t);
      const page = await browser.open(url, RECORD_ERRORS);
      const shown = `[...document.querySelectorAll('ul, li')].map((each) => each.className || each.textContent).join()`;
      const shows = (text: string) => until(async () => (await page.run(shown)) === text, text);
      await shows('live,ACME: 1,INIT: 2');
      for (const price of [3, 1]) {
        stream!.respond({ price }, { key: 'ACME' });
        await shows(`live,ACME: ${price},INIT: 2`);
      }
      assert.deepEqual(await page.run('errors'), []);

      const says = (tab: typeof page, text: string) =>
        until(async () => (await tab.run(`document.body.innerText.replace(/\\s+/g, ' ').trim()`)) === text, text);
      assert.match(await (await fetch(`${url}/contract`)).text(), /<p>0,undefined<\/p>/);
      const mixed = await browser.open(`${url}/contract`, RECORD_ERRORS);
      await says(mixed, '2,function');
      assert.deepEqual(await mixed.run('errors'), []);

      await page.run(`document.cookie = 'status=500'`);
      const first = await browser.open(`${url}/account`, RECORD_ERRORS);
      await until(
        async () => /cannot get a token/.test(String(await first.run('errors'))),
        'the token route has failed',
      );
      await page.run(`document.cookie = 'status=200'`);
      const tabs = [first, await browser.open(`${url}/account`)];
      for (const tab of tabs) await says(tab, 'Log out ACME: 1 INIT: 2');
      await first.run(`document.querySelector('button').click()`);
      for (const tab of tabs) await says(tab, 'Log in');
      await says(await browser.open(`${url}/account`), 'Log in');
    });
  }
});
