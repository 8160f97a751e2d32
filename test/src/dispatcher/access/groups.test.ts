import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Handlers } from '@trunkline/dispatcher/internal';
import { RoleTable } from '../../../../dispatcher/dist/access/role-table.js';
import { group } from '../../../../dispatcher/dist/handlers/return/group.js';
import { configure, MemoryDispatcher, noHandlers, type RawPeer } from '../../support/memory-dispatcher.js';
import { namedToken } from './secured-daemon.js';

const [LIVE, GROUPED, QUEUE] = [100, 101, 200];
const services = [
  { code: LIVE, returnHandlers: ['broadcast', 'latest', 'group', 'exclusive'] },
  { code: GROUPED, returnHandlers: ['group', 'broadcast'] },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
];
const handlers: Handlers = { ...noHandlers, return: new Map([['exclusive', { snapshots: false, open: group.open }]]) };
const settings = (groups?: unknown) => ({
  modules: { returnHandlers: { exclusive: { path: './exclusive.mjs' } } },
  access: {
    roles: { user: { subscribe: 'all', consume: 'all', groups }, feed: { provide: 'all' } },
    tokens: [namedToken('ada', 'user'), namedToken('feed')],
    anonymous: 'user',
  },
});

async function start(groups?: unknown) {
  const made = await MemoryDispatcher.start(services, settings(groups), handlers);
  const provider = await made.providerPeer({}, 'feed');
  provider.offer(LIVE, GROUPED);
  let id = 0;
  const allowed = async (peer: RawPeer, code: number, returnHandler: string, name = '') => {
    peer.request(code, ++id, { returnHandler, group: name, window: code === QUEUE ? 1 : 0 });
    await made.settle();
    for (const request of provider.take('REQUEST')) provider.answer(request);
    await made.settle();
    const { type, fields } = peer.take().find((each) => each.fields.request === id)!;
    if (type === 'REFUSED') assert.match(`${fields.code} ${fields.message}`, /^FORBIDDEN .* "groups"$/);
    return type === 'ACCEPTED';
  };
  return { made, allowed, visitor: await made.peer(), ada: await made.peer({}, 'ada') };
}

test('by default, anonymous clients join no group, and token holders with the same role join any', async () => {
  const { allowed, visitor, ada } = await start();
  for (const [code, handler, name] of [
    [LIVE, 'group', 'a'],
    [GROUPED, '', 'a'],
    [LIVE, 'exclusive', 'a'],
    [LIVE, 'exclusive', ''],
    [QUEUE, '', 'billing'],
  ] as const) {
    const results = [await allowed(visitor, code, handler, name), await allowed(ada, code, handler, name)];
    assert.deepEqual(results, [false, true], `${code} ${handler} ${name}`);
  }
  assert.ok(await allowed(visitor, LIVE, 'latest', 'ignored'));
  assert.ok(await allowed(visitor, GROUPED, 'broadcast'));
});

test('a role joins only the delivery groups and consumer groups that it lists', async () => {
  const { allowed, visitor, ada } = await start(['workers', 'team-*']);
  for (const peer of [visitor, ada]) {
    for (const code of [GROUPED, QUEUE]) {
      const results: boolean[] = [];
      for (const name of ['workers', 'team-a', 'workers2', 'team']) results.push(await allowed(peer, code, '', name));
      assert.deepEqual(results, [true, true, false, false]);
    }
    assert.deepEqual([await allowed(peer, LIVE, 'exclusive'), await allowed(peer, QUEUE, '')], [false, true]);
  }
});

test('a reload that withdraws a group removes its members', async () => {
  const { made, allowed, visitor, ada } = await start('all');
  for (const name of ['a', 'b']) assert.ok(await allowed(visitor, GROUPED, '', name));
  assert.ok(await allowed(ada, QUEUE, '', 'b'));
  made.reload(configure(services, settings(['a'])), handlers);
  await made.settle();
  assert.deepEqual(
    visitor.take('END').map(({ fields }) => `${fields.code} ${fields.message}`),
    [
      'FORBIDDEN no token was sent, and the role "user" may not join the group "b" of 101: add that name to its "groups"',
    ],
  );
  assert.deepEqual([visitor.closed, ada.closed], [undefined, 'UNAUTHENTICATED']);
});

test('of several roles, only those that allow a group count for its members', () => {
  const roles = {
    viewer: { subscribe: [1, 2], groups: [] },
    worker: { subscribe: [1], groups: ['workers'], filter: 'tag == "eu"' },
  };
  const role = new RoleTable(configure([], { access: { roles } }).access!.roles).find(['viewer', 'worker'])!;
  assert.deepEqual(
    [1, 2].map((code) => role.allowsStream(code, '', 'workers')),
    [true, false],
  );
  assert.deepEqual(
    [role.filterFor('subscribe', 1), role.filterFor('subscribe', 1, '', 'workers')],
    ['', 'tag == "eu"'],
  );
});
