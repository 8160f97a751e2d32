import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Membership } from '../../../../dispatcher/dist/cluster/membership/membership.js';
import { disagreement } from '../../../../dispatcher/dist/cluster/membership/terms.js';
import { MAX_BYTES } from '../../../../dispatcher/dist/cluster/nats/lease-bucket.js';
import { BucketStoreIds, STORE_KEY } from '../../../../dispatcher/dist/cluster/nats/store-ids.js';
import type { Lease, Terms } from '../../../../dispatcher/dist/cluster/ports.js';
import { LeaseLog } from '../../sim/lease-log.js';
import { SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';

const terms = (...homes: string[]): Terms => ({ authenticates: false, homes, placed: [], unplaced: [] });
const agree = (own: Terms, other: Terms, isSoleHome = false, state = 'standby') =>
  disagreement(own, isSoleHome, { node: 'x', terms: other, replica: { state } } as Lease) === undefined;

test('homes agree if they overlap, unless a node would serve beside the home of the replicated queues', () => {
  assert.ok(agree(terms('a', 'b'), terms('b', 'c')));
  assert.ok(agree(terms('a', 'b'), terms('a')));
  assert.ok(agree(terms('a'), terms('a', 'b'), true));
  assert.ok(agree(terms(), terms('a')));
  assert.ok(!agree(terms('a', 'b'), terms('c', 'd')));
  assert.ok(!agree(terms('a'), terms('a', 'b'), true, 'home'));
  assert.ok(!agree({ ...terms('a'), placed: [5, 5] }, { ...terms('a'), unplaced: [1, 9] }));
  assert.ok(agree({ ...terms('a'), placed: [5, 5] }, { ...terms('a'), placed: [6, 9], unplaced: [1, 4] }));
});

test('of nodes that disagree and start at once, exactly one becomes a member', async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const world = new SimulatedRuntime(seed);
    const log = new LeaseLog(world, 30);
    const joined = new Set<string>();
    for (const node of ['a', 'b', 'c']) {
      const process = new SimProcess(world, node, {});
      const members = log.members(node, process);
      const membership: Membership = new Membership({
        cluster: {
          claims: members.claims,
          node,
          version: '',
          members,
          listen: [],
          addresses: [],
          lease: 6000,
          grace: 1000,
          maxLinkDelay: 2000,
          alone: 'keep',
        },
        context: process.context,
        log: silentLog,
        describe: () => ({
          ...{ codes: [], silent: [], version: '', key: node, amqp: false, terms: terms(node) },
          ...{ table: '', access: '', queues: '', sources: '', finishing: [], runners: [], barriers: [], buffers: [] },
        }),
        refusalAmong: (others) => others.map((lease) => disagreement(terms(node), true, lease))[0] ?? '',
        onOwners: (change) => {
          if (membership.state === 'member') joined.add(node);
          world.later(1, () => membership.confirmRelease(change), process);
        },
        onReleased() {},
      });
      membership.open();
    }
    await world.run(20_000);
    assert.equal(joined.size, 1, `seed ${seed}`);
  }
});

test('the ID of a store is written again before a full bucket would drop it', () => {
  const written: unknown[] = [];
  const ids = new BucketStoreIds(async (...args) => void written.push(args));
  ids.received(`${STORE_KEY}a`, 7, new TextEncoder().encode('1234'), true);
  ids.refresh();
  assert.deepEqual(written, []);
  ids.received('saved.results', 8, new Uint8Array(MAX_BYTES / 2), true);
  ids.refresh();
  assert.deepEqual(written, [[`${STORE_KEY}a`, '1234', 7]]);
});
