// `push` against a real dispatcher, compared with the HTTP post.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import type { TrunklineError } from '@trunkline/proto';
import { connect, type Provider, type PushOptions, push } from '@trunkline/publisher';
import * as subscriber from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { post } from '../support/posts.js';
import { pushed as pushedService } from '../support/pushed.js';
import { until } from '../support/wait.js';

const schema = { type: 'object', properties: { user: { type: 'string' } }, required: ['user'] };
const ada = { params: { user: 'ada' } };
const to = (token: string) => ({ params: { user: `token:${token}` } });
const tokenOf = (name: string) => `the-token-of-${name}`;
const entryOf = (name: string, role = name) => ({
  name,
  role,
  sha256: createHash('sha256').update(tokenOf(name)).digest('hex'),
});

async function start(t: TestContext, own: object = {}, more: object = {}) {
  const services = [
    { code: 1, name: 'inbox', ...pushedService, ...own },
    { code: 2 },
    { code: 3, kind: 'queue', storage: 'memory' },
  ];
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', ...more });
  const optionsOf = (name?: string) => ({ ...quiet, ...(name && { token: tokenOf(name) }) });
  return {
    local,
    async provider(name?: string) {
      const provider = await connect(local.address, optionsOf(name));
      t.after(() => provider.close());
      return provider;
    },
    async read(options: object, name?: string) {
      const client = await subscriber.connect(local.address, optionsOf(name));
      t.after(() => client.close());
      const messages: subscriber.Message[] = [];
      const subscription = client.subscribe(1, options, (message) => void messages.push(message));
      await until(() => subscription.state === 'live', 'the stream is live');
      return messages;
    },
    post: (code: number, params: unknown, body: string, name?: string) =>
      post(
        `${local.dispatcher.httpAddress}/services/${code}/publish?params=${encodeURIComponent(JSON.stringify(params))}`,
        body,
        name ? { authorization: `Bearer ${tokenOf(name)}` } : {},
      ),
  };
}

const failure = (promise: Promise<unknown>): Promise<TrunklineError> =>
  promise.then(
    () => assert.fail('the promise has resolved'),
    (error) => error,
  );

test('a push reaches the subscribers of its params with its metadata, and shares the numbering of posts', async (t) => {
  const system = await start(t, { params: schema });
  const provider = await system.provider();
  const messages = await system.read(ada);
  const meta = { key: 'k', tag: 'alert', attrs: { level: 3 }, contentType: 'text/x-note' };
  assert.deepEqual(await push(provider, 1, { n: 1 }, { ...ada, ...meta }), { sequence: 1, subscribed: true });
  assert.deepEqual(await push(provider, 1, 1, { params: { user: 'bob' } }), { sequence: 1, subscribed: false });
  assert.equal((await system.post(1, ada.params, '2')).sequence, 2);
  const bytes = Uint8Array.of(65);
  const rest = [push(provider, 1, 'text', ada), push(provider, 1, bytes, ada), push(provider, 1, undefined, ada)];
  bytes[0] = 66;
  await Promise.all([...rest, push(provider, 1, '1.0', { ...ada, json: true })]);
  await until(() => messages.length === 6, 'the events arrive');
  assert.deepEqual(
    messages.map((message) => `${message.isJson} ${message.text()}`),
    ['true {"n":1}', 'true 2', 'false text', 'false A', 'false ', 'true 1.0'],
  );
  const { key, tag, attrs, contentType } = messages[0]!;
  assert.deepEqual({ key, tag, attrs: { ...attrs }, contentType }, meta);
});

test('a push is refused with the error code of the equal post, and delivers nothing', async (t) => {
  const roles = {
    backend: { provide: 'all', restrict: { 1: 'params.user != "eve"' } },
    page: { subscribe: [1] },
  };
  const access = { roles, tokens: [entryOf('backend'), entryOf('page')] };
  const own = { params: schema, limits: { maxParams: 100 } };
  const system = await start(t, own, { access, session: { maxMessage: '128KiB' } });
  const providers = { backend: await system.provider('backend'), page: await system.provider('page') };
  const cases = [
    ['page', 1, ada.params, '1', 'FORBIDDEN'],
    ['page', 9, ada.params, '1', 'FORBIDDEN'],
    ['backend', 1, { user: 'eve' }, '1', 'FORBIDDEN'],
    ['backend', 1, { user: 42 }, '1', 'PARAMS_INVALID'],
    ['backend', 1, { user: 'x'.repeat(200) }, '1', 'LIMIT_EXCEEDED'],
    ['backend', 1, ada.params, '{', 'BODY_INVALID'],
    ['backend', 1, ada.params, '', 'BODY_INVALID'],
    ['backend', 1, ada.params, `"${'x'.repeat(140_000)}"`, 'MESSAGE_TOO_LARGE'],
    ['backend', 1, ada.params, `"${'x'.repeat(131_072 - 80)}"`, 'MESSAGE_TOO_LARGE'],
    ['backend', 2, ada.params, '1', 'REQUEST_INVALID'],
    ['backend', 3, ada.params, '1', 'OPTION_INVALID'],
    ['backend', 9, ada.params, '1', 'UNKNOWN_SERVICE'],
  ] as const;
  for (const [name, code, params, body, expected] of cases) {
    const pushed = await failure(push(providers[name], code, body, { params, json: true }));
    const posted = (await system.post(code, params, body, name)).error;
    assert.deepEqual([pushed.code, posted?.code, pushed.retryable], [expected, expected, posted?.retryable]);
  }
  assert.equal(system.local.dispatcher.registry.streamCount, 0);
  const audited = system.local.dispatcher.core.audit.newest().filter(({ session }) => session !== 0);
  assert.deepEqual(audited.map(({ name, action, target, result }) => `${name} ${action} ${target} ${result}`).sort(), [
    'backend provide 1 FORBIDDEN',
    'page provide 1 FORBIDDEN',
    'page provide 9 FORBIDDEN',
  ]);
  assert.equal((await push(providers.backend, 1, 1, ada)).sequence, 1);
});

test('a body has at most 16 MiB', async (t) => {
  const provider = await (await start(t, { keep: 'none' }, { session: { maxMessage: '32MiB' } })).provider();
  assert.equal((await push(provider, 1, new Uint8Array(2 ** 24))).sequence, 1);
  await assert.rejects(push(provider, 1, new Uint8Array(2 ** 24 + 1)), { code: 'MESSAGE_TOO_LARGE' });
});

test('publish and push each name the other, but only to a role that may use the code', async (t) => {
  const roles = { both: { provide: 'all', publish: 'all' }, each: { provide: [1], publish: [3] }, none: {} };
  const system = await start(t, {}, { access: { roles, tokens: Object.keys(roles).map((name) => entryOf(name)) } });
  for (const name of Object.keys(roles)) {
    const provider = await system.provider(name);
    assert.equal(/use push\(\)/.test((await failure(provider.publish(1, 'x'))).message), name !== 'none');
    assert.equal(/use publish\(\)/.test((await failure(push(provider, 3, 'x'))).message), name !== 'none');
  }
});

test('invalid arguments reject the promise', async (t) => {
  const provider = await (await start(t)).provider();
  const cases: [Promise<unknown>, string][] = [
    [push({} as Provider, 1, 1), 'OPTION_INVALID'],
    [push(provider, 0, 1), 'OPTION_INVALID'],
    [push(provider, 1, 1, null as unknown as PushOptions), 'OPTION_INVALID'],
    [push(provider, 1, 1, { timeoutMs: 0 }), 'OPTION_INVALID'],
    [push(provider, 1, 1, { params: Number.NaN }), 'PARAMS_INVALID'],
    [push(provider, 1, 1, { key: 1 as never }), 'META_INVALID'],
    [push(provider, 1, () => {}), 'BODY_INVALID'],
    [push(provider, 1, 1, { signal: AbortSignal.abort() }), 'ABORTED'],
  ];
  assert.deepEqual(
    await Promise.all(cases.map(async ([promise]) => (await failure(promise)).code)),
    cases.map(([, code]) => code),
  );
  assert.equal((await push(provider, 1, 1)).sequence, 1);
});

test('a typed provider checks the code, params and body', async (t) => {
  const { local } = await start(t);
  await using provider = await connect<{ 1: { params: { user: string }; body: { n: number } } }>(local.address, quiet);
  await push(provider, 1, { n: 1 }, ada);
  assert.equal((await push(provider, 1, '{"n":2}', { ...ada, json: true })).sequence, 2);
  void (() => [
    // @ts-expect-error
    push(provider, 2, { n: 1 }, ada),
    // @ts-expect-error
    push(provider, 1, { n: '1' }, ada),
    // @ts-expect-error
    push(provider, 1, { n: 1 }),
    // @ts-expect-error
    push(provider, 1, { n: 1 }, { params: { user: 1 } }),
  ]);
});

test('a push is refused if it declares another kind of service', async (t) => {
  const { local, provider } = await start(t);
  const backend = await provider();
  const { code, message } = await failure(push(backend, 1, 1, { ...ada, declared: 'push per user' }));
  assert.match(`${code} ${message}`, /^REQUEST_INVALID .* inbox as "push per user", .* as "push": .*contract/);
  assert.equal(local.dispatcher.registry.streamCount, 0);
  assert.equal((await push(backend, 1, 1, { ...ada, declared: 'push' })).sequence, 1);
});

test('a relay refuses a push, as it does a post', async (t) => {
  const { local } = await start(t);
  const relay = await start(t, { push: undefined, providers: [{ address: local.address, kind: 'dispatcher' }] });
  const { code } = await failure(push(await relay.provider(), 1, 1, ada));
  assert.deepEqual([code, (await relay.post(1, ada.params, '1')).error?.code], ['REQUEST_INVALID', 'REQUEST_INVALID']);
});

test('each push counts toward requestsPerSecond', async (t) => {
  const provider = await (await start(t, {}, { limits: { requestsPerSecond: 1 } })).provider();
  const results = await Promise.allSettled(Array.from({ length: 200 }, () => push(provider, 1, 1)));
  assert.match(
    results.map((result) => (result.status === 'fulfilled' ? 'accepted' : result.reason.code)).join(),
    /^(accepted,){10}.*LIMIT_EXCEEDED/,
  );
});

test('a push to a per-user service must name its user, and no other user receives it', async (t) => {
  const roles = { backend: { provide: [1] }, user: { subscribe: [1] } };
  const tokens = [entryOf('backend'), entryOf('ada', 'user'), entryOf('bob', 'user')];
  const system = await start(t, { perUser: true }, { access: { roles, tokens } });
  const backend = await system.provider('backend');
  const [ofAda, ofBob] = [await system.read({}, 'ada'), await system.read({}, 'bob')];
  for (const params of [undefined, {}, { user: 7 }, { user: '' }, 'ada'])
    await assert.rejects(push(backend, 1, 'lost', { params }), { code: 'PARAMS_INVALID' });
  await assert.rejects(push(backend, 1, 'lost', { ...to('ada'), declared: 'push' }), { code: 'REQUEST_INVALID' });
  await assert.rejects(push(await system.provider('bob'), 1, 'forged', to('ada')), { code: 'FORBIDDEN' });
  assert.equal((await push(backend, 1, 'for ada', { ...to('ada'), declared: 'push per user' })).subscribed, true);
  await push(backend, 1, 'for bob', to('bob'));
  await until(() => ofAda.length > 0 && ofBob.length > 0, 'both have an event');
  assert.deepEqual(
    [ofAda, ofBob].map((messages) => messages.map((message) => message.text())),
    [['for ada'], ['for bob']],
  );
});

test('an ignored rejection ends the process, as that of publish does', async (t) => {
  const { local } = await start(t);
  for (const call of ['push(provider, 9, 1)', 'provider.publish(9, 1)']) {
    const source = `import { connect, push } from ${JSON.stringify(import.meta.resolve('@trunkline/publisher'))};
      const provider = await connect(process.argv[1]);
      ${call};`;
    const run = promisify(execFile)(process.execPath, ['--input-type=module', '-e', source, local.address]);
    await assert.rejects(run, { code: 1, stderr: /UNKNOWN_SERVICE/ });
  }
});
