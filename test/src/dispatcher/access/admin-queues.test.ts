// The option adminQueues limits the admin permission `queues` to the listed queues.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect, PermanentError } from '@trunkline/subscriber';
import { actions } from '../../../../dispatcher/dist/admin/actions/index.js';
import { quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { expectLines, linesOf, minimal } from '../config/helpers.js';
import { namedToken, SecuredDaemon } from './secured-daemon.js';

const [OWN, OWN_DEAD, NEW, SHARING, OTHER, SHARED_DEAD] = [100, 101, 102, 103, 200, 201];
const services = [
  { code: OWN, name: 'invoices', kind: 'queue', deadLetter: OWN_DEAD },
  { code: OWN_DEAD, kind: 'queue' },
  { code: SHARING, kind: 'queue', deadLetter: SHARED_DEAD },
  { code: OTHER, name: 'payroll', kind: 'queue', deadLetter: OWN_DEAD },
  { code: SHARED_DEAD, kind: 'queue' },
  { code: '150-159' },
];
const clients = { publish: 'all', consume: 'all', amqp: 'all' };
const accessWith = (adminQueues: unknown[]) => ({
  roles: {
    root: { ...clients, admin: ['view', 'queues'] },
    team: { ...clients, admin: ['view', 'queues'], adminQueues },
  },
  tokens: [namedToken('root'), namedToken('team')],
});

async function start(t: TestContext) {
  const daemon = await SecuredDaemon.start(t, services, { access: accessWith(['invoices', '101-199']) });
  const publisher = await connectPublisher(daemon.local.address, { ...quiet, token: 'root' });
  t.after(() => publisher.close());
  const peek = async (code: number) => JSON.parse((await daemon.act('root', { do: 'peek', code })).text).items.length;
  const status = async (action: object) => (await daemon.act('team', action)).status;
  return { daemon, publisher, peek, status };
}

const fields = { group: 'g', sequence: 1, filter: 'true', to: OWN, name: 'orders', vhost: '/' };
const forQueues = Object.entries(actions).filter(([, { right }]) => right === 'queues');

test("every action that needs the permission is refused for another team's queue and for AMQP topology", async (t) => {
  const { daemon, publisher, peek } = await start(t);
  await publisher.publish(OTHER, 'salary');
  assert.ok(forQueues.length > 20);
  for (const [name, { inputs }] of forQueues) {
    const given = Object.entries(fields).filter(([key]) => key in inputs);
    // An action without a code must not be permitted by one that the caller adds.
    const code = 'code' in inputs ? OTHER : OWN;
    const { status, text } = await daemon.act('team', { do: name, ...Object.fromEntries(given), code });
    assert.deepEqual([status, /adminQueues/.test(text)], [403, true], `${name}: ${text}`);
  }
  assert.equal(await peek(OTHER), 1);
});

test('a team manages its own queues, over HTTP and a session', async (t) => {
  const { daemon, publisher, peek, status } = await start(t);
  await publisher.publish(OWN, 'invoice');
  await using client = await connect(daemon.local.address, { ...quiet, token: 'team' });
  const { items } = (await client.request(0, { params: { do: 'peek', code: OWN } })).json() as { items: unknown[] };
  assert.equal(items.length, 1);
  await assert.rejects(client.request(0, { params: { do: 'peek', code: OTHER } }), { code: 'FORBIDDEN' });
  assert.equal(await status({ do: 'purge', code: OWN }), 200);
  assert.equal(await peek(OWN), 0);
  assert.equal(await status({ do: 'declareQueue', code: NEW, options: { deadLetter: OWN_DEAD } }), 200);
  assert.equal(await status({ do: 'deleteQueue', code: NEW }), 200);
});

test("a declaration cannot affect another team's queue or a live service", async (t) => {
  const { daemon, status } = await start(t);
  for (const name of ['declareQueue', 'planQueue']) {
    assert.equal(await status({ do: name, code: NEW, options: { deadLetter: OTHER } }), 403);
    assert.equal(await status({ do: name, code: NEW, name: 'payroll' }), 403);
    assert.equal(await status({ do: name, code: 150 }), 403);
  }
  assert.equal(await status({ do: 'declareQueue', code: NEW }), 200);
  assert.ok((await daemon.act('root', { do: 'declareQueue', code: 300, options: { deadLetter: NEW } })).ok);
  assert.equal(await status({ do: 'declareQueue', code: NEW, options: { maxMessages: 1 } }), 403);
  assert.equal(await status({ do: 'deleteQueue', code: NEW }), 403);
});

test("a redrive moves nothing into or out of another team's queue", async (t) => {
  const { daemon, publisher, peek, status } = await start(t);
  await using worker = await connect(daemon.local.address, { ...quiet, token: 'root' });
  const consumers = [OWN, OTHER, SHARING].map((code) =>
    worker.consume(code, { group: 'g' }, () => Promise.reject(new PermanentError('broken'))),
  );
  for (const code of [OWN, OTHER, SHARING]) await publisher.publish(code, 'job');
  await until(async () => (await peek(OWN_DEAD)) + (await peek(SHARED_DEAD)) === 3, 'all jobs have failed');
  await Promise.all(consumers.map((consumer) => consumer.stop()));
  assert.equal(await status({ do: 'redrive', code: SHARING }), 403);
  assert.equal(await status({ do: 'redriveTo', code: OWN_DEAD, to: OTHER }), 403);
  assert.equal(await status({ do: 'redrive', code: OWN_DEAD }), 200);
  assert.deepEqual([await peek(OWN), await peek(OTHER), await peek(OWN_DEAD), await peek(SHARED_DEAD)], [1, 0, 1, 1]);
});

test('the list covers the automatic dead letter queues of its own queues only', async (t) => {
  const { daemon, publisher, peek, status } = await start(t);
  await using worker = await connect(daemon.local.address, { ...quiet, token: 'root' });
  const [own, other] = [10_000_000_000 + NEW, 10_000_000_300];
  for (const code of [NEW, 300]) {
    await worker.queues.declare(code);
    const consumer = worker.consume(code, { group: 'g' }, () => Promise.reject(new PermanentError('broken')));
    await publisher.publish(code, 'job');
    const isKept = async () => (await worker.queues.list()).some(({ origin, messages }) => origin === code && messages);
    await until(isKept, 'the job is kept');
    await consumer.stop();
  }
  for (const name of ['peek', 'purge', 'redrive', 'deleteQueue'])
    assert.equal(await status({ do: name, code: other }), 403);
  assert.equal(await status({ do: 'peek', code: own }), 200);
  assert.equal(await status({ do: 'redrive', code: NEW }), 200);
  assert.deepEqual([await peek(NEW), await peek(own), await peek(other)], [1, 0, 1]);
});

test('the management API permits only reading and purging a listed queue', async (t) => {
  const { daemon } = await start(t);
  for (const name of ['own', 'other']) assert.ok((await daemon.manage('root', 'PUT', `queues/%2F/${name}`, {})).ok);
  const own = [...daemon.local.dispatcher.queues.all()].find(({ declaration }) => declaration.amqp?.name === 'own')!;
  await daemon.reload({ access: accessWith([own.declaration.code]) });
  const get = (ackmode: string) => ({ count: 1, ackmode, encoding: 'auto' });
  const before = (await daemon.manage('root', 'GET', 'definitions')).text;
  for (const [isAllowed, method, path, body] of [
    [true, 'DELETE', 'queues/%2F/own/contents'],
    [true, 'POST', 'queues/%2F/own/get', get('ack_requeue_true')],
    [false, 'POST', 'queues/%2F/own/get', get('reject_requeue_false')],
    [false, 'DELETE', 'queues/%2F/other/contents'],
    [false, 'POST', 'queues/%2F/other/get', get('ack_requeue_true')],
    [false, 'DELETE', 'queues/%2F/other'],
    [false, 'POST', 'bindings/%2F/e/amq.fanout/q/own', {}],
    [false, 'PUT', 'policies/%2F/short', { pattern: '.*', definition: { 'max-length': 0 } }],
    [false, 'PUT', 'vhosts/new', {}],
    [false, 'DELETE', 'vhosts/%2F'],
    [false, 'POST', 'definitions', { queues: [{ vhost: '/', name: 'new' }] }],
  ] as const) {
    const { ok, status, text } = await daemon.manage('team', method, path, body);
    assert.ok(isAllowed ? ok : status === 401, `${method} ${path}: ${status} ${text}`);
  }
  assert.equal((await daemon.manage('root', 'GET', 'definitions')).text, before);
});

test('adminQueues requires the permission that it limits', () => {
  const access = { roles: { team: { admin: ['view'], adminQueues: [1] } } };
  expectLines(linesOf({ ...minimal, access }), [/adminQueues: this option limits the admin permission "queues"/]);
});
