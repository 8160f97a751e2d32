import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UnstoredPosts } from '../../../../dispatcher/dist/cluster/queues/unstored-posts.js';

test('a commit that stores the whole backlog of an overload admits no flood, but a pause does', () => {
  let now = 0;
  const posts = new UnstoredPosts({ now: () => now, failures: { note() {} } } as never, 2000);
  const flood = () => {
    let admitted = 0;
    for (; admitted < 100 && posts.refusal(1, 'NATS') === undefined; admitted++) posts.add(1, 100_000);
    return admitted;
  };
  posts.add(1, 400_000);
  now = 2000;
  assert.equal(flood(), 0);
  now = 2500;
  posts.remove(1, 400_000, true);
  assert.equal(flood(), 4);
  posts.remove(1, 400_000, true);
  now = 5000;
  assert.equal(flood(), 100);
});
