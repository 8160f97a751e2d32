import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { SeededRandom } from '../../support/memory-link.js';
import { ProcessSystem } from '../../support/process-system.js';
import { QUICK_RETRY } from '../../support/quick-retry.js';
import { until } from '../../support/wait.js';
import { QueueLedger } from './ledger.js';
import { consumer, Publisher, publishDelayed, slowWorker } from './load.js';

const CODE = 4001;
const DEAD = 4002;
const GROUPS = ['shared', 'shared', 'alone'];
/** Name of the consumer group with slow handlers. A filter limits the group to a part of the messages. */
const SLOW = 'slow';

export interface Kills {
  readonly rounds: number;
  /** Number of delayed messages. `due` holds the delays of the first and the last message, in milliseconds. */
  readonly delayed: number;
  readonly due: readonly [first: number, last: number];
  /** Slows the publishers from each kill until the system has recovered. Kills still happen under full load. */
  readonly recoveryPauseMs?: number;
}

/**
 * Kills the dispatcher repeatedly at random moments under load, and returns a summary. Checks that no confirmed
 * message is lost or stored twice, that no message is redelivered after a confirmed acknowledgement, and that no
 * message is dead-lettered without reaching a handler.
 */
export async function killUnderLoad(kills: Kills): Promise<string> {
  await using system = await ProcessSystem.start(KILLED_QUEUES);
  return await killIn(system, kills);
}

export const KILLED_QUEUES: Pick<ConfigurationInput, 'services' | 'dataDirectory'> = {
  services: [
    { code: CODE, kind: 'queue', storage: 'disk', maxDeliveries: 10, retry: QUICK_RETRY, deadLetter: DEAD },
    { code: DEAD, kind: 'queue', storage: 'disk' },
  ],
  dataDirectory: 'data',
};

/** Runs the kill scenario on any system that is configured with `KILLED_QUEUES`. */
export async function killIn(
  system: Pick<ProcessSystem, 'client' | 'publisher' | 'restartDispatcher'>,
  { rounds, delayed, due, recoveryPauseMs = 0 }: Kills,
): Promise<string> {
  const random = new SeededRandom(rounds);
  const book = new QueueLedger();
  const began = performance.now();
  const consumers = [];
  for (const group of GROUPS) {
    consumers.push(consumer(await system.client(), book, { code: CODE, group, window: 100 }));
  }
  book.parts.set(SLOW, SLOW);
  const startWorker = async () =>
    slowWorker(await system.client(), book, { code: CODE, group: SLOW, filter: `key == "${SLOW}"`, takes: 50 });
  const workers = [await startWorker(), await startWorker()];
  await publishDelayed(system, book, { code: CODE, count: delayed, due });
  const publishers = await Promise.all([
    ...[0, 0, 900].map((size, index) => Publisher.start(system, book, { name: `p${index}`, code: CODE, size })),
    Publisher.start(system, book, { name: SLOW, key: SLOW, code: CODE, atOnce: 4, every: 300 }),
  ]);
  for (let round = 1; round <= rounds; round++) {
    const before = { confirmed: book.confirmed.size, acked: book.acked('shared'), slow: book.acked(SLOW) };
    const flows = () =>
      book.confirmed.size > before.confirmed + 500 &&
      book.acked('shared') > before.acked + 100 &&
      book.acked(SLOW) > before.slow;
    await until(flows, `round ${round}: publishes and acknowledgements are confirmed`, 30_000);
    await pause(random.next() * 60);
    for (const publisher of publishers) publisher.pauseMs = recoveryPauseMs;
    await system.restartDispatcher();
    for (const publisher of publishers) publisher.pauseMs = 0;
    assert.deepEqual(book.faults.slice(0, 5), [], `round ${round}`);
    // Replace a worker, as a deployment would.
    void workers.shift()!.close();
    workers.push(await startWorker());
  }
  await Promise.all(publishers.map((publisher) => publisher.finish()));
  const seconds = (performance.now() - began) / 1000;
  const client = await system.client();
  const countWaiting = async () => {
    const [queue] = await client.queues.list();
    return queue!.groups.reduce((sum, { waiting, outstanding }) => sum + waiting + outstanding, 0);
  };
  for (let waiting = await countWaiting(); waiting > 0;) {
    const before = waiting;
    await until(
      async () => {
        waiting = await countWaiting();
        return waiting < before;
      },
      'more messages are acknowledged',
      60_000 + due[1],
    );
  }
  await until(async () => (await client.queues.list())[0]!.messages === 0, 'the queue is empty');
  assert.deepEqual(book.faults.slice(0, 5), []);
  for (const group of new Set([...GROUPS, SLOW]))
    assert.deepEqual(book.missing(group).slice(0, 5), [], `group ${group} missed messages`);
  assert.deepEqual(book.refusals.slice(0, 5), []);
  // Each publish is stored at most once, so the last sequence number cannot exceed the number of publishes.
  const [queue, dead] = await client.queues.list();
  assert.equal(dead!.last, 0, 'no dead letters');
  const unseen = [...book.countedUnseen.values()].reduce((sum, count) => sum + count, 0);
  assert.ok(
    unseen <= book.lostSessions,
    `${unseen} counted deliveries reached no handler, with ${book.lostSessions} lost sessions`,
  );
  assert.ok(queue!.last <= book.confirmed.size + book.unknown.size, `${queue!.last} stored`);
  return `${rounds} kills in ${seconds.toFixed(1)} s: ${book}`;
}
