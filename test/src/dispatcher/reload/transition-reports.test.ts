import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { checkFiles, parseConfiguration } from '@trunkline/dispatcher/internal';
import { connect } from '@trunkline/publisher';
import { checkProtection } from '../../../../dispatcher/dist/daemon/protection.js';
import { adminFetch } from '../../support/admin-token.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

const base = { listen: ['tcp://127.0.0.1:0'], dataDirectory: 'data' };
const queue = (code: number, more: object = {}) => ({ code, name: `q${code}`, kind: 'queue', ...more });

test('a refused reload is a problem and a metric until a reload succeeds and lists its queues', async (t) => {
  const settings = { ...base, http: '127.0.0.1:0' };
  const local = await InProcessDaemon.start(t, [queue(1), queue(2)], settings);
  const get = async (path: string) => (await adminFetch(local.dispatcher.httpAddress + path)).text();
  const state = async () => [
    /last reload was refused/.test(await get('/api/overview')),
    /^trunkline_reload_refused (\d)/m.exec(await get('/metrics'))?.[1],
  ];
  local.write('{');
  await assert.rejects(local.daemon.planReload());
  assert.deepEqual(await state(), [false, '0']);
  await local.daemon.reload();
  assert.deepEqual(await state(), [true, '1']);

  local.write({ ...settings, services: [queue(2, { ackTimeout: '1m' }), queue(3)] });
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"do":"reload"}' };
  const { queues } = (await (await adminFetch(`${local.dispatcher.httpAddress}/api/do`, request)).json()) as {
    queues: object;
  };
  assert.deepEqual(queues, {
    added: ['q3 (3)'],
    removed: ['q1 (1)'],
    changed: [{ name: 'q2 (2)', fields: ['ackTimeout'] }],
  });
  assert.deepEqual(await state(), [false, '0']);
});

test('check compares a file with the stored queues, and leaves the data directory unchanged', async (t) => {
  const local = await InProcessDaemon.start(t, [queue(1)], base);
  const publisher = await connect(local.address, quiet);
  await publisher.publish(1, { body: 1 });
  await publisher.close();
  const check = async (...services: object[]) => {
    local.write({ ...base, services });
    const { problems, warnings = [] } = (await checkFiles([local.file]))[0]!;
    return [...problems.map(({ message }) => message), ...warnings.map(({ message }) => `warning: ${message}`)].join();
  };
  assert.match(await check(queue(1)), /^warning: the stored queues were not checked: a dispatcher is using them/);
  await local.daemon.stop();
  const directory = join(dirname(local.file), 'data');
  const contents = () => readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))]);
  const before = contents();
  assert.equal(await check(queue(1, { maxAge: '1h' })), '');
  assert.match(await check(queue(1, { maxAge: '1ms' })), /^"maxAge" of queue 1 \(q1\) would delete 1 stored message:/);
  assert.match(await check(queue(2)), /^warning: queue q1 \(1\) is removed: clients cannot reach its 1 stored message/);
  assert.deepEqual(contents(), before);
});

test('a reload may not turn authentication off, or widen access while a restriction of the listeners waits for a restart', () => {
  const [first, second] = ['first-token-0123456789', 'second-token-0123456789'];
  const [everywhere, loopback] = [{ listen: ['tcp://*:7400'] }, { listen: ['tcp://127.0.0.1:7400'] }];
  const anonymous = { access: { anonymous: 'all', roles: { all: { subscribe: 'all' } } } };
  const parse = (settings: object) =>
    parseConfiguration(Buffer.from(JSON.stringify({ services: [], ...settings })), { baseDirectory: '.' })
      .configuration;
  const cases: [isRefused: boolean, running: object, next: object][] = [
    [true, everywhere, loopback],
    [true, everywhere, { ...loopback, ...anonymous }],
    [true, everywhere, { ...loopback, tokens: [second] }],
    [true, loopback, { listen: ['ipc:///run/trunkline'] }],
    [true, { ...loopback, http: '*:7480' }, { ...loopback, http: '127.0.0.1:7480' }],
    [true, { ...everywhere, amqp: { address: '*:5672' } }, loopback],
    [true, loopback, loopback],
    [
      true,
      { listen: [{ address: 'ws://127.0.0.1:1', origins: ['https://a.example'] }] },
      { listen: ['ws://127.0.0.1:2'] },
    ],
    [false, everywhere, { ...loopback, tokens: [first] }],
    [false, loopback, { listen: ['tcp://127.0.0.1:7401'], tokens: [second] }],
    [false, loopback, { ...everywhere, ...anonymous }],
  ];
  for (const [isRefused, running, next] of cases) {
    const check = () => checkProtection(parse({ ...running, tokens: [first] }), parse(next));
    if (isRefused) assert.throws(check, /restart the dispatcher/, JSON.stringify([running, next]));
    else check();
  }
});
