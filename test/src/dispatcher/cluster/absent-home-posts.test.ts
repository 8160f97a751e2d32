import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HeldPosts } from '../../../../dispatcher/dist/cluster/queues/held-posts.js';

function start() {
  const world = { now: 0, isPlanned: true, home: 'a' as string | undefined, hasQueue: true };
  const events: string[] = [];
  const total = { bytes: 0, count: 0 };
  const core = { now: () => world.now, context: { timers: { start() {} } } };
  const handovers = { isPlanned: () => world.isPlanned, adoptPost: () => world.hasQueue };
  const held = new HeldPosts(core as never, handovers, () => world.home, total);
  const add = (name: string) =>
    held.add({
      node: 'a',
      code: 1,
      runs: [{ bytes: new Uint8Array(100), count: 1 }],
      since: world.now,
      resume: () => events.push(`${name} resumed`),
      end: (isLost) => events.push(`${name} ${isLost ? 'lost' : 'stored'}`),
    });
  const after = (change: Partial<typeof world>) => {
    Object.assign(world, change);
    held.onTimer();
    return events.splice(0);
  };
  return { add, after, total };
}

test('a post without a sender waits a minute for its home, and then releases its memory', () => {
  const { add, after, total } = start();
  add('first');
  assert.deepEqual(after({ now: 60_000 }), []);
  add('second');
  add('third');
  assert.deepEqual(after({ now: 60_001 }), ['first lost']);
  assert.deepEqual(total, { bytes: 200, count: 2 });
  assert.deepEqual(after({ isPlanned: false }), ['second resumed', 'third resumed']);
  assert.deepEqual(total, { bytes: 0, count: 0 });
});

test('a waiting post counts as lost if its queue has been removed', () => {
  const { add, after } = start();
  add('first');
  assert.deepEqual(after({ home: undefined }), ['first stored']);
  add('second');
  assert.deepEqual(after({ hasQueue: false }), ['second lost']);
});
