import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, type Subscription } from '@trunkline/publisher';
import { Browser } from '../support/browser.js';
import { KeyServer, SigningKey } from '../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

/**
 * A page whose `show(props, code, params, options)` renders a table hook at once. `renders` lists the results of all
 * renders, including those that React discards, and `errors` the codes that `onError` has received.
 */
const probe = `
import { Activity, StrictMode, useEffect } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { keepPreviousData, TrunklineProvider, useClient, useTable } from 'trunkline/react';
import { connect } from 'trunkline/subscriber';

function Probe({ args }) {
  const result = useTable(...args);
  const { rows, status, error, isPlaceholderData } = result;
  const state = [status, [...rows.values()].join(), error?.code, isPlaceholderData && 'placeholder'].filter(Boolean).join(' ');
  if (state !== renders.at(-1)) renders.push(state);
  globalThis.client = useClient();
  useEffect(() => void Object.assign(globalThis, { state, refetch: result.refetch }));
}
const main = document.body.appendChild(document.createElement('main'));
let root = createRoot(main);
console.error = console.warn = (...args) => logged.push(JSON.stringify(args));
const onError = ({ code }) => errors.push(code);
Object.assign(globalThis, {
  connect,
  keepPreviousData,
  show: ({ mode, ...props }, ...args) => flushSync(() => root.render(
    <StrictMode><TrunklineProvider {...{ onError, ...props }}><Activity mode={mode}>{args.length > 0 && <Probe args={args} />}</Activity></TrunklineProvider></StrictMode>,
  )),
  reset() {
    root.unmount();
    root = createRoot(main);
    Object.assign(globalThis, { renders: [], errors: [], logged: [], state: '', calls: 0 });
  },
});`;

test('React hooks', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [probe])]);
  const key = new SigningKey('one');
  const jwt = (await KeyServer.start(t, key)).settings;
  const roles = {
    viewer: { subscribe: [1, 2], filter: "key == claims.sub || key == 'a'" },
    guest: { subscribe: [2] },
    owner: { provide: 'all' },
  };
  const local = await InProcessDaemon.start(t, [{ code: '1-2', keep: 'lastPerKey', linger: '0s' }], {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
    access: { roles, jwt: { ...jwt, roles: Object.keys(roles) } },
  });
  target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
  const provider = await connect(local.address, { ...quiet, token: key.sign({ sub: 'provider', role: 'owner' }) });
  t.after(() => provider.close());
  const provideUsers = (request: Subscription) => {
    for (const user of ['ada', 'bob']) request.respond(JSON.stringify(user), { key: user });
    request.loaded();
  };
  provider.provide(1, provideUsers);
  const requests: Subscription[] = [];
  provider.provide(2, (request) => void requests.push(request));
  const nextRequest = async () => {
    await until(() => requests.length > 0, 'the request has arrived');
    return requests.shift()!;
  };
  const load = async (value: number) => {
    const request = await nextRequest();
    request.respond(value, { key: 'a' });
    request.loaded();
    await shows(`live ${value}`);
    return request;
  };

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
  /** Runs a script and returns the distinct results that the hook renders until it reaches a state. */
  const rendersOf = async (script: string, state: string) => {
    await page.run(`renders = []; ${script}`);
    await shows(state);
    return (await page.run('renders')) as string[];
  };
  t.beforeEach(async () => {
    await page.run('reset()');
    await until(() => target.open === 0 && provider.subscriptions === 0, 'the previous page has left');
    requests.length = 0;
    target.connections = 0;
  });

  await t.test('a refreshed string token keeps the rows, and is used at once', async () => {
    await rendersOf('show({ token: ada }, 1)', 'live ada');
    assert.deepEqual(await rendersOf('show({ token: refreshed }, 1)', 'live ada'), ['stale ada', 'live ada']);
    assert.ok([...local.dispatcher.peers.values()].some(({ principal }) => principal.proof === tokens.refreshed));
  });

  const early = `{ initialData: [['ada', 'ada']], placeholderData: keepPreviousData }`;
  for (const [kind, prefix] of [
    ['string', ''],
    ['token function', '() => '],
  ]) {
    await t.test(`no render shows the previous user's rows after a ${kind} has changed`, async () => {
      await rendersOf(`show({ token: ${prefix}ada }, 1, {}, ${early})`, 'live ada');
      const renders = await rendersOf(`show({ token: ${prefix}bob }, 1, {}, ${early})`, 'live bob');
      assert.doesNotMatch(renders.join(), /ada/);
    });
  }

  await t.test(
    'an asynchronous token function keeps the connection for one user, and starts over for another',
    async () => {
      await rendersOf('show({ token: async () => ada }, 1)', 'live ada');
      const renders = await rendersOf('show({ token: async () => refreshed }, 1)', 'live ada');
      assert.deepEqual([renders, target.connections], [['live ada'], 1]);
      const switched = await rendersOf('show({ token: async () => bob }, 1)', 'live bob');
      assert.deepEqual(switched.slice(0, 2), ['live ada', 'loading']);
    },
  );

  for (const prefix of ['', 'async ']) {
    await t.test(`a logout by \`${prefix}() => null\` ends the session until there is a token again`, async () => {
      const show = `show({ token: ${prefix}() => current }, 1)`;
      await rendersOf(`globalThis.current = ada; ${show}`, 'live ada');
      await rendersOf(`current = null; ${show}`, 'loading');
      await until(() => provider.subscriptions === 0, 'the subscription has ended');
      await until(async () => (await page.run('errors.join()')) === 'UNAUTHENTICATED', 'onError is called');
      await rendersOf(`current = bob; ${show}`, 'live bob');
    });

    await t.test(`hooks recover without a render after \`${prefix}() => ''\``, async () => {
      const show = `show({ token: ${prefix}() => (calls++, current) }, 1)`;
      await rendersOf(`globalThis.current = ada; ${show}`, 'live ada');
      await rendersOf(`current = ''; ${show}`, 'ended UNAUTHENTICATED');
      await page.run(`current = '<h1>Bad Gateway</h1>'; calls = 0`);
      await until(async () => (await page.run('calls')) !== 0, 'the function is called again');
      await rendersOf('current = ada', 'live ada');
    });

    await t.test(`a failing \`${prefix}() => token\` is reported once, and keeps the session`, async () => {
      await rendersOf(`show({ token: ${prefix}() => ada }, 1)`, 'live ada');
      const fail = `show({ token: ${prefix}() => { calls++; throw new Error('offline'); } }, 1)`;
      await until(async () => ((await page.run(`${fail}; calls`)) as number) > 1, 'the function has failed twice');
      assert.deepEqual(await page.run('[state, errors]'), ['live ada', ['UNAUTHENTICATED']]);
    });

    await t.test(`an error page from \`${prefix}() => token\` does not end the login`, async () => {
      const show = `show({ token: ${prefix}() => (calls++, current) }, 1)`;
      await rendersOf(`globalThis.current = ada; ${show}`, 'live ada');
      await page.run(`renders = []; calls = 0; current = '<html>Bad Gateway</html>'`);
      await until(async () => ((await page.run(`${show}; calls`)) as number) > 1, 'the function has failed twice');
      assert.deepEqual([await page.run('renders'), target.connections], [['live ada'], 1]);
      const { session } = [...local.dispatcher.peers.values()].find(({ principal }) => principal.name === 'ada')!;
      session.close('UNAUTHENTICATED', 'the token has expired', true);
      await until(() => target.connections > 2, 'the error page has been rejected');
      await shows('stale ada');
      assert.doesNotMatch((await rendersOf('current = refreshed', 'live ada')).join(), /loading|ended/);
    });

    await t.test(`a fresh token from \`${prefix}() => token\` is used after a rejection`, async () => {
      await rendersOf(`show({ token: ${prefix}() => expired }, 1)`, 'ended UNAUTHENTICATED');
      await rendersOf(`show({ token: ${prefix}() => ada }, 1)`, 'live ada');
    });

    await t.test(`refetch after FORBIDDEN uses the new role from \`${prefix}() => token\``, async () => {
      await rendersOf(`globalThis.current = guest; show({ token: ${prefix}() => current }, 1)`, 'ended FORBIDDEN');
      await rendersOf('current = ada; refetch()', 'live ada');
    });
  }

  await t.test('FORBIDDEN drops the rows, the initial data and the placeholder, until a refetch succeeds', async () => {
    await page.run(`show({ token: ada }, 2, {}, ${early})`);
    (await load(1)).end({ code: 'FORBIDDEN', message: 'no longer a member' });
    await shows('ended FORBIDDEN');
    assert.deepEqual(await rendersOf('refetch()', 'loading'), ['loading']);
    await load(2);
  });

  await t.test("a hook that mounts after a change of user ignores the first user's initial data", async () => {
    await page.run('show({ token: ada })');
    assert.doesNotMatch((await rendersOf(`show({ token: bob }, 1, {}, ${early})`, 'live bob')).join(), /ada/);
  });

  await t.test('an error that a hook returns is not logged, but an undecodable value is', async () => {
    await rendersOf('show({ token: ada }, 3)', 'ended FORBIDDEN');
    assert.deepEqual(await page.run('logged'), []);
    await page.run('show({ token: ada }, 2)');
    (await nextRequest()).respond('not JSON', { key: 'a' });
    await until(async () => /BODY_INVALID/.test((await page.run('logged.join()')) as string), 'the value is logged');
  });

  await t.test('refetch replaces a call that has not been answered', async () => {
    await page.run('show({ token: ada }, 2)');
    const first = await nextRequest();
    await page.run('refetch()');
    await load(1);
    assert.ok(first.signal.aborted);
  });

  await t.test('a token function that causes renders is not called in a loop', async () => {
    const again = `globalThis.again = () => show({ token: async () => (calls++, await 0, again(), ada) }, 1); again()`;
    await rendersOf(again, 'live ada');
    assert.ok(((await page.run('calls')) as number) < 10);
  });

  await t.test('a synchronous token function that causes renders stops being called by them', async () => {
    const token = '() => (++calls < 5000 && queueMicrotask(again), ada)';
    await rendersOf(`globalThis.again = () => show({ token: ${token} }, 1); again()`, 'live ada');
    assert.ok(((await page.run('calls')) as number) < 5000);
  });

  await t.test("a reconnect with another user's token starts over", async () => {
    await rendersOf('globalThis.current = ada; show({ token: () => current }, 1)', 'live ada');
    await page.run('current = bob');
    const { session } = [...local.dispatcher.peers.values()].find(({ principal }) => principal.name === 'ada')!;
    session.close('UNAUTHENTICATED', 'the token has expired', true);
    await shows('live bob');
    const renders = (await page.run('renders')) as string[];
    assert.match(renders.join(), /ada,loading,(loading bob,)?live bob$/);
  });

  const cut = (user: string) => {
    for (const { principal, session } of local.dispatcher.peers.values())
      if (principal.name === user) session.close('SESSION_LOST', 'the test has closed the session', true);
  };

  for (const [kind, prefix, kept] of [
    ['string', '', 'stale ada,live ada'],
    ['token function', '() => ', 'live ada'],
    ['promise', 'async () => ', 'live ada'],
  ]) {
    await t.test(`a ${kind} starts over if a claim changes in which only the dispatcher finds the user`, async (t) => {
      const roles = { viewer: { subscribe: [1], filter: 'key == claims.row' }, owner: { provide: 'all' } };
      const other = await InProcessDaemon.start(t, [{ code: 1, keep: 'lastPerKey' }], {
        listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
        access: { roles, jwt: { ...jwt, roles: Object.keys(roles), user: 'account.id' } },
      });
      const backend = await connect(other.address, { ...quiet, token: key.sign({ role: 'owner' }) });
      t.after(() => backend.close());
      backend.provide(1, provideUsers);
      const address = other.dispatcher.addresses[1];
      const show = (id: unknown, row: string, csrf: string) =>
        `show({ address: '${address}', token: ${prefix}'${key.sign({ account: { id }, row, csrf })}' }, 1)`;
      await rendersOf(show(7, 'ada', 'a'), 'live ada');
      const refreshed = await rendersOf(show(7, 'ada', 'b'), 'live ada');
      assert.equal(refreshed.join(), kept);
      const switched = await rendersOf(show('Zoë', 'bob', 'c'), 'live bob');
      assert.doesNotMatch(switched.slice(prefix!.startsWith('async') ? 1 : 0).join(), /ada/);
      await rendersOf(show(7, 'ada', 'd'), 'live ada');
      await page.run('reset()');
    });
  }

  // With this `userClaim`, only the dispatcher can distinguish the two users.
  const alike = `userClaim: 'aud'`;
  await t.test('a reconnect starts over if the dispatcher reports another user', async () => {
    await rendersOf(`globalThis.current = ada; show({ token: () => current, ${alike} }, 1, {}, ${early})`, 'live ada');
    await page.run('renders = []; current = bob');
    cut('ada');
    await shows('live bob');
    assert.match(((await page.run('renders')) as string[]).join(), /^(stale ada,)?loading,(loading bob,)?live bob$/);
    assert.deepEqual(await page.run('errors'), []);
    assert.match((await page.run('logged.join()')) as string, /changed to jwt:bob/);
  });

  await t.test('a new string token starts over if the dispatcher reports another user', async () => {
    await rendersOf(`show({ token: ada, ${alike} }, 1, {}, ${early})`, 'live ada');
    const renders = await rendersOf(`show({ token: bob, ${alike} }, 1, {}, ${early})`, 'live bob');
    assert.match(renders.join(), /^stale ada,loading,(loading bob,)?live bob$/);
  });

  await t.test("the hooks of an application's own client are emptied when its user changes", async () => {
    await page.run(
      `globalThis.current = ada; connect('/trunkline', { token: () => current }).then((own) => void (globalThis.own = own))`,
    );
    await rendersOf(`show({ client: own }, 1, {}, ${early})`, 'live ada');
    await page.run('current = bob');
    cut('ada');
    await shows('ended UNAUTHENTICATED');
    assert.deepEqual(await page.run('errors'), ['UNAUTHENTICATED']);
  });

  await t.test('a null token connects without a token', async () => {
    await rendersOf('show({ token: null }, 1)', 'ended UNAUTHENTICATED');
  });

  await t.test('an expired first token is fetched again', async () => {
    await rendersOf('show({ token: async () => (calls++ === 0 ? expired : ada) }, 1)', 'live ada');
    assert.deepEqual(await page.run('errors'), []);
  });

  await t.test('onError reports a failed connection once, and refetch connects again', async () => {
    await rendersOf('globalThis.current = expired; show({ token: () => current }, 1)', 'ended UNAUTHENTICATED');
    assert.equal((await rendersOf('current = ada; refetch()', 'live ada'))[0], 'loading');
    await rendersOf(`show({ address: 'nowhere' }, 1)`, 'ended ADDRESS_INVALID');
    assert.deepEqual(await page.run('errors'), ['UNAUTHENTICATED', 'ADDRESS_INVALID']);
  });

  await t.test('refetch repeats a failed or completed subscription on the same connection', async () => {
    await page.run('show({ token: ada }, 2, {}, { placeholderData: [["a", 0]] })');
    await shows('stale 0 placeholder');
    (await nextRequest()).end({ exit: 1 });
    await shows('ended EXITED');
    await page.run('refetch()');
    (await load(1)).end();
    await shows('ended 1');
    await rendersOf('refetch()', 'stale 1');
    await load(2);
    assert.equal(target.connections, 1);
  });

  await t.test('initial data is stale until the whole state has loaded, and belongs to its params', async () => {
    const show = (params: number, value: number) =>
      `show({ token: ada }, 2, ${params}, { initialData: new Map([['old', ${value}]]) })`;
    await page.run(show(1, 7));
    await load(1);
    assert.deepEqual(await page.run('renders'), ['stale 7', 'live 1']);
    assert.deepEqual(await rendersOf(show(2, 7), 'loading'), ['loading']);
    assert.deepEqual(await rendersOf(show(3, 8), 'stale 8'), ['stale 8']);
  });

  await t.test('keepPreviousData shows the last loaded rows while the params change', async () => {
    const show = (params: number) => `show({ token: ada }, 2, ${params}, { placeholderData: keepPreviousData })`;
    await rendersOf(show(1), 'loading');
    await load(1);
    await page.run(`renders = []; ${show(2)}`);
    await nextRequest();
    await page.run(show(3));
    await load(3);
    assert.deepEqual(await page.run('renders'), ['stale 1 placeholder', 'live 3']);
  });

  /** Sends values one at a time, each after the page's client has received the one before. */
  const sendSingly = async (request: Subscription, values: number[]) => {
    await page.run('globalThis.table = client.table(2); table.ready()');
    for (const value of values) {
      request.respond(value, { key: 'a' });
      await until(async () => (await page.run(`table.get('a')`)) === value, `${value} has arrived`);
    }
  };

  for (const [environment, setUp, tearDown] of [
    ['without animation frames', 'globalThis.real = requestAnimationFrame; requestAnimationFrame = undefined', ''],
    [
      "in React's test environment",
      'globalThis.real = requestAnimationFrame; requestAnimationFrame = () => {}; globalThis.IS_REACT_ACT_ENVIRONMENT = false',
      'delete globalThis.IS_REACT_ACT_ENVIRONMENT',
    ],
  ]) {
    await t.test(`every update renders ${environment}`, async (t) => {
      t.after(() => page.run(`requestAnimationFrame = real; ${tearDown}`));
      await page.run(`${setUp}; show({ token: ada }, 2)`);
      await sendSingly(await load(1), [2, 3]);
      assert.deepEqual(((await page.run('renders')) as string[]).slice(-3), ['live 1', 'live 2', 'live 3']);
    });
  }

  await t.test('a revealed Activity shows its last rows instead of its initial data', async () => {
    const show = (mode: string) => `show({ token: ada, mode: '${mode}' }, 2, undefined, { initialData: [['a', 0]] })`;
    await page.run(show('visible'));
    await load(1);
    await page.run(show('hidden'));
    await until(() => provider.subscriptions === 0, 'the hidden hook has left');
    assert.deepEqual(await rendersOf(show('visible'), 'stale 1'), ['stale 1']);
    await load(2);
  });

  await t.test('a hidden page renders, and is current when it is shown', async () => {
    await page.run('show({ token: ada }, 2)');
    const request = await load(1);
    await browser.open(`${origin}/0`);
    await until(async () => (await page.run('document.hidden')) === true, 'the page is hidden');
    await sendSingly(request, [2, 3]);
    await shows('live 3');
    await sendSingly(request, [4]);
    await page.call('Page.bringToFront');
    await shows('live 4');
  });
});
