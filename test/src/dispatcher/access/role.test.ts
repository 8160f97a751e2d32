import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AccessRole, allCodes, joinedCodes } from '../../../../dispatcher/dist/access/role.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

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
