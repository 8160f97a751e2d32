// Node a is the home of replicated queues. Its link to NATS becomes thin, whereas node b reaches both at full speed.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { type PostReply, post, postLines } from '../support/posts.js';
import { LIMIT } from '../support/process-cluster.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { ThinLink } from '../support/thin-link.js';
import { until } from '../support/wait.js';

const [RECORDED, QUEUE, OTHER] = [1, 2, 3];
const BODY = JSON.stringify('x'.repeat(100_000));
const BACKLOG = 100;

async function start(t: TestContext) {
  const nats = await NatsServer.start();
  const link = await ThinLink.start(Number(new URL(nats.url).port));
  const node = (name: string, url: string) =>
    InProcessDaemon.open(t, {
      listen: ['tcp://127.0.0.1:0'],
      http: '127.0.0.1:0',
      dataDirectory: 'data',
      services: [
        { code: RECORDED, ...pushed, record: QUEUE },
        { code: QUEUE, kind: 'queue' },
        { code: OTHER, kind: 'queue' },
      ],
      cluster: { name: 'test', node: name, nats: [url], home: ['a'], replicas: 1, grace: '9s' },
    });
  const a = await node('a', `nats://127.0.0.1:${link.port}`);
  const b = await node('b', nats.url);
  t.after(async () => {
    link[Symbol.dispose]();
    await nats[Symbol.asyncDispose]();
  });
  const [home, other] = [a, b].map(({ dispatcher }) => dispatcher.httpAddress!) as [string, string];
  const isSettled = () =>
    b.dispatcher.cluster!.nodes().filter(({ share, behind }) => share === 1 && !behind).length === 2;
  await until(isSettled, 'both nodes have their streams', LIMIT);
  await until(async () => (await post(`${other}/queues/${OTHER}`, '1')).status === 201, 'the queues are open', LIMIT);

  /** Posts a backlog, and then tiny messages until one is refused. Returns a function that releases the link. */
  const overload = async (send: (body: string) => Promise<PostReply>) => {
    link.up.rate = 300_000;
    const replies = Array.from({ length: BACKLOG }, () => send(BODY));
    let refusal: PostReply | undefined;
    await until(async () => {
      const reply = send('1');
      replies.push(reply);
      void reply.then((each) => {
        if (each.status === 429) refusal = each;
      });
      return refusal !== undefined;
    }, 'a post is refused');
    assert.equal(refusal!.error!.retryable, true);
    assert.match(refusal!.error!.message, /the link to .* has reached "cluster.maxLinkDelay"; nothing was sent/);
    return async () => {
      link.up.rate = Number.POSITIVE_INFINITY;
      const statuses = (await Promise.all(replies)).map(({ status }) => status);
      assert.deepEqual(new Set(statuses.filter((status) => status >= 300)), new Set([429]));
      return statuses.filter((status) => status < 300).length;
    };
  };
  return { a, home, other, overload, stored: () => a.dispatcher.queues.find(QUEUE)!.last };
}

test(
  'posts to a replicated queue get status 429 while the link to its log is full',
  requires('nats-server'),
  async (t) => {
    const { a, home, other, overload, stored } = await start(t);
    const publisher = await connect(a.address, quiet);
    t.after(() => publisher.close());
    const release = await overload((body) => post(`${home}/queues/${QUEUE}?timeout=1m`, body));
    const published = publisher.publish(QUEUE, 'waits');
    const elsewhere = post(`${home}/queues/${OTHER}?timeout=1m`, '1');
    const batch = await postLines(`${home}/queues/${QUEUE}`, [{ body: 1 }, { body: 2, id: 'own' }, { body: 3 }]);
    assert.equal(batch.status, 429);
    const forwarded = post(`${other}/queues/${QUEUE}?timeout=1m`, '1');
    assert.equal((await forwarded).status, 429);
    const confirmed = await release();
    await published;
    assert.deepEqual([(await elsewhere).status, stored()], [201, confirmed + 1]);
    assert.equal((await post(`${other}/queues/${QUEUE}`, '1')).status, 201);
  },
);

for (const owner of ['a', 'b']) {
  test(
    `recorded pushes of node ${owner} get status 429 while their link is full`,
    requires('nats-server'),
    async (t) => {
      const { a, home, other, overload, stored } = await start(t);
      const users = Array.from({ length: 100 }, (_, index) => `u${index}`);
      const user = users.find(
        (each) => a.dispatcher.cluster!.ownerOf(RECORDED, JSON.stringify({ user: each })) === owner,
      );
      const url = `${owner === 'a' ? home : other}/services/${RECORDED}/publish?params.user=${user}&timeout=1m`;
      assert.equal((await post(url, '1')).status, 200);
      const before = stored();
      const release = await overload((body) => post(url, body));
      assert.equal(await release(), stored() - before);
      assert.equal((await post(url, '1')).status, 200);
    },
  );
}
