import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventReader } from '../support/event-reader.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { eventFor, postLines } from '../support/posts.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const USERS = Array.from({ length: 24 }, (_, index) => `user${index}`);

test(
  'while a cluster changes, each accepted event arrives in order or lies in a gap',
  requires('nats-server'),
  async (t) => {
    const more = { http: '127.0.0.1:0', services: [{ code: 2, ...pushed }] };
    await using system = await ProcessCluster.start({ nodes: ['a', 'b'], more });
    const url = (node: string) => `${system.node(node).logs('HTTP port open')[0]!.http}/services/2`;
    const open = async (user: string) =>
      (await EventReader.open(t, `${url('b')}/stream?params.user=${user}`)).received('event: snapshot');
    const pages = await Promise.all(USERS.map(open));
    const accepted = USERS.map((): number[] => []);
    let round = 0;
    const send = async () => {
      round++;
      const { status, sequences } = await postLines(
        `${url('a')}/publish?timeout=1s`,
        USERS.map((user) => eventFor(user, round)),
      );
      for (const [index, sequence] of sequences!.entries()) if (sequence !== null) accepted[index]!.push(round);
      return status === 200;
    };
    const sendDuring = async (change: Promise<unknown>) => {
      let isOver = false;
      const sending = until(() => send().then((isAccepted) => isAccepted && isOver), 'posts are accepted', 2 * LIMIT);
      await change.finally(() => (isOver = true));
      await sending;
    };

    await sendDuring(system.add('c').then(() => system.settled()));
    await sendDuring(
      system
        .node('c')
        .dispatcher.kill()
        .then(() => system.settled(['a', 'b'])),
    );
    await system.nats.kill();
    await until(async () => !(await send()) && accepted.every((own) => own.at(-1) !== round), 'all are refused', LIMIT);
    await sendDuring(system.nats.start().then(() => system.settled(['a', 'b'])));

    for (const [index, page] of pages.entries()) {
      await page.received(`data: ${round}\n`);
      let [last, hasGap] = [0, false];
      for (const { name, data } of page.events) {
        if (name === 'gap') hasGap = true;
        if (name !== 'message') continue;
        const next = Number(data);
        const isMissing = accepted[index]!.some((each) => each > last && each < next);
        assert.ok(next > last && (hasGap || !isMissing), `${USERS[index]} got ${next} after ${last}`);
        [last, hasGap] = [next, false];
      }
    }
  },
);

test(
  'a node takes no posts while NATS is silent, although its lease is still valid',
  requires('nats-server'),
  async () => {
    const more = { http: '127.0.0.1:0', services: [{ code: 2, ...pushed }] };
    await using system = await ProcessCluster.start({ nodes: ['a'], more });
    await using proxy = await FaultyProxy.start(system.nats.url.replace('nats:', 'tcp:'));
    const node = await system.add('b', { name: 'other', lease: '10m', nats: [proxy.address.replace('tcp:', 'nats:')] });
    const url = `${node.logs('HTTP port open')[0]!.http}/services/2/publish?timeout=1s`;
    const answers = (status: number) =>
      until(async () => (await postLines(url, [eventFor('ada', 1)])).status === status, `a post gets ${status}`, LIMIT);
    await answers(200);
    const { connections } = proxy;
    proxy.freeze();
    await answers(503);
    assert.equal(proxy.connections, connections);
    proxy.thaw();
    await answers(200);
  },
);
