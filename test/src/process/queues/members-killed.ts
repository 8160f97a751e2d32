import assert from 'node:assert/strict';
import type { Provider } from '@trunkline/publisher';
import { SeededRandom } from '../../support/memory-link.js';
import type { Child } from '../../support/processes/child.js';
import { until } from '../../support/wait.js';
import { Journal, startMember } from './journal.js';
import { QueueLedger } from './ledger.js';
import { CODE, publisher, startQueueProcesses } from './members.js';

/** Number of consumers in each consumer group. */
const GROUPS = { three: 3, two: 2, one: 1 };
const WINDOW = 40;
const PER_ROUND = 400;

async function publish(provider: Provider, book: QueueLedger, round: number): Promise<void> {
  const bodies = Array.from({ length: PER_ROUND }, (_, index) => `${round}.${index}`);
  const sequences = await provider.publishMany(
    CODE,
    bodies.map((body) => ({ body })),
  );
  for (const [index, sequence] of sequences.entries()) book.confirm(bodies[index]!, sequence);
}

/**
 * In each round, kills and replaces one consumer of each group while it has unacknowledged messages. The dispatcher is
 * killed in a third of the rounds and stopped gracefully in another third. Returns a summary.
 */
export async function killMembers(rounds: number): Promise<string> {
  await using system = await startQueueProcesses();
  await using provider = await publisher(system);
  const random = new SeededRandom(rounds);
  const book = new QueueLedger();
  const journal = new Journal(system);
  const members: { group: string; child: Child }[] = [];
  for (const [group, count] of Object.entries(GROUPS)) {
    for (let index = 0; index < count; index++)
      members.push({ group, child: await startMember(system, journal, group, WINDOW) });
  }
  for (let round = 1; round <= rounds; round++) {
    const acked = journal.count('one', 'acked');
    const published = publish(provider, book, round);
    await until(() => journal.count('one', 'acked') > acked + PER_ROUND / 4, `round ${round}: messages are handled`);
    const victims = Object.keys(GROUPS).map((group) => {
      const those = members.filter((member) => member.group === group);
      return those[Math.floor(random.next() * those.length)]!;
    });
    for (const { child } of victims) child.signal('SIGKILL');
    if (round % 3 === 1) await system.restartDispatcher();
    if (round % 3 === 2) {
      system.dispatcher.signal('SIGTERM');
      assert.equal((await system.dispatcher.ended()).code, 0);
      await system.startDispatcher();
    }
    for (const victim of victims) victim.child = await startMember(system, journal, victim.group, WINDOW);
    await published;
  }
  const client = await system.client();
  await until(
    async () => {
      const [queue] = await client.queues.list();
      const { messages, groups } = queue!;
      return messages === 0 && groups.every(({ waiting, outstanding }) => waiting + outstanding === 0);
    },
    'all messages are acknowledged',
    30_000,
  );
  journal.enter(book);
  assert.deepEqual(book.faults.slice(0, 5), []);
  for (const group of Object.keys(GROUPS))
    assert.deepEqual(book.missing(group).slice(0, 5), [], `group ${group} missed messages`);
  assert.equal(book.confirmed.size, rounds * PER_ROUND);
  assert.equal((await client.queues.list())[0]!.last, rounds * PER_ROUND, 'each message is stored once');
  assert.ok(book.redelivered >= rounds, 'the messages of the killed consumers were redelivered');
  return `${rounds} rounds: ${book}`;
}
