import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, type Subscription } from '@trunkline/publisher';
import { TrunklineProvider, useCall } from '@trunkline/subscriber/react';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { Browser } from '../support/browser.js';
import { KeyServer, SigningKey } from '../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

/** A page whose `show(props, code, params, options)` renders the hook at once. `renders` lists all its results. */
const probe = `
import { Activity, StrictMode, useEffect } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { keepPreviousData, TrunklineProvider, useCall, useClient } from 'trunkline/react';

function Probe({ args }) {
  const result = useCall(...args);
  const { value, status, error, isPlaceholderData } = result;
  const state = [status, value, error?.code, isPlaceholderData && 'placeholder'].filter(Boolean).join(' ');
  if (state !== renders.at(-1)) renders.push(state);
  globalThis.client = useClient();
  useEffect(() => void Object.assign(globalThis, { state, refetch: result.refetch }));
}
delete Crypto.prototype.randomUUID;
const main = document.body.appendChild(document.createElement('main'));
let root = createRoot(main);
Object.assign(globalThis, {
  keepPreviousData,
  show: ({ mode, ...props }, ...args) => flushSync(() => root.render(
    <StrictMode><TrunklineProvider {...props}><Activity mode={mode}>{args.length > 0 && <Probe args={args} />}</Activity></TrunklineProvider></StrictMode>,
  )),
  reset() {
    root.unmount();
    root = createRoot(main);
    Object.assign(globalThis, { renders: [], state: '' });
  },
});`;

test('on the server, useCall is loading or shows its initial data, and nothing connects', (t) => {
  const dial = t.mock.fn(() => assert.fail('connected'));
  const transport = { dial, listen: dial, close: async () => {} };
  const Page = () =>
    [useCall(1), useCall(1, 0, { initialData: 7 })].map(({ status, value }) => `${status} ${value}`).join();
  const html = renderToString(createElement(TrunklineProvider, { transport }, createElement(Page)));
  assert.deepEqual([html, dial.mock.callCount()], ['loading undefined,stale 7', 0]);
});

test('useCall', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [probe])]);
  const key = new SigningKey('one');
  const jwt = { jwksUrl: `${(await KeyServer.start(t, key)).url}/keys`, audience: 'trunkline' };
  const roles = { viewer: { subscribe: [1, 2] }, guest: { subscribe: [2] }, owner: { provide: 'all' } };
  const local = await InProcessDaemon.start(t, [{ code: '1-2', serves: 'calls', deadline: '1m' }], {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
    access: { roles, jwt },
  });
  target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
  const provider = await connect(local.address, { ...quiet, token: key.sign({ sub: 'provider', role: 'owner' }) });
  t.after(() => provider.close());
  const runs: Subscription[] = [];
  provider.provide(1, (run) => {
    runs.push(run);
    run.respond('"progress"');
  });
  provider.provideCall(2, () => 0);

  const page = await browser.open(`${origin}/0`);
  const tokens = {
    ada: key.sign(),
    refreshed: key.sign({ jti: 'second' }),
    expired: key.sign({ exp: 1 }),
    guest: key.sign({ role: 'guest' }),
    bob: key.sign({ sub: 'bob' }),
  };
  await page.run(`Object.assign(globalThis, ${JSON.stringify(tokens)}).ada`);
  const shows = (state: string) => until(async () => (await page.run('state')) === state, state);
  /** Waits until the provider and the page have received what the other has sent so far. */
  const roundTrip = () =>
    until(async () => (await page.run('client?.request(2).then(() => true, () => false)')) === true, 'a round trip');
  /** Runs a script, and returns the run that it starts. */
  const start = async (script: string) => {
    const { length } = runs;
    await page.run(script);
    await until(() => runs.length > length, 'a run starts');
    return runs[length]!;
  };
  const answer = (run: Subscription, value: number) => {
    run.respond(value, { final: true });
    return shows(`ended ${value}`);
  };
  const expect = async (count: number, ...renders: string[]) => {
    await roundTrip();
    assert.deepEqual([runs.length, await page.run('renders')], [count, renders]);
  };
  t.beforeEach(async () => {
    await page.run('reset()');
    for (const run of runs.splice(0)) if (!run.signal.aborted) run.end();
    await until(() => target.open === 0, 'the previous page has left');
  });

  await t.test('a component that mounts after refetch() does not join the run from before it', async () => {
    const early = await start('show({ token: ada }, 1)');
    const fresh = await start('refetch()');
    await page.run('show({ token: ada }); show({ token: ada }, 1)');
    await roundTrip();
    early.respond(1, { final: true });
    await answer(fresh, 2);
  });

  await t.test('a fresh execution key gives a new component its own run, and a changed one calls nothing', async () => {
    await start('show({ token: ada }, 1)');
    await start(`show({ token: ada }); show({ token: ada }, 1, undefined, { execution: 'a' })`);
    const refetched = await start('refetch()');
    await page.run(`show({ token: ada }, 1, undefined, { execution: 'b' })`);
    await answer(refetched, 3);
    await expect(3, 'loading', 'ended 3');
  });

  await t.test('calls once while enabled, and shows no progress', async () => {
    await page.run('show({ token: ada }, 1, { id: 1 }, { enabled: false })');
    await expect(0, 'loading');
    await answer(await start('show({ token: ada }, 1, { id: 1 })'), 1);
    await page.run('show({ token: ada }, 1, { id: 1 }, { timeoutMs: 9000 })');
    await expect(1, 'loading', 'ended 1');
  });

  await t.test('each refetch starts a run, and superseded answers are ignored', async () => {
    const older = [await start('show({ token: ada }, 1)'), await start('refetch()')];
    const newest = await start('refetch()');
    for (const run of older) run.respond(9, { final: true });
    await roundTrip();
    await answer(newest, 1);
    await answer(await start('refetch()'), 2);
    await expect(4, 'loading', 'ended 1', 'stale 1', 'ended 2');
  });

  await t.test('returning to earlier params does not join a run from before the refetch', async () => {
    await start('show({ token: ada }, 1, 1)');
    await answer(await start('refetch()'), 1);
    await answer(await start('show({ token: ada }, 1, 2)'), 2);
    await answer(await start('show({ token: ada }, 1, 1, { placeholderData: keepPreviousData })'), 3);
    await expect(4, 'loading', 'ended 1', 'loading', 'ended 2', 'stale 2 placeholder', 'ended 3');
  });

  await t.test('a timeout is not retried, even with a new token or after the component was hidden', async () => {
    await page.run('show({ token: ada }, 1, 0, { enabled: false })');
    await roundTrip();
    const run = await start('show({ token: ada }, 1, 0, { timeoutMs: 200 })');
    await shows('ended TIMEOUT');
    run.end();
    for (const mode of ['visible', 'hidden', 'visible'])
      await page.run(`show({ token: refreshed, mode: '${mode}' }, 1, 0)`);
    await expect(1, 'loading', 'ended TIMEOUT');
    await answer(await start('refetch()'), 1);
  });

  await t.test('a new token of the same user joins the run of a refetch', async () => {
    await answer(await start('show({ token: ada }, 1)'), 1);
    const run = await start('refetch()');
    await page.run('show({ token: refreshed }, 1)');
    await roundTrip();
    await answer(run, 2);
    await expect(2, 'loading', 'ended 1', 'stale 1', 'ended 2');
  });

  await t.test('another user never sees the earlier value', async () => {
    const show = (token: string) =>
      `show({ token: ${token} }, 1, 0, { initialData: 7, placeholderData: keepPreviousData })`;
    await answer(await start(show('ada')), 1);
    await answer(await start(`renders = []; ${show('bob')}`), 2);
    await expect(2, 'loading', 'ended 2');
  });

  for (const [token, code] of [
    ['guest', 'FORBIDDEN'],
    ['expired', 'UNAUTHENTICATED'],
  ]) {
    await t.test(`a refetch after ${code} uses the newest token`, async () => {
      await page.run(`globalThis.token = ${token}; show({ token: async () => token }, 1)`);
      await shows(`ended ${code}`);
      await answer(await start('token = ada; refetch()'), 1);
      await expect(1, 'loading', `ended ${code}`, 'loading', 'ended 1');
    });
  }

  await t.test('invalid params, options and answers are errors', async () => {
    await page.run('show({ token: ada }, 1, () => {})');
    await shows('ended PARAMS_INVALID');
    await page.run('show({ token: ada }, 1, 1, { timeoutMs: 0 })');
    await shows('ended OPTION_INVALID');
    (await start('show({ token: ada }, 1, 2)')).respond('{', { final: true });
    await shows('ended BODY_INVALID');
  });
});
