import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HistoryId } from '../../../../dispatcher/dist/cluster/membership/history-id.js';
import type { Lease } from '../../../../dispatcher/dist/cluster/ports.js';

const proposal = (name: string, revision: number) => ({
  lease: { incarnation: name, history: `${name}?` } as Lease,
  revision,
});

test("the earliest proposal for the cluster's ID wins, even if its lease is rewritten", () => {
  const id = new HistoryId('c');
  id.learn([proposal('a', 1), proposal('b', 2)]);
  id.learn([proposal('a', 3), proposal('b', 2)]);
  assert.equal(id.name, 'a');
});
