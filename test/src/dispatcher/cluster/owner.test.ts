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

/** Returns the number of streams whose owner changed, and their new owners. */
function moved(before: (string | undefined)[], after: (string | undefined)[]): [number, (string | undefined)[]] {
  const changed = after.filter((owner, index) => owner !== before[index]);
  return [changed.length, [...new Set(changed)]];
}

test('all nodes compute the same owner, and streams are spread evenly', () => {
  const owners = ownersBy(node('a'), node('b'), node('c'));
  assert.deepEqual(ownersBy(node('c'), node('a'), node('b')), owners);
  for (const name of ['a', 'b', 'c']) {
    const count = owners.filter((owner) => owner === name).length;
    assert.ok(count > 1800 && count < 2200, `${name} owns ${count}`);
  }
});

test('a node that joins or leaves moves only its own share of the streams', () => {
  const three = ownersBy(node('a'), node('b'), node('c'));
  const [count, to] = moved(three, ownersBy(node('a'), node('b'), node('c'), node('d')));
  assert.deepEqual(to, ['d']);
  assert.ok(count > 1300 && count < 1700, `${count} moved`);
  const without = ownersBy(node('a'), node('b'));
  assert.ok(three.every((owner, index) => owner === 'c' || owner === without[index]));
});

test('a joining node takes its share in steps and keeps the streams from earlier steps', () => {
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

test('only nodes with a provider own the streams of a code, and any node can if no node has a provider', () => {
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
