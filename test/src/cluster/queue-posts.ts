import assert from 'node:assert/strict';
import type { ReplicatedCluster } from '../replication/replicated-cluster.js';

/** The numbers of lines in the posts of the concurrent posters at each node. The largest takes several batches. */
const LINES = [1, 1, 1, 3, 40];
const PADDING = 'x'.repeat(4000);

export async function postToQueue(url: string, timeout: string, lines = 1, target = '41') {
  const response = await fetch(`${url}/queues/${target}?timeout=${timeout}`, {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: `{"body":"${PADDING}"}\n`.repeat(lines),
  });
  return { status: response.status, text: await response.text() };
}

/** Posts to queue 41 at the nodes throughout an event, and checks that every line is stored once and in order. */
export async function assertPostsOutlast(
  system: ReplicatedCluster,
  nodes: string[],
  event: () => Promise<void>,
  target = '41',
) {
  const before = (await system.depth(nodes[0]!, 41))!;
  const replies: { status: number; text: string }[] = [];
  let isOver = false;
  const posters = nodes.flatMap((node) =>
    LINES.map(async (lines) => {
      const url = system.http(node);
      while (!isOver) replies.push(await postToQueue(url, '1m', lines, target));
    }),
  );
  try {
    await system.until(() => replies.length >= posters.length, 'posts are answered');
    await event();
  } finally {
    isOver = true;
    await Promise.all(posters);
  }
  assert.deepEqual(
    replies.filter(({ status }) => status !== 201),
    [],
  );
  const posts = replies.map(({ text }) => JSON.parse(text).sequences as number[]);
  for (const sequences of posts)
    assert.deepEqual(
      sequences,
      sequences.toSorted((a, b) => a - b),
    );
  assert.equal(await system.depth(nodes[0]!, 41), before + posts.flat().length);
}
