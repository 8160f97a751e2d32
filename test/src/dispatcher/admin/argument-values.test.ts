import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure, MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';

const CODE = 100;

test('kick accepts only an integer as the session ID', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const victim = await made.peer();
  const operator = await made.peer();
  const [id] = made.dispatcher.peers.keys();
  const kick = async (session: unknown) => {
    operator.request(0, 1, { params: { do: 'kick', session } });
    await made.settle();
    return operator.take().map(({ type, fields, body }) => (type === 'REFUSED' ? fields.code : body))[0];
  };
  for (const session of [String(id), true, [id], ` ${id} `, '0x1', null, '', {}, 1.5, -1, undefined]) {
    assert.equal(await kick(session), 'PARAMS_INVALID', JSON.stringify(session));
  }
  assert.equal(victim.closed, undefined);
  await kick(id);
  assert.equal(victim.closed, 'KICKED');
});

test('requests work with the maximum value of resendAfter', async () => {
  const longest = '2147483647ms';
  const made = await MemoryDispatcher.start([{ code: CODE, resendAfter: longest, resendCap: longest }]);
  const provider = await made.provider(CODE);
  const peer = await made.peer();
  for (let request = 1; request <= 20; request++) peer.request(CODE, request, { params: request });
  await made.settle();
  assert.deepEqual(peer.take(), []);
  assert.equal(provider.take('REQUEST').length, 20);
});

test('every reload reports a change that needs a restart, until the change is reverted', async () => {
  const services = [{ code: CODE }];
  const made = await MemoryDispatcher.start(services, { dataDirectory: '/data' });
  const reload = (more: object) =>
    made.dispatcher.reload(configure(services, { dataDirectory: '/data', ...more }), noHandlers).diff;
  const changes: [string, object][] = [
    ['dataDirectory', { dataDirectory: '/other' }],
    ['modules.messageTypes.130', { modules: { messageTypes: { 130: { path: 'a.mjs' } } } }],
    ['session.heartbeat', { session: { heartbeat: '1s' } }],
    ['listen', { listen: ['tcp://127.0.0.1:7499'] }],
  ];
  for (const [name, more] of changes) {
    for (let times = 0; times < 2; times++) assert.deepEqual(reload(more).restart, [name]);
    for (let times = 0; times < 2; times++) assert.equal(reload({}).unchanged, true, name);
  }
});

test('the return handler latest discards idle keys after their rate interval', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE, returnHandlers: ['latest'], latestRate: 10 }]);
  const provider = await made.provider(CODE);
  const peer = await made.peer();
  peer.request(CODE, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  const { timers } = made.dispatcher.core.context;
  await made.settle();
  const before = timers.size;
  for (let key = 0; key < 20; key++) provider.respond(request!, 'x', { key: `order ${key}` });
  await made.settle();
  assert.equal(peer.take('RESPONSE').length, 20);
  assert.equal(timers.size, before + 2, 'timers run for key expiry and for position updates');
  await made.advance(250);
  assert.equal(timers.size, before, 'no timers remain once the keys have expired');
  for (const body of ['a', 'b', 'c']) provider.respond(request!, body, { key: 'order 1' });
  await made.settle();
  const first = peer.take('RESPONSE').map(({ body }) => body);
  await made.advance(150);
  assert.deepEqual([first, peer.take('RESPONSE').map(({ body }) => body)], [['a'], ['c']]);
});
