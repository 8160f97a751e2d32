import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { needsAttributes } from '../../../../dispatcher/dist/filters/needs-attributes.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CENTRE, EDGE } from '../../support/topologies.js';

const NEEDING = [
  'attrs.x == 1',
  '!(attrs["x"] > 1)',
  'body.x == 1 && attrs.x.startsWith("a")',
  'has(attrs.x) || "y" in attrs || exists(attrs.z) || size(attrs.w) + 1 in [1, 2]',
  'attrs.x == 1 ? true : true',
];
const MATCHING = [
  'attrs.x == 1 || body.x == 1',
  '!has(attrs.x)',
  '!("x" in attrs)',
  '!(attrs.x == 1 && body.x == 2)',
  'has(attrs.x) ? attrs.x == 1 : true',
  'size(attrs) == 0',
  'body.list.exists(each, each.attrs.x == 1)',
];

test('a filter needs attributes only if a message without any cannot match', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'last' }]);
  system.provider().provide(1, (run) => void run.respond({ x: 1, list: [{ attrs: { x: 1 } }] }));
  const client = system.client();
  const matched: string[] = [];
  for (const filter of [...NEEDING, ...MATCHING]) client.subscribe(1, { filter }, () => void matched.push(filter));
  await system.advance(1000);
  assert.deepEqual(matched.sort(), MATCHING.toSorted());
  assert.deepEqual([...NEEDING, ...MATCHING, 'attrs.x =='].filter(needsAttributes), NEEDING);
});

for (const address of [CENTRE, EDGE]) {
  test(`${address === EDGE ? 'an edge' : 'a dispatcher'} refuses such a filter for a source that sets no attributes`, async () => {
    const endsOf = async (options: object, filter: string, roleFilter?: string) => {
      const system = new MemoryRelays();
      const roles = { visitor: { subscribe: [1], filter: roleFilter } };
      const accessAt = (each: string) => (each === address ? { access: { anonymous: 'visitor', roles } } : {});
      const source = { command: ['notes'], ...options };
      await system.start(CENTRE, [{ code: 1, providers: 'dynamic', source }], accessAt(CENTRE));
      await system.start(EDGE, [{ code: 1, providers: [relayTo(CENTRE)] }], accessAt(EDGE));
      const ends: string[] = [];
      const subscription = new Client(system.dial(address)).subscribe(1, { filter }, () => {});
      subscription.on('end', ({ code, message }) => void ends.push(`${code}: ${message}`));
      subscription.on('error', () => {});
      await system.advance(3000);
      return ends.join();
    };
    const polled = { every: '1m' };
    assert.match(await endsOf(polled, 'attrs.x == 1'), /^FILTER_INVALID: .*sets no attributes; read body instead/);
    assert.match(await endsOf(polled, '', 'attrs.x == 1'), /^FORBIDDEN: .*an attribute that service 1 does not set/);
    assert.equal(await endsOf(polled, 'attrs.x == 1 || body.x == 1'), '');
    assert.equal(await endsOf({}, 'attrs.x == 1', 'attrs.y == 1'), '');
  });
}
