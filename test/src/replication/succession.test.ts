import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReplicaStatus } from '../../../dispatcher/dist/cluster/queues/replica.js';
import {
  awaitedNodes,
  currentHome,
  hasSuccessor,
  isClaimHeld,
  predecessors,
} from '../../../dispatcher/dist/cluster/queues/succession.js';

const member = (node: string, replica: Partial<ReplicaStatus>) => ({
  node,
  replica: { state: 'home', log: 'new', claim: 1, run: node, error: '', ...replica } as ReplicaStatus,
});

test('the claim of a replaced log neither wins nor holds a claim of the new log', () => {
  const [old, current] = [member('a', { log: 'old', claim: 900 }), member('b', {})];
  assert.equal(currentHome([old, current]), undefined);
  assert.equal(currentHome([member('a', { ...old.replica, error: 'the log ends' }), current])?.node, 'b');
  assert.equal(currentHome([member('a', { claim: 900 }), current])?.node, 'a');
  const claim = { sequence: 1, node: 'b', run: 'b' };
  assert.deepEqual([isClaimHeld('new', claim, [old]), isClaimHeld('new', claim, [current])], [false, true]);
});

test('a standby without room succeeds a stalled home, but not a full one', () => {
  const others = [member('b', { state: 'standby', room: 0 })];
  assert.deepEqual([hasSuccessor('new', others, 0), hasSuccessor('new', others, 1)], [true, false]);
  assert.equal(hasSuccessor('other', others, 0), false);
});

test('no node starts an empty log until a node that ran without a copy has returned without a store', () => {
  const empty = { state: 'standby', log: '', importing: false } as const;
  const [fresh, waiting] = [member('b', empty), member('b', { ...empty, awaited: ['a'] })];
  const at = (self: string, { replica }: typeof fresh, ...others: { node: string }[]) => ({
    self,
    status: replica,
    homes: ['a', 'b', 'c'],
    others,
  });
  assert.deepEqual(awaitedNodes(at('b', fresh, { node: 'a' }, { node: 'unlisted' })), ['a']);
  assert.deepEqual(awaitedNodes(at('b', waiting)), ['a']);
  assert.equal(predecessors(at('b', waiting)), undefined);
  assert.equal(predecessors(at('c', member('c', empty), waiting)), undefined);
  assert.deepEqual(awaitedNodes(at('b', waiting, member('a', empty))), []);
  assert.deepEqual(predecessors(at('b', fresh)), []);
});
