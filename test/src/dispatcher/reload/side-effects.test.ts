// The effects of a change beyond the edited entry: on consumers, bindings, declared queues and tables.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { accessEffects } from '../../../../dispatcher/dist/routing/plan/access-effects.js';
import { referenceEffects } from '../../../../dispatcher/dist/routing/plan/reference-effects.js';
import { restartEffects } from '../../../../dispatcher/dist/routing/plan/restart-effects.js';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { settled } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';
import { whileDisconnected } from '../streams/gap-helpers.js';

const queue = (code: number, name: string, options: object = {}) => ({ code, name, kind: 'queue', ...options });
const textOf = (effects: readonly { text: string }[] = []) => effects.map(({ text }) => text).join('\n');
const parse = (file: object) =>
  parseConfiguration(
    new TextEncoder().encode(JSON.stringify({ listen: ['tcp://127.0.0.1:1'], dataDirectory: '/data', ...file })),
    { baseDirectory: '/' },
  ).configuration;

/** Starts a dispatcher whose queue 1, if it has one, holds a message. */
async function start(services: object[], more: object = {}) {
  const system = await MemorySystem.start(services, { dataDirectory: '/data', ...more });
  const { reloader, queues } = system.server.owner;
  if (queues.find(1) !== undefined) await settled(system, system.provider().publish(1, 'job'));
  const reload = (next: object[], changed = more) =>
    textOf(reloader.apply(configure(next, { dataDirectory: '/data', ...changed }), noHandlers).effects);
  const admin = async (params: object) =>
    (await settled(system, system.client().request(0, { params }))).json() as { effects?: { text: string }[] };
  return { system, queues, reload, admin };
}

const access = (role: object) => ({ access: { roles: { app: { publish: 'all', ...role } }, anonymous: 'app' } });

test('a reload that ends a consumer does not use up the last attempt of its job', async () => {
  const jobs = queue(1, 'jobs', { maxDeliveries: 1 });
  const { system, queues, reload } = await start([jobs], access({ consume: 'all', groups: 'all' }));
  let runs = 0;
  const work = async () => {
    const consumer = system.client().consume(1, { group: 'g' }, () => new Promise(() => runs++));
    consumer.on('error', () => {});
    await system.advance(1000);
  };
  await work();
  assert.match(reload([]), /jobs \(1\): 1 consumer ends/);
  reload([jobs]);
  await work();
  reload([jobs], access({}));
  await system.advance(5000);
  assert.deepEqual([runs, queues.find(1)!.depth], [2, 1]);
});

test('the plan says that the messages of a removed queue still expire', async () => {
  const { reload } = await start([queue(1, 'jobs', { maxAge: '2h' })]);
  assert.match(reload([]), /meanwhile they still expire by "maxAge" \(2 h/);
});

test('a refusal names only remedies that work', async () => {
  const { system, reload } = await start([queue(1, 'jobs', { retain: '1h' }), queue(2, 'empty')]);
  system.client().consume(1, { group: 'g' }, () => {});
  await system.advance(1000);
  assert.throws(() => reload([queue(1, 'jobs')]), /stored message: keep the previous limit, or apply/);
  assert.throws(() => reload([queue(2, 'empty', { storage: 'memory' })]), /restart the dispatcher/);
});

test('the plan warns when a declared queue loses its dead letter queue or its name', async () => {
  const { reload, admin } = await start([queue(2, 'dead')]);
  await admin({ do: 'declareQueue', code: 5, name: 'mails', options: { deadLetter: 2 } });
  assert.equal(reload([queue(2, 'dead'), queue(3, 'other')]), '');
  assert.match(reload([]), /the dead letter queue 2 of queue mails \(5\) is missing/);
  assert.match(reload([queue(2, 'invoices')]), /queue mails \(5\) sends its dead letters to invoices \(2\)/);
  assert.match(reload([queue(2, 'invoices'), queue(4, 'mails')]), /the name "mails" now means queue 4/);
});

test('planQueue reports a missing dead letter queue and displaced streams, and declares nothing', async () => {
  const { system, queues, admin } = await start([{ code: '10-19' }]);
  system.client().subscribe(11, {}, () => {});
  await system.advance(100);
  const { effects } = await admin({ do: 'planQueue', code: 11, options: { deadLetter: 2 } });
  assert.match(textOf(effects), /dead letter queue 2 of queue 11 is missing.*\nservice 11: 1 stream ends/);
  assert.equal(queues.find(11), undefined);
});

test('the plan announces the end of tables', async () => {
  const { system, reload } = await start([{ code: 2, keep: 'lastPerKey' }]);
  system.provider().provide(2, (subscription) => void subscription.respond(1, { key: 'a' }));
  system
    .client()
    .table(2)
    .on('error', () => {});
  await system.advance(5000);
  assert.match(reload([{ code: 2, keep: 'last' }]), /the tables on 1 stream end/);
});

const amqp = { address: '127.0.0.1:2' };

test('the plan counts the bindings of an AMQP name that no queue will have', async () => {
  const { queues } = await start([queue(1, 'jobs', { amqp: 'jobs' })], { amqp });
  const bindings = () => ['', 'events'].map((source) => ({ vhost: '/', source, destination: 'jobs', to: 'queue' }));
  const effectsOf = (next: object) =>
    textOf(referenceEffects(parse({ amqp, services: [next] }).queues, queues, bindings));
  assert.match(
    effectsOf(queue(1, 'jobs', { amqp: 'shop.jobs' })),
    /loses the AMQP name "jobs", which suspends 1 binding/,
  );
  assert.equal(effectsOf(queue(2, 'jobs', { amqp: 'jobs' })), '');
});

test('the plan lists the access that AMQP patterns give to a new name', () => {
  const file = (options: object) =>
    parse({
      amqp,
      services: [queue(1, 'payroll', options)],
      access: {
        roles: { worker: { amqp: { '/': { configure: '', write: '', read: '^pay' } } } },
        tokens: [{ name: 'w', role: 'worker', sha256: createHash('sha256').update('w').digest('hex') }],
      },
    });
  const [plain, named] = [file({}), file({ amqp: 'payroll' })];
  assert.equal(textOf(accessEffects(plain, named)), 'token "w": granted AMQP read on payroll (1)');
  assert.equal(textOf(accessEffects(named, plain)), 'token "w": revoked AMQP read on payroll (1)');
  assert.deepEqual(accessEffects(plain, file({ amqp: 'wages' })), []);
});

test('the plan counts the messages that a changed cluster leaves behind', async () => {
  const services = [queue(1, 'jobs')];
  const { queues } = await start(services);
  const file = (more: object) =>
    parse({ services, cluster: { name: 't', node: 'a', home: 'a', nats: ['nats://127.0.0.1:3'], ...more } });
  const effectsOf = (more: object) => textOf(restartEffects(file({}), file(more), queues));
  for (const more of [{ home: 'b' }, { node: 'b' }, { name: 'u' }, { home: ['b', 'c'], replicas: 1 }])
    assert.match(effectsOf(more), /after a restart, 1 stored message/);
  const joining = restartEffects(file({}), file({ home: ['a', 'b'], replicas: 1 }), queues);
  assert.equal(joining.length, 1);
  assert.match(textOf(joining), /restart .* first/);
  assert.doesNotMatch(textOf(joining), /stored message/);
});

test('every node warns of a restart that starts an empty log or loses the log', async () => {
  const { queues } = await start([]);
  const file = (more: object) =>
    parse({ services: [], cluster: { name: 't', node: 'b', nats: ['nats://127.0.0.1:3'], replicas: 1, ...more } });
  const effectsOf = (before: object, after: object) => textOf(restartEffects(file(before), file(after), queues));
  const home = ['a', 'b'];
  assert.match(effectsOf({ home: 'a' }, { home }), /restart node a first/);
  assert.match(effectsOf({ home: 'c' }, { home }), /will start empty, .* previous home c/);
  assert.match(
    effectsOf({ home }, { home, name: 'u' }),
    /will be unavailable, because their log belongs to the cluster "t"/,
  );
  assert.equal(effectsOf({}, { home }) + effectsOf({ home }, { home: ['b', 'c'] }), '');
});

test('the plan warns of streams whose params a narrower schema rejects', async () => {
  const book = (maximum: number) => [{ code: 2, params: { properties: { depth: { type: 'integer', maximum } } } }];
  const { system } = await start(book(100));
  const reload = (maximum: number) =>
    textOf(system.server.reload(configure(book(maximum), { dataDirectory: '/data' })).effects);
  system.provider().provide(2, () => {});
  const client = system.client();
  const subscriptions = [5, 50].map((depth) => client.subscribe(2, { params: { depth } }, () => {}));
  subscriptions[1]!.on('error', () => {});
  const states = () => subscriptions.map(({ state }) => state);
  await system.advance(1000);
  assert.equal(reload(50), '');
  assert.match(reload(10), /^service 2: 1 stream keeps params that the new schema rejects/);
  await system.advance(1000);
  assert.deepEqual(states(), ['live', 'live']);
  await whileDisconnected(system, client, () => {});
  assert.deepEqual(states(), ['live', 'ended']);
});

test('the plan warns of the URLs of a renamed service or queue, if there is an HTTP port', async () => {
  const before = [{ code: 2, name: 'red' }, { code: 3 }, { code: 4, name: 'same' }, queue(5, 'jobs')];
  const after = [{ code: 2, name: 'green' }, { code: 3, name: 'new' }, { code: 4, name: 'same' }, queue(5, 'tasks')];
  assert.deepEqual((await start(before, { http: '127.0.0.1:3' })).reload(after).split('\n'), [
    'service red (2): URLs with the name "red" no longer reach it; use "green"',
    'queue jobs (5): URLs with the name "jobs" no longer reach it; use "tasks"',
  ]);
  assert.equal((await start(before)).reload(after), '');
});
