// Kills a node every minute under stream and queue load. To run for an hour: `SOAK_MINUTES=60 npm run test:long --
// soak`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { QueueLedger } from '../process/queues/ledger.js';
import { consumer, Publisher } from '../process/queues/load.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { Witness } from './witness.js';

const MINUTES = Number(process.env.SOAK_MINUTES ?? 4);
const REQUESTS = 100;
const QUEUE = 41;

test(
  `${MINUTES} minutes with one node kill per minute cause no loss, no duplicates and no leak on the surviving node`,
  requires('linux', 'nats-server'),
  async (t) => {
    const more = { services: [{ code: QUEUE, kind: 'queue' as const }], dataDirectory: 'data' };
    await using system = await ProcessCluster.start({
      direct: true,
      every: 250,
      cluster: { home: 'b' },
      more,
    });
    const survivor = system.node('a');
    const book = new QueueLedger();
    const witnesses: Witness[] = [];
    for (const node of [survivor, system.node('b'), system.node('c')]) {
      const client = await node.client({ onWaiting() {} });
      witnesses.push(new Witness(client, REQUESTS));
      consumer(client, book, { code: QUEUE, group: 'g', window: 10 }).on('waiting', () => {});
    }
    const publishing = { publisher: () => survivor.publisher({ onWaiting() {} }) };
    const publisher = await Publisher.start(publishing, book, { name: 'p', code: QUEUE, atOnce: 10, every: 250 });
    const began = performance.now();
    const sizes: Record<'megabytes' | 'timers' | 'sessions' | 'lines', number>[] = [];
    for (let minute = 1; minute <= MINUTES; minute++) {
      const killed = minute % 2 === 0 ? 'b' : 'c';
      await system.node(killed).dispatcher.kill();
      await system.settled(['a', 'b', 'c'].filter((node) => node !== killed));
      await witnesses[0]!.flows(`minute ${minute}: all streams deliver without ${killed}`);
      await system.node(killed).startDispatcher();
      await system.settled();
      for (const witness of witnesses) await witness.flows(`minute ${minute}: all streams deliver`);
      await system.upstreamCount(REQUESTS);
      assert.deepEqual([book, ...witnesses].flatMap(({ faults }) => faults).slice(0, 5), [], `minute ${minute}`);
      await pause(Math.max(0, began + minute * 60_000 - performance.now()));
      const { timers, sessions, lines } = await survivor.status();
      sizes.push({ megabytes: Math.round(survivor.rss() / 1e6), timers, sessions, lines });
    }
    await publisher.finish();
    await until(() => book.missing('g').length === 0, 'all confirmed messages have arrived', LIMIT);
    const [early, last] = [sizes[Math.floor(MINUTES / 4)]!, sizes.at(-1)!];
    t.diagnostic(`${book}; ${witnesses.reduce((sum, { messages }) => sum + messages, 0)} live messages`);
    t.diagnostic(`after a quarter of the time ${JSON.stringify(early)}, at the end ${JSON.stringify(last)}`);
    assert.deepEqual([book.faults, book.refusals], [[], []]);
    for (const name of ['megabytes', 'timers', 'sessions', 'lines'] as const)
      assert.ok(last[name] <= early[name] * 1.25, name);
  },
);
