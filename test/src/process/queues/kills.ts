import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { SeededRandom } from '../../support/memory-link.js';
import { ProcessSystem } from '../../support/process-system.js';
import { until } from '../../support/wait.js';
import { QueueBook } from './book.js';
import { consumer, Publisher, publishDelayed, slowWorker } from './load.js';

const CODE = 4001;
const DEAD = 4002;
const GROUPS = ['shared', 'shared', 'alone'];
/** Its workers take their time, so it gets only a part of what is published. */
const SLOW = 'slow';

export interface Kills {
  readonly rounds: number;
  /** How many messages wait for their time in the queue, and after how many ms the first and the last are due. */
  readonly delayed: number;
  readonly due: readonly [first: number, last: number];
}

/**
 * The dispatcher is killed so many times under load, at any moment; returns the figures (F81). Nothing that was
 * confirmed is lost or stored twice, nothing that was acknowledged for certain comes again, nothing is dropped that no
 * handler has seen.
 */
export async function killUnderLoad(kills: Kills): Promise<string> {
  await using world = await ProcessSystem.start(KILLED_QUEUES);
  return await killIn(world, kills);
}

export const KILLED_QUEUES: Pick<ConfigurationInput, 'services' | 'dataDirectory'> = {
  services: [
    { code: CODE, kind: 'queue', storage: 'disk', maxDeliveries: 10, deadLetter: DEAD },
    { code: DEAD, kind: 'queue', storage: 'disk' },
  ],
  dataDirectory: 'data',
};

/** The same for whatever has `KILLED_QUEUES`. */
export async function killIn(
  world: Pick<ProcessSystem, 'client' | 'publisher' | 'restartDispatcher'>,
  { rounds, delayed, due }: Kills,
): Promise<string> {
  const random = new SeededRandom(rounds);
  const book = new QueueBook();
  const began = performance.now();
  const consumers = [];
  for (const group of GROUPS) {
    consumers.push(consumer(await world.client(), book, { code: CODE, group, window: 100 }));
  }
  book.parts.set(SLOW, SLOW);
  const startWorker = async () =>
    slowWorker(await world.client(), book, { code: CODE, group: SLOW, filter: `key == "${SLOW}"`, takes: 50 });
  const workers = [await startWorker(), await startWorker()];
  await publishDelayed(world, book, { code: CODE, count: delayed, due });
  const publishers = await Promise.all([
    ...[0, 0, 900].map((size, index) => Publisher.start(world, book, { name: `p${index}`, code: CODE, size })),
    Publisher.start(world, book, { name: SLOW, key: SLOW, code: CODE, atOnce: 4, every: 300 }),
  ]);
  for (let round = 1; round <= rounds; round++) {
    const before = { confirmed: book.confirmed.size, acked: book.acked('shared'), slow: book.acked(SLOW) };
    const flows = () =>
      book.confirmed.size > before.confirmed + 500 &&
      book.acked('shared') > before.acked + 100 &&
      book.acked(SLOW) > before.slow;
    await until(flows, `round ${round}: publishes and acknowledgements are confirmed`, 30_000);
    await pause(random.next() * 60);
    await world.restartDispatcher();
    assert.deepEqual(book.faults.slice(0, 5), [], `round ${round}`);
    // a new version of the worker
    void workers.shift()!.close();
    workers.push(await startWorker());
  }
  await Promise.all(publishers.map((publisher) => publisher.finish()));
  const seconds = (performance.now() - began) / 1000;
  const client = await world.client();
  const countWaiting = async () => {
    const [queue] = await client.queues.list();
    return queue!.groups.reduce((sum, { waiting, outstanding }) => sum + waiting + outstanding, 0);
  };
  for (let waiting = await countWaiting(); waiting > 0; ) {
    const before = waiting;
    await until(
      async () => {
        waiting = await countWaiting();
        return waiting < before;
      },
      'more is acknowledged',
      60_000 + due[1],
    );
  }
  await until(async () => (await client.queues.list())[0]!.messages === 0, 'nothing is left (F98)');
  assert.deepEqual(book.faults.slice(0, 5), []);
  for (const group of new Set([...GROUPS, SLOW]))
    assert.deepEqual(book.missing(group).slice(0, 5), [], `lost to ${group}`);
  assert.deepEqual(book.refusals.slice(0, 5), []);
  // each confirmed and each unconfirmed publish has at most one place, so the sequences tell how many there are
  const [queue, dead] = await client.queues.list();
  assert.equal(dead!.last, 0, 'no dead letters');
  const unseen = [...book.countedUnseen.values()].reduce((sum, count) => sum + count, 0);
  assert.ok(
    unseen <= book.lostSessions,
    `${unseen} deliveries count that nobody saw, of ${book.lostSessions} sessions`,
  );
  assert.ok(queue!.last <= book.confirmed.size + book.unknown.size, `${queue!.last} stored`);
  return `${rounds} kills in ${seconds.toFixed(1)} s: ${book}`;
}
