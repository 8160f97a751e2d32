import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, type ProvidedCall, TrunklineError } from '@trunkline/publisher';
import { TrunklineProvider, useCommand } from '@trunkline/subscriber/react';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { Browser } from '../support/browser.js';
import { KeyServer, SigningKey } from '../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

/** A page whose `show(props, service, options)` renders the hook as `hook`. `start(params)` adds a run to `results`. */
const probe = `
import { StrictMode, useEffect } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { command, defineContract } from 'trunkline/contract';
import * as typed from 'trunkline/contract/react';
import { TrunklineProvider, useCommand } from 'trunkline/react';
import { z } from 'zod';

const contract = defineContract({
  place: command(1, { params: z.object({ item: z.string().min(2, 'too short').optional() }), body: z.number() }),
  broken: command(2, { params: z.object({}).refine(() => { throw new Error('no network'); }) }),
});
const text = ({ status, value, error, issues }) =>
  [status, value, error?.code, ...issues.map(({ path, message }) => path.join('.') + ':' + message)].filter(Boolean).join(' ');
function Probe({ service, options, onMount }) {
  const result = typeof service === 'number' ? useCommand(service, options) : typed.useCommand(contract[service], options);
  useEffect(() => void Object.assign(globalThis, { hook: result, state: text(result) }));
  useEffect(() => void (onMount && start(onMount)), []);
}
delete Crypto.prototype.randomUUID;
const main = document.body.appendChild(document.createElement('main'));
let root = createRoot(main);
Object.assign(globalThis, {
  show: ({ onMount, ...props }, service, options) => flushSync(() => root.render(
    <StrictMode><TrunklineProvider {...props}>{service && <Probe {...{ service, options, onMount }} />}</TrunklineProvider></StrictMode>,
  )),
  start(params, run = hook.run) {
    const own = results;
    const index = own.push('pending') - 1;
    run(params).then((result) => (own[index] = text(result)));
  },
  reset() {
    root.unmount();
    root = createRoot(main);
    Object.assign(globalThis, { results: [], state: '' });
  },
});`;

const UNKNOWN = 'unknown OUTCOME_UNKNOWN';

test('on the server, useCommand is idle, and nothing connects', (t) => {
  const dial = t.mock.fn(() => assert.fail('connected'));
  const transport = { dial, listen: dial, close: async () => {} };
  const html = renderToString(
    createElement(
      TrunklineProvider,
      { transport },
      createElement(() => useCommand(1).status),
    ),
  );
  assert.deepEqual([html, dial.mock.callCount()], ['idle', 0]);
});

test('useCommand', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [probe])]);
  const key = new SigningKey('one');
  const jwt = (await KeyServer.start(t, key)).settings;
  const roles = { viewer: { subscribe: [1, 2, 3] }, owner: { provide: 'all' } };
  const commands = { serves: 'commands', deadline: '1m' };
  const services = [
    { code: 1, ...commands },
    { code: 2, ...commands, idempotent: true },
    { code: 3, ...commands, params: { type: 'object', properties: { item: { type: 'string' } } } },
  ];
  const local = await InProcessDaemon.start(t, services, {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
    access: { roles, jwt: { ...jwt, roles: Object.keys(roles) } },
  });
  target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
  const provider = await connect(local.address, { ...quiet, token: key.sign({ sub: 'provider', role: 'owner' }) });
  t.after(() => provider.close());
  provider.on('error', () => {});
  const runs: (PromiseWithResolvers<unknown> & { call: ProvidedCall })[] = [];
  provider.provideCall(
    { from: 1, to: 3 },
    (call) => runs[runs.push({ call, ...Promise.withResolvers() }) - 1]!.promise,
  );

  const page = await browser.open(`${origin}/0`);
  await until(async () => (await page.run('typeof show')) === 'function', 'the page has loaded');
  const tokens = { ada: key.sign(), refreshed: key.sign({ jti: 'second' }), bob: key.sign({ sub: 'bob' }) };
  await page.run(`Object.assign(globalThis, ${JSON.stringify(tokens)}).ada`);
  /** Waits for the hook's state, and the results of all runs. */
  const shows = async (...wanted: string[]) => {
    let seen: unknown;
    const matches = async () => {
      seen = await page.run('[state, ...results].join()');
      return seen === wanted.join();
    };
    await until(matches, wanted.join()).catch(() => assert.equal(seen, wanted.join()));
  };
  /** Runs a script, and returns the run that it starts. */
  const start = async (script: string) => {
    const { length } = runs;
    await page.run(script);
    await until(() => runs.length > length, 'a run starts');
    return runs[length]!;
  };
  const lose = (run: (typeof runs)[number]) => run.reject(new TrunklineError('OUTCOME_UNKNOWN'));
  t.beforeEach(async () => {
    await page.run('reset()');
    for (const run of runs.splice(0)) run.resolve(0);
    await until(() => target.open === 0, 'the previous page has left');
  });

  await t.test('joins a pending attempt with equal params, and sends them anew once it is done', async () => {
    const first = await start('show({ token: ada }, 1); start({ a: 1, b: 2 }); start({ b: 2, a: 1 })');
    await shows('pending', 'pending', 'pending');
    first.resolve(7);
    await shows('done 7', 'done 7', 'done 7');
    const second = await start('start({ a: 1, b: 2 })');
    assert.notEqual(second.call.execution, first.call.execution);
    second.resolve(undefined);
    await shows('done', 'done 7', 'done 7', 'done');
    await page.run('hook.reset()');
    await shows('idle', 'done 7', 'done 7', 'done');
    assert.equal(runs.length, 2);
  });

  await t.test('sends equal params again after other ones, although the first attempt is pending', async () => {
    await start('show({ token: ada }, 1); start(true); start(false); start(true)');
    await until(() => runs.length === 3, 'each toggle has started');
    for (const run of runs) run.resolve(7);
    await shows('done 7', 'done 7', 'done 7', 'done 7');
  });

  await t.test('runs once from an effect at mounting, and outlasts a new token and its component', async () => {
    const run = await start('show({ token: ada, onMount: 5 }, 1)');
    await page.run('show({ token: refreshed })');
    run.resolve(7);
    await until(async () => (await page.run('results.join()')) === 'done 7,done 7', 'both effects have the answer');
    assert.equal(runs.length, 1);
  });

  await t.test('shows a failure although an overlapping attempt succeeds later', async () => {
    const [one, other] = [await start('show({ token: ada }, 1); start(1)'), await start('start(2)')];
    one.reject(new TrunklineError('REFUSED'));
    await shows('pending', 'failed REFUSED', 'pending');
    other.resolve(7);
    await shows('failed REFUSED', 'failed REFUSED', 'done 7');
  });

  await t.test('repeats an unknown attempt for its outcome, also with a new token', async () => {
    (await start('show({ token: ada }, 1); start(0)')).resolve(6);
    await shows('done 6', 'done 6');
    const run = await start('results = []; show({ token: ada }, 1, { timeoutMs: 20 }); start(1)');
    await shows(UNKNOWN, UNKNOWN);
    await page.run('show({ token: refreshed }, 1); start(1)');
    run.resolve(7);
    await shows('done 7', UNKNOWN, 'done 7');
    assert.equal(runs.length, 2);
  });

  await t.test('starts no run for a repeat whose outcome is evicted, until reset()', async () => {
    lose(await start('show({ token: ada }, 1); start(1)'));
    await shows(UNKNOWN, UNKNOWN);
    local.dispatcher.core.memory.cache.evict(Infinity);
    await page.run('start(1)');
    await shows(UNKNOWN, UNKNOWN, UNKNOWN);
    assert.equal(runs.length, 1);
    assert.notEqual((await start('hook.reset(); start(1)')).call.execution, runs[0]!.call.execution);
  });

  await t.test('runs an idempotent command again with the same key', async () => {
    lose(await start('show({ token: ada }, 2); start(1)'));
    await shows(UNKNOWN, UNKNOWN);
    (await start('start(1)')).resolve(7);
    await shows('done 7', UNKNOWN, 'done 7');
    assert.equal(runs[1]!.call.execution, runs[0]!.call.execution);
  });

  await t.test('keeps no state, key, answer or function of the previous user', async () => {
    lose(await start('show({ token: ada }, 2); start(1)'));
    await shows(UNKNOWN, UNKNOWN);
    const pending = await start('start(2)');
    await page.run('{ const { run } = hook; show({ token: bob }, 2); start(3, run) }');
    pending.resolve(7);
    await shows('idle', UNKNOWN, UNKNOWN, 'failed CLOSED');
    const { call } = await start('start(1)');
    assert.deepEqual([call.params, call.execution === runs[0]!.call.execution, runs.length], [1, false, 3]);
  });

  await t.test('drops an unsent command with its provider component', async () => {
    await page.run('show({ token: () => new Promise(() => {}) }, 1); start(1)');
    await page.run('{ const own = results; reset(); globalThis.results = own }');
    await shows('', 'failed CLOSED');
  });

  await t.test('shows the issues of the dispatcher and the provider, and never rejects', async () => {
    await page.run('show({ token: ada }, 3); start({ item: 1 })');
    const refused = 'failed PARAMS_INVALID item:must be of type string';
    await shows(refused, refused);
    const issues = [{ path: ['item', 0], message: 'is taken' }];
    (await start('results = []; start({})')).reject(new TrunklineError('PARAMS_INVALID', 'no', { issues }));
    await shows(...Array(2).fill('failed PARAMS_INVALID item.0:is taken'));
    (await start('results = []; start({})')).reject(new TrunklineError('PARAMS_INVALID', 'no'));
    await shows(...Array(2).fill('failed PARAMS_INVALID :no'));
    (await start('results = []; start({})')).resolve('no JSON');
    await shows(UNKNOWN, UNKNOWN);
    assert.equal(await page.run('hook.run(() => {}).then(({ error }) => error.code)'), 'PARAMS_INVALID');
  });

  await t.test("checks a contract's params before it sends, and takes omitted params as {}", async () => {
    await page.run(`show({ token: ada }, 'place'); start({ item: 'x' })`);
    await shows(...Array(2).fill('failed PARAMS_INVALID item:too short'));
    (await start('results = []; start(); start({})')).resolve(7);
    await shows('done 7', 'done 7', 'done 7');
    await page.run(`results = []; show({ token: ada }, 'broken'); start({})`);
    await shows(...Array(2).fill('failed PARAMS_INVALID :the params cannot be checked: no network'));
    assert.equal(runs.length, 1);
  });
});
