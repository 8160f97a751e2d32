import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { checkProtection } from '../../../../dispatcher/dist/daemon/protection.js';
import { accessEffects } from '../../../../dispatcher/dist/routing/plan/access-effects.js';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { settled } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';

const queue = (code: number, name: string, options: object = {}) => ({ code, name, kind: 'queue', ...options });
const file = (...services: object[]) => configure(services, { dataDirectory: '/data' });

/** Starts a dispatcher whose queues hold as many messages as the last digit of their code. */
async function filled(...queues: ReturnType<typeof queue>[]) {
  const system = await MemorySystem.start(queues, { dataDirectory: '/data' });
  const publisher = system.provider();
  for (const { code } of queues)
    for (let body = 0; body < code % 10; body++) await settled(system, publisher.publish(code, { body }));
  await system.advance(60_000);
  const reload = async (services: object[], discard = false) => {
    const { reloader } = system.server.owner;
    const next = file(...services);
    await settled(system, reloader.prepare(next));
    const { effects } = reloader.plan(next, { discard });
    assert.deepEqual(reloader.apply(next, noHandlers, { discard }).effects, effects);
    await system.advance(5000);
    return effects!.map(({ text }) => text);
  };
  const restart = (services: object[]) => {
    system.server.configuration = file(...services);
    return settled(system, system.server.restart());
  };
  const depths = () => [...system.server.owner.queues.allStored()].map(({ queue: { depth } }) => depth);
  return { system, reload, restart, depths };
}

const REUSE = /the queue "news" would receive the 5 stored messages of the queue "payroll".*trunkline delete 4005/;

test('the code of a removed queue cannot pass its messages to another queue, also after a restart', async () => {
  const { system, reload, restart } = await filled(queue(4005, 'payroll'));
  assert.deepEqual(await reload([]), [
    'queue payroll (4005) is removed: clients cannot reach its 5 stored messages until you restore the entry',
  ]);
  await assert.rejects(reload([queue(4005, 'news')]), REUSE);
  await restart([]);
  await assert.rejects(reload([queue(4005, 'news')]), REUSE);
  await assert.rejects(settled(system, system.client().queues.declare(4005, {}, 'news')), REUSE);
  await assert.rejects(restart([queue(4005, 'news')]), REUSE);
});

test('a queue keeps its messages when it is restored, and when it is renamed by a reload or a restart', async () => {
  const { reload, restart, depths } = await filled(queue(4005, 'payroll'));
  await restart([]);
  assert.deepEqual(await reload([queue(4005, 'payroll')]), ['queue payroll (4005) serves its 5 stored messages again']);
  await restart([queue(4005, 'salaries')]);
  assert.deepEqual(await reload([queue(4005, 'wages')]), [
    'queue salaries (4005) becomes "wages", and keeps its 5 stored messages',
  ]);
  assert.deepEqual(depths(), [5]);
});

test('swapped and shifted codes are refused for every queue that has messages', async () => {
  const { reload } = await filled(queue(4005, 'payroll'), queue(4003, 'news'), queue(4000, 'empty'));
  await assert.rejects(
    reload([queue(4003, 'payroll'), queue(4005, 'news')]),
    /2 reasons:\n- .*"news".*\n- .*"payroll"/,
  );
  await assert.rejects(reload([queue(4009, 'payroll'), queue(4005, 'other')]), /"other" would receive the 5 stored/);
  await assert.rejects(reload([queue(4005, 'empty')]), /"empty" would receive the 5 stored/);
  assert.deepEqual(await reload([queue(4005, 'payroll'), queue(4000, 'news')]), [
    'queue news (4003) gets the code 4000, but its messages stay with 4003: clients cannot reach its 3 stored messages until you restore the entry',
  ]);
});

test('the documented steps renumber a queue that has messages', async () => {
  const { reload, depths } = await filled(queue(4005, 'jobs'));
  await reload([queue(4005, 'jobs-old')]);
  assert.deepEqual(await reload([queue(4005, 'jobs-old'), queue(4100, 'jobs')]), []);
  assert.deepEqual(depths(), [5, 0]);
});

test('a refusal names every deletion of --discard, and counts a message once if it exceeds two limits', async () => {
  const { system, reload, depths } = await filled(queue(4003, 'debug'), queue(4007, 'orders'));
  for (const body of [1, 2]) await settled(system, system.provider().publish(4007, { body }));
  const next = [
    queue(4003, 'debug', { maxAge: '30s' }),
    queue(4007, 'orders', { maxAge: '30s', full: 'dropOldest', maxMessages: 5 }),
  ];
  const losses = [
    '"maxAge" of queue 4003 (debug) will delete 3 stored messages',
    '"maxMessages" and "maxAge" of queue 4007 (orders) will delete 7 of 9 stored messages',
  ];
  await assert.rejects(reload(next), ({ message }: Error) =>
    losses.every((loss) => message.includes(loss.replace('will', 'would'))),
  );
  assert.deepEqual(await reload(next, true), losses);
  assert.deepEqual(depths(), [0, 2]);
});

test('the plan counts the streams that end or restart, and the cached answers that are dropped', async () => {
  const services = [
    { code: 1, name: 'gone' },
    { code: 2, name: 'kept' },
    { code: 3, name: 'rate', cache: '1h', deadline: '1h' },
    { code: 4, cache: '1h', deadline: '1h' },
  ];
  const system = await MemorySystem.start(services);
  const provider = system.provider();
  let runs = 0;
  for (const code of [1, 2]) provider.provide(code, (subscription) => void subscription.respond(++runs));
  for (const code of [3, 4]) provider.provide(code, () => ++runs);
  const client = system.client();
  for (const code of [1, 2]) client.subscribe(code, {}, () => {}).on('error', () => {});
  const askAll = () =>
    settled(
      system,
      Promise.all(
        [
          [3, 'a'],
          [3, 'b'],
          [4, 'a'],
        ].map(([code, params]) => client.request(code as number, { params })),
      ),
    );
  await askAll();
  await system.advance(5000);
  assert.equal(runs, 5);
  const { effects, ended } = system.server.reload(
    configure([{ ...services[1], keep: 'last' }, { ...services[2], cache: '2h', deadline: '1h' }, services[3]!]),
  );
  assert.deepEqual(effects!.map(({ text }) => text).sort(), [
    'service gone (1): 1 stream ends with SERVICE_REMOVED',
    'service kept (2): 1 stream is requested again',
    'service rate (3): 2 cached answers are dropped',
  ]);
  await askAll();
  assert.deepEqual([ended, runs], [1, 8]);
});

const parse = (settings: object) =>
  parseConfiguration(Buffer.from(JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services: [], ...settings })), {
    baseDirectory: '.',
  });
const accessTexts = (before: object, after: object) =>
  accessEffects(parse(before).configuration, parse(after).configuration).map(({ text }) => text);
const token = (name: string, role: string, secret = name) => ({
  name,
  role,
  sha256: createHash('sha256').update(secret).digest('hex'),
});

test('a service that leaves its restrict rule behind for another service is an effect', () => {
  const roles = { customer: { subscribe: ['1000-1999'], restrict: { 1001: 'params.account == claims.sub' } } };
  const at = (code: number) => ({
    access: { roles, tokens: [token('ada', 'customer')] },
    services: [{ code, name: 'balance' }, { code: '1000-1005' }],
  });
  assert.deepEqual(accessTexts(at(1001), at(1010)), [
    'token "ada": no "restrict" rule applies any longer to balance (1010)',
  ]);
  assert.deepEqual(accessTexts(at(1001), at(2001)), ['token "ada": revoked subscribe on balance (2001)']);
  assert.deepEqual(accessTexts(at(2001), at(1001)), ['token "ada": granted subscribe on balance (1001)']);
});

test('the plan names each credential that gains or loses access, and never a secret', () => {
  const services = [{ code: 1, name: 'prices' }, queue(2, 'jobs', { storage: 'memory' })];
  const reader = { subscribe: [1], filter: 'key != "secret"' };
  const before = {
    services,
    tokens: ['shared-token-0123456789'],
    access: { roles: { reader }, tokens: [token('ada', 'reader'), token('bob', 'reader'), token('eve', 'reader')] },
  };
  const after = {
    services,
    access: {
      roles: { reader: { subscribe: [1], consume: [2], admin: ['view'] } },
      tokens: [token('ada', 'reader'), token('bob', 'reader', 'rotated')],
    },
  };
  assert.deepEqual(accessTexts(before, after), [
    '1 token in "tokens": revoked full access',
    'token "ada": granted consume on 2 (jobs); admin view',
    'token "ada": no "filter" applies to their messages',
    'the previous secret of token "bob", token "eve": revoked subscribe on 1 (prices)',
    'the new secret of token "bob": granted subscribe on 1 (prices); consume on 2 (jobs); admin view',
  ]);
  assert.deepEqual(accessTexts(before, before), []);
  assert.deepEqual(accessTexts({}, { tokens: before.tokens }), ['clients without a token: revoked full access']);
});

test('an entry inside a served range grants nothing', () => {
  const access = { roles: { reader: { subscribe: ['10-29'] } }, tokens: [token('ada', 'reader')] };
  const beside = (...more: object[]) => ({ access, services: [{ code: '10-19' }, ...more] });
  assert.deepEqual(accessTexts(beside(), beside({ code: 11 })), []);
  assert.deepEqual(accessTexts(beside(), beside({ code: 21 })), ['token "ada": granted subscribe on 21']);
});

test('a role can be narrowed, but not widened, while a listener waits for a restart', () => {
  const at = (host: string, role: object) =>
    parse({ listen: [`tcp://${host}:7400`], services: [{ code: 1 }], access: { anonymous: 'role', roles: { role } } })
      .configuration;
  const role = { subscribe: [1, 2], restrict: { 1: 'params.a == 1' } };
  const change = (edit: object) => () => checkProtection(at('*', role), at('127.0.0.1', { ...role, ...edit }));
  for (const edit of [{ subscribe: [1] }, { filter: 'key == "a"' }]) assert.doesNotThrow(change(edit));
  for (const edit of [{ subscribe: [1, 3] }, { restrict: {} }, { restrict: { 1: 'true' } }, { admin: ['view'] }])
    assert.throws(change(edit), /would admit clients/);
});

test('a declaration lists who can use the new queue, if its caller may reload', async () => {
  for (const admin of [['queues', 'reload'], ['queues']]) {
    const roles = { operator: { admin }, reader: { consume: ['10-19'] } };
    const access = { anonymous: 'operator', roles, certificates: [{ name: 'ada', role: 'reader' }] };
    const system = await MemorySystem.start([], { access, dataDirectory: '/data' });
    const params = { do: 'declareQueue', code: 15, name: 'payroll', dryRun: true };
    const answer = (await settled(system, system.client().request(0, { params }))).json();
    assert.deepEqual(
      (answer as { effects?: { text: string }[] }).effects?.map(({ text }) => text),
      admin.includes('reload') ? ['certificate "ada": granted consume on payroll (15)'] : undefined,
    );
  }
});

test('the plan warns of subscriptions whose delivery mode is removed', async () => {
  const system = await MemorySystem.start([{ code: 1 }]);
  for (const options of [{}, { return: 'group', group: 'g' }]) system.client().subscribe(1, options, () => {});
  await system.advance(1000);
  const { effects } = system.server.reload(configure([{ code: 1, returnHandlers: ['broadcast'] }]));
  assert.match(effects!.map(({ text }) => text).join(), /^service 1: 1 subscription uses a delivery mode/);
});

test('the plan names the groups of an empty in-memory queue that is removed', async () => {
  const { system, reload } = await filled(queue(4000, 'fills', { storage: 'memory' }));
  system.server.owner.queues.find(4000)!.groupSet.ensure('risk', {});
  assert.match((await reload([])).join(), /is removed, and would return without the consumer groups "risk"/);
});

test('the first disk queue of a running dispatcher is refused with the advice to restart', async () => {
  const system = await MemorySystem.start([]);
  assert.throws(() => system.server.reload(file(queue(1, 'orders'))), /without a dataDirectory: restart it with one/);
});
