import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AccessRole, allCodes, joinedCodes } from '../../../../dispatcher/dist/access/role.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';

test('permission checks on merged code ranges agree with a linear search of the original ranges', () => {
  let seed = 7;
  const next = (max: number) => {
    seed = (seed * 48271) % 0x7fffffff;
    return seed % max;
  };
  for (let round = 0; round < 200; round++) {
    const ranges = Array.from({ length: next(6) }, () => {
      const from = 1 + next(40);
      return { from, to: from + next(8) };
    });
    const codes = { subscribe: joinedCodes(ranges), provide: allCodes(), publish: [], consume: [] };
    const role = new AccessRole({ name: 'r', codes, admin: ['view'], filter: '' });
    const naive = (code: number) => ranges.some(({ from, to }) => from <= code && code <= to);
    for (let code = 1; code < 60; code++) assert.equal(role.allows('subscribe', code), naive(code), `${code}`);
    const within = role.within('subscribe', { from: 10, to: 30 });
    for (let code = 1; code < 60; code++) {
      const inside = within.some(({ from, to }) => from <= code && code <= to);
      assert.equal(inside, code >= 10 && code <= 30 && naive(code));
    }
    assert.deepEqual(
      [role.allows('provide', 5), role.allows('publish', 5), role.may('view'), role.may('kick')],
      [true, false, true, false],
    );
  }
});

test('closes a session when its token expires', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  const peer = await made.peer();
  const [state] = made.sessions;
  state!.login!.update({ ...state!.principal, expires: made.dispatcher.date() + 5000 });
  await made.advance(4900);
  assert.equal(peer.closed, undefined);
  await made.advance(200);
  assert.equal(peer.closed, 'UNAUTHENTICATED');
});

test('a session cannot be renewed with another kind of credentials that has the same name', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  await made.peer();
  const login = made.sessions[0]!.login!;
  login.update({ ...login.current, name: 'ada', by: 'signature' });
  assert.equal(login.renew({ ...login.current, by: 'hash' }), false);
  assert.equal(login.current.by, 'signature');
  assert.equal(login.renew({ ...login.current, proof: 'next' }), true);
});

test("a client's filter narrows every alternative of its role's filter, and cannot widen it", async () => {
  const user = { publish: 'all', consume: 'all', groups: 'all', filter: 'key == "a" || key == "b"' };
  const queue = { code: 4001, kind: 'queue', storage: 'memory' };
  const system = await MemorySystem.start([queue], { access: { roles: { user }, anonymous: 'user' } });
  const keys: string[] = [];
  const options = { group: 'g', filter: 'key == "b" || key == "c"' };
  system.client().consume(4001, options, ({ key }) => void keys.push(key));
  const publisher = system.provider();
  for (const key of ['a', 'b', 'c']) void publisher.publish(4001, 'job', { key });
  await system.advance(100);
  assert.deepEqual(keys, ['b']);
});
