import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventReader } from '../support/event-reader.js';
import { eventFor, postLines } from '../support/posts.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const USERS = Array.from({ length: 16 }, (_, index) => `user${index}`);
const [RING, LAST] = [2, 3];

test('events are pushed through any node', requires('nats-server'), async (t) => {
  const services = [
    { code: RING, ...pushed },
    { code: LAST, ...pushed, keep: 'last' as const },
  ];
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], more: { http: '127.0.0.1:0', services } });
  const url = (node: string, code: number) => `${system.node(node).logs('HTTP port open')[0]!.http}/services/${code}`;
  const send = (node: string, bodies: number[], code = RING, timeout = '1m') =>
    postLines(
      `${url(node, code)}/publish?timeout=${timeout}`,
      bodies.flatMap((body) => USERS.map((user) => eventFor(user, `${user} ${body}`))),
    );
  const open = (node: string, before: EventReader[] = [], code = RING) =>
    Promise.all(
      USERS.map(async (user, index) => {
        const query = `params.user=${user}&after=${before[index]?.lastId ?? ''}`;
        return (await EventReader.open(t, `${url(node, code)}/stream?${query}`)).received('event: snapshot');
      }),
    );
  const expect = async (readers: EventReader[], bodies: number[]) => {
    await until(() => readers.every(({ messages }) => messages.length >= bodies.length), 'the events arrive', LIMIT);
    assert.deepEqual(
      readers.map(({ messages }) => messages),
      USERS.map((user) => bodies.map((body) => `${user} ${body}`)),
    );
  };
  const hasGap = (reader: EventReader) => reader.named('gap').length > 0;
  let pages: EventReader[] = [];

  await t.test('each page gets its own events in order, and resumes on another node', async () => {
    assert.equal((await send('a', [0])).subscribed, 0);
    const first = await open('b');
    const many = Array.from({ length: 100 }, (_, index) => index + 1);
    assert.equal((await send('a', many)).subscribed, 1600);
    await expect(first, [0, ...many]);
    for (const page of first) page.response.destroy();
    await send('b', [101]);
    pages = await open('a', first);
    await expect(pages, [101]);
    assert.ok(![...first, ...pages].some(hasGap));
  });

  await t.test('a takeover gives a gap, and drops a last value that may be outdated', async () => {
    const values = await open('a', [], LAST);
    await send('b', [1], LAST);
    await expect(values, [1]);
    await system.node('b').dispatcher.kill();
    await system.settled(['a']);
    assert.equal((await send('a', [102])).status, 200);
    await expect(pages, [101, 102]);
    assert.ok(pages.some(hasGap) && !pages.every(hasGap));
    const later = await open('a', [], LAST);
    assert.ok(values.some(hasGap));
    assert.deepEqual(
      later.map(({ messages }) => messages.length === 0),
      values.map(hasGap),
    );
  });

  await t.test('a node without NATS refuses posts, and its pages are stale', async () => {
    await system.nats.kill();
    await until(() => pages.every((page) => page.named('status').at(-1)!.state === 'stale'), 'all are stale', LIMIT);
    const { status, accepted, error } = await send('a', [103], RING, '100ms');
    assert.deepEqual([status, accepted, error?.retryable], [503, 0, true]);
  });
});
