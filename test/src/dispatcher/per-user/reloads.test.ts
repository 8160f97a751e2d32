import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { record } from '../../support/memory-system.js';
import { pushed as pushedService } from '../../support/pushed.js';
import { until } from '../../support/wait.js';
import { namedToken } from '../access/secured-daemon.js';
import { ADA, BOB, Shop, userIn } from './shop.js';

const roles = { user: { subscribe: 'all' }, backend: { provide: 'all' } };
const settings = {
  access: { roles, tokens: [namedToken('ada', 'user'), namedToken('bob', 'user'), namedToken('backend')] },
};
const FORGED = { params: { user: 'token:ada' } };

for (const perUser of [true, false]) {
  test(`a reload that turns "perUser" ${perUser ? 'on' : 'off'} leaves nothing from before`, async (t) => {
    const services = (perUser: boolean) => [
      { code: 1, perUser, keep: 'last' },
      { code: 2, perUser, keep: 'last', linger: '1m' },
      { code: 3, perUser, cache: '1m', deadline: '1h' },
      { code: 4, perUser, serves: 'calls', deadline: '1m' },
      { code: 5, perUser, ...pushedService, keep: 'last' },
    ];
    const shop = await Shop.start(t, services(!perUser));
    const provider = await shop.provider();
    let era = 'before';
    provider.provide({ from: 1, to: 2 }, (stream) => void stream.respond(`${userIn(stream)} ${era}`));
    provider.provideCall(3, (call) => `${userIn(call)} ${era}`);
    provider.provideCall(4, (call) => (era === 'before' ? new Promise(() => {}) : `${userIn(call)} ${era}`));
    const ada = { client: await shop.client(ADA), params: undefined };
    const bob = { client: await shop.client(BOB), params: { user: 'ada' } };
    const [first, second] = perUser ? [bob, ada] : [ada, bob];
    const lines = record(first.client.subscribe(1, { params: first.params }));
    const lingering = first.client.subscribe(2, { params: first.params });
    await until(() => lingering.state === 'live', 'the stream is open');
    await lingering.close();
    assert.equal((await first.client.request(3, { params: first.params })).text(), 'ada before');
    const running = assert.rejects(first.client.request(4, { params: first.params }), {
      code: 'PARAMS_INVALID',
      retryable: true,
    });
    await shop.fetch('backend', '/services/5/publish?params.user=ada', '"ada before"');
    await until(() => provider.subscriptionsOf(4) === 1, 'the call runs');
    era = 'after';
    const { effects = [] } = await shop.reload(services(perUser));
    await running;
    await until(() => lines.length > 2, 'the subscription has ended');
    assert.deepEqual(lines, ['live', 'ada before', 'end PARAMS_INVALID']);
    assert.deepEqual(
      effects
        .filter(({ kind }) => kind === 'ended')
        .map(({ text }) => text)
        .sort(),
      [1, 2, 4, 5].map((code) => `service ${code}: 1 stream ends, because "perUser" changes`),
    );
    const pushed = record(second.client.subscribe(5, { params: second.params }));
    for (const code of [1, 2, 3, 4]) {
      const path = `/services/${code}/value${perUser ? '' : '?params.user=ada'}`;
      assert.equal(await shop.fetch(perUser ? ADA : BOB, path), 'ada after', path);
    }
    await shop.fetch('backend', '/services/5/publish?params.user=ada', '"ada after"');
    await until(() => pushed.length > 1, 'the event has arrived');
    assert.deepEqual(pushed, ['live', '"ada after"']);
  });
}

test('a request from before the reload is never declared as per user, however long the reload takes', async () => {
  const server = await MemoryDispatcher.start([{ code: 1, requestWindow: 1 }], settings);
  const provider = await server.providerPeer({}, 'backend');
  provider.session.send({ type: Type.OFFER }, payload.offer.encode({ codes: [1], declared: true }));
  const bob = await server.peer({}, 'bob');
  bob.request(1, 1);
  bob.request(1, 2, FORGED);
  await server.settle();
  assert.equal(provider.take('REQUEST').length, 1, "the forged request waits in the provider's window");
  let left: number | undefined;
  // Within a task, the tasks of the reload have to wait, as they do after a time slice.
  server.owner.core.bulkTasks.after(() => {
    server.reload(configure([{ code: 1, requestWindow: 1, perUser: true }], settings));
    left = server.owner.registry.streamCount;
  });
  await server.settle();
  assert.equal(left, 0);
  assert.deepEqual(provider.take('REQUEST'), []);
});

test('an entry without "perUser" that takes a code from a per-user range ends its streams', async () => {
  const range = { code: '1-9', perUser: true };
  const server = await MemoryDispatcher.start([range], settings);
  const ada = await server.peer({}, 'ada');
  for (const code of [1, 2]) ada.request(code, code);
  await server.settle();
  const { effects } = server.reload(configure([range, { code: 2, name: 'orders' }], settings));
  await server.settle();
  assert.deepEqual(
    ada.take('REFUSED').map(({ code }) => code),
    [2],
  );
  assert.match(effects![0]!.text, /no longer limits each client to its own data in 2 \(/);
});

test('a changed schema keeps the streams of a pushed service whose params it still accepts', async () => {
  const service = (maximum: number) => {
    const params = { type: 'object', properties: { box: { type: 'integer', maximum } }, additionalProperties: false };
    return [{ code: 1, perUser: true, push: true, params }];
  };
  const server = await MemoryDispatcher.start(service(5), settings);
  const ada = await server.peer({}, 'ada');
  for (const box of [1, 5]) ada.request(1, box, { params: { box } });
  await server.settle();
  server.reload(configure(service(3), settings));
  await server.settle();
  assert.equal(ada.take('END').length, 1);
});

test('the plan lists the clients whose access "perUser" changes', async () => {
  const file = (perUser: boolean) => configure([{ code: 1, name: 'orders', perUser }], settings);
  const server = await MemoryDispatcher.start([{ code: 1, name: 'orders' }], settings);
  const about = { clients: ['token "ada"', 'token "bob"'], permissions: { subscribe: ['1'] } };
  const text = (verb: string) =>
    `token "ada", token "bob": "perUser" ${verb} limits each client to its own data in 1 (orders)`;
  assert.deepEqual(server.reload(file(true)).effects, [{ kind: 'restricted', text: text('now'), ...about }]);
  assert.deepEqual(server.reload(file(true)).effects, []);
  assert.deepEqual(server.reload(file(false)).effects, [{ kind: 'unrestricted', text: text('no longer'), ...about }]);
});
