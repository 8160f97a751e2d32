import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Candidate, OwnerTable, WHOLE_SHARE } from '../../../../dispatcher/dist/cluster/membership/owner-table.js';

const REQUESTS = Array.from({ length: 6000 }, (_, index) => `{"symbol":"S${index}"}`);

const node = (name: string, more: Partial<Candidate> = {}): Candidate => ({
  node: name,
  incarnation: '1',
  share: WHOLE_SHARE,
  codes: [1, 100],
  ...more,
});

const ownersBy = (...candidates: Candidate[]) => {
  const table = new OwnerTable(candidates);
  return REQUESTS.map((params) => table.ownerOf(7, params)?.node);
};

/** How many have another owner, and who the new ones are. */
function moved(before: (string | undefined)[], after: (string | undefined)[]): [number, (string | undefined)[]] {
  const changed = after.filter((owner, index) => owner !== before[index]);
  return [changed.length, [...new Set(changed)]];
}

test('all nodes find the same owner, and each node has its part', () => {
  const owners = ownersBy(node('a'), node('b'), node('c'));
  assert.deepEqual(ownersBy(node('c'), node('a'), node('b')), owners);
  for (const name of ['a', 'b', 'c']) {
    const count = owners.filter((owner) => owner === name).length;
    assert.ok(count > 1800 && count < 2200, `${name} owns ${count}`);
  }
});

test('who comes takes a part of everybody, who leaves gives his part to all, and nothing else moves', () => {
  const three = ownersBy(node('a'), node('b'), node('c'));
  const [count, to] = moved(three, ownersBy(node('a'), node('b'), node('c'), node('d')));
  assert.deepEqual(to, ['d']);
  assert.ok(count > 1300 && count < 1700, `${count} moved`);
  const without = ownersBy(node('a'), node('b'));
  assert.ok(three.every((owner, index) => owner === 'c' || owner === without[index]));
});

test('a node takes its share in steps, each of which keeps what the one before took', () => {
  const before = ownersBy(node('a'), node('b'));
  let last = before;
  for (const share of [1, 2, 4, WHOLE_SHARE]) {
    const owners = ownersBy(node('a'), node('b'), node('c', { share }));
    assert.ok(owners.every((owner, index) => owner === 'c' || owner === before[index]));
    assert.ok(last.every((owner, index) => owner !== 'c' || owners[index] === 'c'));
    const count = owners.filter((owner) => owner === 'c').length;
    assert.ok(Math.abs(count - (2000 * share) / WHOLE_SHARE) < 250, `${count} with ${share}`);
    last = owners;
  }
});

test('only nodes with a provider for the code own its requests; without one they wait at the same node', () => {
  const table = new OwnerTable([
    node('a', { codes: [1, 5, 9, 9] }),
    node('b', { codes: [6, 9] }),
    node('c', { share: 0 }),
  ]);
  const owners = (code: number) => new Set(REQUESTS.map((params) => table.ownerOf(code, params)?.node));
  const found = [1, 5, 6, 8, 9, 10].map((code) => [...owners(code)].sort().join(''));
  assert.deepEqual(found, ['a', 'a', 'b', 'b', 'ab', 'ab']);
  assert.equal(new OwnerTable([]).ownerOf(1, ''), undefined);
});
