import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider, type ProvidedCall, response } from '@trunkline/publisher';
import { command, connect, isOutcomeUnknown, TrunklineError } from '@trunkline/subscriber';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from '../access/secured-daemon.js';
import { CODE, SERVICE } from './shop.js';

const UNSERVED = CODE + 1;
const IDEMPOTENT = CODE + 2;
const key = new SigningKey();

async function open(t: TestContext, more: object = {}) {
  const roles = {
    shop: { provide: 'all', admin: ['metrics'] },
    buyer: { subscribe: 'all' },
    blind: { subscribe: 'all', filter: 'tag == "public"' },
  };
  const access = {
    roles,
    tokens: [namedToken('shop'), namedToken('ada', 'buyer')],
    jwt: { ...trusting(t, key), roles: Object.keys(roles) },
    anonymous: 'buyer',
  };
  const services = [
    { ...SERVICE, name: 'place', concurrency: 1, maxWait: '1m' },
    { ...SERVICE, code: UNSERVED, maxWait: '10ms' },
    { ...SERVICE, code: IDEMPOTENT, name: 'store', idempotent: true },
  ];
  const daemon = await SecuredDaemon.start(t, services, { access, ...more });
  const { address, dispatcher } = daemon.local;
  const provider = await connectProvider(address, { ...quiet, token: 'shop' });
  t.after(() => provider.close());
  provider.on('error', () => {});
  const runs: ProvidedCall[] = [];
  provider.provideCall(CODE, (call) => {
    const { params, signal } = call;
    runs.push(call);
    if (params === 'hang') return new Promise((resolve) => signal.addEventListener('abort', resolve));
    if (typeof params === 'string') throw new TrunklineError(params as never, 'nested', { retryable: true });
    return response(runs.length, { tag: 'private' });
  });
  await until(() => dispatcher.registry.offers.of(CODE).length > 0, 'the provider is ready');
  const post = async (params: unknown, headers: object = {}, path = 'place/request') => {
    const reply = await fetch(`${daemon.url}/services/${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': randomUUID(), ...headers },
      body: JSON.stringify(params),
    });
    const body = JSON.parse(await reply.text());
    return reply.ok ? body : `${reply.status} ${body.error.code}${body.error.retryable ? ' retryable' : ''}`;
  };
  const login = async (token: string) => {
    const client = await connect(address, { ...quiet, token });
    t.after(() => client.close());
    return client;
  };
  return { daemon, access, provider, runs, post, login };
}

test('a key belongs to the kind and name of a credential, over HTTP and in the SDK alike', async (t) => {
  const { post, login } = await open(t);
  const jwt = (sub: string, jti = 1) => key.sign({ sub, role: 'buyer', jti });
  const answers = [];
  for (const token of ['ada', jwt('ada'), jwt('bob'), '', jwt('ada', 2), '']) {
    answers.push((await command(await login(token), CODE, { params: {}, execution: 'a' })).json());
    assert.equal(
      await post({}, { 'idempotency-key': '"a"', ...(token && { authorization: `Bearer ${token}` }) }),
      answers.at(-1),
    );
  }
  assert.deepEqual(answers, [1, 2, 3, 4, 2, 4]);
  const blind = await login(key.sign({ sub: 'ada', role: 'blind' }));
  await assert.rejects(command(blind, CODE, { params: {}, execution: 'a' }), /filter hides/);
});

test('over HTTP, only a command that has not started gets a status that invites a retry', async (t) => {
  const { daemon, post, runs } = await open(t);
  assert.deepEqual([await post({}), await post({})], [1, 2]);
  for (const code of ['TIMEOUT', 'LIMIT_EXCEEDED', 'DISCONNECTED']) assert.equal(await post(code), `502 ${code}`);
  assert.equal(await post('REFUSED'), '422 REFUSED');
  for (const key of ['', 'josé', 'x'.repeat(257), runs[0]!.execution])
    assert.equal(await post([], { 'idempotency-key': key }), '400 REQUEST_INVALID');
  for (const [method, verb] of [
    ['GET', 'value'],
    ['GET', 'stream'],
    ['HEAD', 'stream'],
  ] as const)
    assert.equal((await fetch(`${daemon.url}/services/place/${verb}`, { method })).status, 400);
  assert.equal(await post({}, {}, `${UNSERVED}/request`), '503 NOT_PROVIDED retryable');
  assert.equal(await post('hang', {}, 'place/request?timeout=50ms'), '502 OUTCOME_UNKNOWN');
  await until(() => runs.length === 7, 'the handler hangs');
  assert.equal(await post({}, {}, 'place/request?timeout=50ms'), '429 LIMIT_EXCEEDED retryable');
});

test('an HTTP command without a key does not start, and the error shows the header', async (t) => {
  const { daemon, runs } = await open(t);
  for (const key of [{}, { 'idempotency-key': '' }, { 'idempotency-key': '""' }]) {
    const headers = { 'content-type': 'application/json', ...key };
    const reply = await fetch(`${daemon.url}/services/place/request`, { method: 'POST', headers, body: '{}' });
    const { error } = JSON.parse(await reply.text());
    assert.deepEqual([reply.status, error.code, error.retryable], [400, 'REQUEST_INVALID', false]);
    assert.match(error.message, /send the header "Idempotency-Key: UUID"/);
  }
  assert.equal(runs.length, 0);
});

test('a stopping dispatcher returns no retryable error for a repeated POST', async (t) => {
  const { daemon, provider, post, runs } = await open(t, { drain: '1m' });
  assert.equal(await post({}, { 'idempotency-key': 'done' }), 1);
  const running = post('hang', { 'idempotency-key': 'running' });
  await until(() => runs.length === 2, 'the command runs');
  const stopped = daemon.local.dispatcher.stop();
  const replies = [];
  for (const key of ['done', 'running', 'new']) replies.push(await post({}, { 'idempotency-key': key }));
  await Promise.all([provider.close(), running, stopped]);
  assert.deepEqual(replies, ['502 OUTCOME_UNKNOWN', '502 OUTCOME_UNKNOWN', '503 SHUTTING_DOWN retryable']);
});

test('a running command whose caller loses its permission is unknown', async (t) => {
  const { daemon, access, login, runs } = await open(t);
  const rejected = assert.rejects(command(await login('ada'), CODE, { params: 'hang' }), isOutcomeUnknown);
  await until(() => runs.length === 1, 'the command runs');
  await daemon.reload({ access: { ...access, roles: { ...access.roles, buyer: { subscribe: [UNSERVED] } } } });
  await rejected;
});

test('the exit code of trunkline command says whether a retry is safe', async (t) => {
  const { daemon, provider, runs } = await open(t);
  const run = async (code: number, ...args: string[]) => {
    const cli = trunklineInProcess(t, ['command', `${code}`, '--dispatcher', daemon.local.address, ...args]);
    return `${await cli.exited} ${cli.out}${cli.err}`;
  };
  for (let attempt = 0; attempt < 2; attempt++) assert.match(await run(CODE, '--execution', 'a'), /^0 1\n/);
  assert.match(await run(CODE), /^0 2\n/);
  assert.match(await run(CODE, '--params', '"TIMEOUT"'), /^3 .*TIMEOUT: nested/s);
  assert.match(await run(UNSERVED), /^4 .*will not run/s);
  const lost = run(CODE, '--params', '"hang"');
  await until(() => runs.length === 4, 'the command runs');
  await provider.close();
  assert.match(await lost, new RegExp(`^5 .*OUTCOME_UNKNOWN.*${runs[3]!.execution}`, 's'));
});

test('the metrics count each command once by its outcome, and OpenAPI lists only its POST', async (t) => {
  const { daemon, provider, post, runs } = await open(t);
  for (const key of ['a', 'a', 'b']) await post({}, { 'idempotency-key': key });
  await post('REFUSED');
  await post({}, {}, `${UNSERVED}/request`);
  const lost = post('hang');
  await until(() => runs.length === 4, 'the command runs');
  await provider.close();
  await lost;
  daemon.local.dispatcher.core.memory.cache.evict(Number.POSITIVE_INFINITY);
  const get = async (path: string, token: string) =>
    (await fetch(daemon.url + path, { headers: { authorization: `Bearer ${token}` } })).text();
  assert.deepEqual((await get('/metrics', 'shop')).match(/^trunkline_command.* [1-9]$/gm), [
    'trunkline_commands_total{service="place",outcome="completed"} 2',
    'trunkline_commands_total{service="place",outcome="failed"} 1',
    'trunkline_commands_total{service="place",outcome="unknown"} 1',
    'trunkline_commands_total{service="1122",outcome="not_started"} 1',
    'trunkline_command_keys_evicted_total{service="place"} 4',
  ]);
  const { paths } = JSON.parse(await get('/openapi.json', 'ada'));
  assert.deepEqual(
    Object.keys(paths).filter((path) => path.includes('place')),
    ['/services/place/request'],
  );
  const [{ name, required }] = paths['/services/place/request'].post.parameters;
  assert.deepEqual([name, required], ['Idempotency-Key', true]);
});

test('over HTTP, a repeated key runs an idempotent command again while its outcome is unknown', async (t) => {
  const { daemon, provider, post } = await open(t);
  let runs = 0;
  provider.provideCall(IDEMPOTENT, () => (++runs === 1 ? Promise.reject(new TrunklineError('OUTCOME_UNKNOWN')) : runs));
  await until(() => daemon.local.dispatcher.registry.offers.of(IDEMPOTENT).length > 0, 'the provider is ready');
  const repeat = () => post(1, { 'idempotency-key': 'a' }, 'store/request');
  assert.deepEqual([await repeat(), await repeat(), await repeat()], ['502 OUTCOME_UNKNOWN', 2, 2]);
});
