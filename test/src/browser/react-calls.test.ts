import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, type Subscription } from '@trunkline/publisher';
import { connect as connectClient } from '@trunkline/subscriber';
import { TrunklineProvider, useCall } from '@trunkline/subscriber/react';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { Browser } from '../support/browser.js';
import { KeyServer, SigningKey } from '../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

/** A page whose `show(props, code, params, options)` renders `hook` at once. `renders` lists all its results. */
const probe = `
import { Activity, StrictMode, useEffect } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { keepPreviousData, TrunklineProvider, useCall, useClient, useValue } from 'trunkline/react';

function Probe({ args }) {
  const result = { useCall, useValue }[hook](...args);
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
    Object.assign(globalThis, { renders: [], state: '', hook: 'useCall' });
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
  const jwt = (await KeyServer.start(t, key)).settings;
  const roles = { viewer: { subscribe: [1, 2, 3, 4] }, guest: { subscribe: [2] }, owner: { provide: 'all' } };
  const services = [
    { code: '1-3', serves: 'calls', deadline: '1m' },
    { code: 4, serves: 'calls', deadline: '100ms' },
  ];
  const local = await InProcessDaemon.start(t, services, {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
    access: { roles, jwt: { ...jwt, roles: Object.keys(roles) } },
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
  provider.provide({ from: 3, to: 4 }, (run) => void runs.push(run));
  const other = await connectClient(local.address, { ...quiet, token: key.sign({ sub: 'other' }) });
  t.after(() => other.close());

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

  const showKeyed = `show({ token: ada }, 3, undefined, { execution: 'fixed' })`;
  const showValue = (mode = 'visible') => `hook = 'useValue'; show({ token: ada, mode: '${mode}' }, 3)`;
  for (const [how, before, ...reads] of [
    ['a useCall that mounts', 'show({ token: ada })', 'show({ token: ada }, 3)'],
    ['refetch() of useCall', 'show({ token: ada }, 3)', 'refetch()'],
    ['refetch() of useCall with a fixed key', showKeyed, 'refetch()'],
    ['refetch() of useValue', showValue(), 'refetch()'],
    ['a useValue that is shown again after refetch()', showValue(), 'refetch()', showValue('hidden'), showValue()],
  ] as const) {
    await t.test(`after a write, ${how} never shows the answer of an older run`, async () => {
      const reading = other.subscribe(3, {}, () => {});
      await until(() => runs.length === 1, 'another client has started a run');
      await page.run(before);
      if (before === showKeyed) await until(() => runs.length === 2, 'the key has its run');
      if (before !== 'show({ token: ada })') await roundTrip();
      // The write is confirmed here, so these runs have read the old row.
      const older = [...runs];
      for (const read of reads) await page.run(read);
      await roundTrip();
      for (const run of older) run.respond(1, { final: true });
      await until(async () => {
        for (const run of runs.slice(older.length)) if (!run.over) run.respond(2, { final: true });
        return String(await page.run('state')).startsWith('ended');
      }, 'the page has an answer');
      assert.equal(await page.run('state'), 'ended 2');
      assert.doesNotMatch(String(await page.run('renders')), /1/);
      await reading.close();
    });
  }

  await t.test('a fixed key rejoins its run in a new component, and a changed one calls nothing', async () => {
    const run = await start(showKeyed);
    await page.run(`show({ token: ada }); ${showKeyed}`);
    await page.run(`show({ token: ada }, 3, undefined, { execution: 'b' })`);
    await roundTrip();
    await answer(run, 3);
    await expect(1, 'loading', 'ended 3');
  });

  await t.test('a missed deadline is the error of useValue, until refetch() repeats the call', async () => {
    await start(`hook = 'useValue'; show({ token: ada }, 4)`);
    await shows('ended TIMEOUT');
    await expect(1, 'loading', 'ended TIMEOUT');
    await start('refetch()');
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

  await t.test('a new token of the same user repeats an unanswered refetch, and keeps the value', async () => {
    await answer(await start('show({ token: ada }, 1)'), 1);
    await start('refetch()');
    await answer(await start('show({ token: refreshed }, 1)'), 2);
    await expect(3, 'loading', 'ended 1', 'stale 1', 'ended 2');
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
