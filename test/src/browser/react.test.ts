import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { TrunklineProvider, useClient, useTable, useValue } from '@trunkline/subscriber/react';
import { build } from 'esbuild';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { blocksOf, root } from '../docs/repository.js';
import { run } from '../package/installation.js';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { nextFiles, snippets, snippetWith, startSite } from './react-site.js';

/** A page whose `show(provider, hook, ...args)` renders one hook, and whose `state` is that hook's result. */
const probe = `
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import * as trunkline from 'trunkline/react';

function Probe({ hook, args }) {
  const { value, status, error } = trunkline[hook](...structuredClone(args));
  globalThis.state = [status, JSON.stringify(value), error?.code].filter(Boolean).join(' ');
}
globalThis.root = createRoot(document.body.appendChild(document.createElement('main')));
globalThis.show = (props, hook, ...args) => root.render(
  <StrictMode>
    <trunkline.TrunklineProvider token={() => ''} {...props}><Probe key={hook} {...{ hook, args }} /></trunkline.TrunklineProvider>
  </StrictMode>,
);`;

/** Continues the guide's example of typed hooks. */
const typeChecks = `
import { keepPreviousData, typedUseCall, useTable, type UseTableOptions } from 'trunkline/react';
// @ts-expect-error missing params
useValue(1001);
// @ts-expect-error initial data of another type
useValue(1001, { symbol: '' }, { initialData: 'text' });
useValue(1001, { symbol: '' }, { placeholderData: keepPreviousData }).value?.price.toFixed();
useTable<number>(1, {}, { placeholderData: keepPreviousData, initialData: [['a', 1]] }).refetch();
const { useEvents } = typedHooks<Services>();
useEvents(1001, { symbol: '' }, ({ price }) => price.toFixed()).gaps.toFixed();
// @ts-expect-error params of another type
useEvents(1001, { symbol: 1 }, () => {});
const useCall = typedUseCall<Services>();
useCall(1001, { symbol: '' }, { timeoutMs: undefined, placeholderData: keepPreviousData }).value?.price.toFixed();
useCall(1001, { symbol: '' }, { decode: (message) => message.text() }).value?.trim();
// @ts-expect-error missing params
useCall(1001);
const state = { status: 'live', reason: '', error: undefined } as const;
export const mockedTable: ReturnType<typeof useTable> = { rows: new Map(), ...state };
export const mockedValue: ReturnType<typeof useValue> = { value: undefined, ...state };
export const general: UseTableOptions = {} as UseTableOptions<number>;
useValue(1001, { symbol: '' }, {} as UseTableOptions<number>).value?.toFixed();`;

test('the examples of the React guide compile in strict mode, and the complete page has at most 15 lines', async (t) => {
  mkdirSync(join(root, 'test/dist/snippets'), { recursive: true });
  const folder = mkdtempSync(join(root, 'test/dist/snippets/react-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const examples = [...snippets.slice(0, -1), snippets.at(-1) + typeChecks].map(
    (code, index) => [`${index}.tsx`, code] as const,
  );
  const files = [...examples, ...nextFiles, ['shop.ts', blocksOf('docs/contracts.md')('typescript')] as const].map(
    ([name, code]) => {
      const file = join(folder, name);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, code);
      return file;
    },
  );
  // `next.long.ts` compiles the examples with Next.js itself.
  files.push(join(folder, 'next.d.ts'));
  writeFileSync(files.at(-1)!, `declare module 'next/server' { export function connection(): Promise<void>; }`);
  const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin', 'tsc');
  const options = ['--ignoreConfig', '--strict', '--noEmit', '--jsx', 'react-jsx', '--module', 'preserve'];
  await run(t, root, process.execPath, tsc, ...options, '--skipLibCheck', ...files);
  assert.ok(snippetWith('createRoot').trim().split('\n').length <= 15);
});

test('on the server, the hooks are loading and nothing connects', (t) => {
  const dial = t.mock.fn(() => assert.fail('connected'));
  const transport = { dial, listen: dial, close: async () => {} };
  function Page() {
    const [table, value, client] = [useTable(1), useValue(2), useClient()];
    return `${table.status} ${table.rows.size} ${value.status} ${value.value} ${client}`;
  }
  const html = renderToString(createElement(TrunklineProvider, { transport }, createElement(Page)));
  assert.deepEqual([html, dial.mock.callCount()], ['loading 0 loading undefined undefined', 0]);
  assert.throws(() => renderToString(createElement(Page)), { code: 'STATE_INVALID' });
});

test('the server renders initial data as stale', () => {
  function Page() {
    const table = useTable(1, undefined, { initialData: [['a', 1]] });
    const value = useValue(2, undefined, { initialData: () => 0 });
    return `${table.status} ${[...table.rows]} ${value.status} ${value.value}`;
  }
  assert.equal(renderToString(createElement(TrunklineProvider, {}, createElement(Page))), 'stale a,1 stale 0');
});

test("a Server Component gets a client module that resolves to the same build as the application's imports", async (t) => {
  for (const name of ['trunkline/react', '@trunkline/subscriber/react', 'trunkline/contract/react']) {
    const resolve = [
      '--conditions=react-server',
      '--input-type=module',
      '-e',
      `console.log(import.meta.resolve('${name}'))`,
    ];
    const url = (await run(t, root, process.execPath, ...resolve)).trim();
    const file = fileURLToPath(url);
    assert.match(readFileSync(file, 'utf8'), /^["']use client["']/);
    assert.deepEqual({ ...(await import(url)) }, { ...(await import(name)) });
    const contents = `export * as server from ${JSON.stringify(file)}; export * as client from '${name}';`;
    const options = {
      bundle: true,
      write: false,
      platform: 'browser',
      format: 'esm',
      external: ['react'] as string[],
    } as const;
    const { outputFiles } = await build({ ...options, stdin: { contents, resolveDir: root } });
    assert.equal(outputFiles[0]!.text.match(/\bcreateContext\d*\(/g)?.length, 1);
  }
});

test('React pages in StrictMode', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([
    Browser.start(t),
    startSite(t, [snippetWith('createRoot'), probe]),
  ]);
  const services = [
    { code: 1100, keep: 'lastPerKey' },
    { code: '1-2', linger: '0s' },
  ];
  const local = await InProcessDaemon.start(t, services, {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
  });
  const provide = async () => {
    target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
    const provider = await connectProvider(local.address, quiet);
    t.after(() => provider.close());
    return provider;
  };

  await t.test('a hook follows its params, reports status and errors, and leaves nothing behind', async () => {
    await using provider = await provide();
    const requests: Subscription[] = [];
    provider.provide(1, (request) => void requests.push(request));
    provider.provide(2, ({ params }) => ({ echo: params }));
    const page = await browser.open(`${origin}/1`);
    const shows = (state: string) => until(async () => (await page.run('globalThis.state')) === state, state);
    const show = (...args: unknown[]) => page.run(`show(...${JSON.stringify(args)})`);
    await show({}, 'useValue', 1, { id: 1 });
    await until(() => requests.length === 1, 'the request has arrived');
    await shows('loading');
    requests[0]!.respond(1, { key: 'a' });
    await shows('live 1');
    await show({}, 'useValue', 1, { id: 1 });
    requests[0]!.gap();
    await shows('stale 1');
    // After a gap, the hook subscribes again, and misses a response that is in transit at that moment.
    await until(async () => {
      requests[0]!.respond(2, { key: 'b' });
      return (await page.run('globalThis.state')) === 'live 2';
    }, 'live 2');
    requests[0]!.respond(undefined, { key: 'b', removed: true });
    await shows('live');
    await show({}, 'useValue', 2, 7);
    await shows('ended {"echo":7}');
    await until(() => provider.subscriptions === 0, 'the first request has ended');
    await show({}, 'useValue', 1, { id: 2 }, { enabled: false });
    await shows('loading');
    await show({}, 'useTable', 3);
    await shows('ended UNKNOWN_SERVICE');
    assert.deepEqual([requests.length, target.connections], [1, 1]);
    await show({ address: 'nowhere' }, 'useTable', 3);
    await shows('ended ADDRESS_INVALID');
    await show({}, 'useValue', 2, 8);
    await shows('ended {"echo":8}');
    await page.run('root.unmount()');
    await until(() => target.open === 0, 'all connections have closed');
  });

  await t.test("the guide's page opens one connection, and is correct again after a dispatcher restart", async () => {
    target.connections = 0;
    const serve = async (prices: Record<string, number>) =>
      (await provide()).provide(1100, (request) => {
        for (const [key, price] of Object.entries(prices)) request.respond({ price }, { key });
      });
    await serve({ ACME: 1, INIT: 2 });
    const page = await browser.open(`${origin}/0`);
    const shown = `[...document.querySelectorAll('ul, li')].map((each) => each.className || each.textContent).join()`;
    const shows = (text: string) => until(async () => (await page.run(shown)) === text, text);
    await shows('live,ACME: 1,INIT: 2');
    assert.equal(target.connections, 1);
    await local.daemon.stop();
    await shows('stale,ACME: 1,INIT: 2');
    await local.run();
    await serve({ INIT: 3 });
    await shows('live,INIT: 3');
  });
});
