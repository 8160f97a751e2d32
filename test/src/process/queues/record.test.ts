// When a live stream is recorded into a queue, a consumer group that was offline misses nothing that the dispatcher
// received.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProcessSystem } from '../../support/process-system.js';
import type { Got } from '../../support/processes/consumer-process.js';
import { until } from '../../support/wait.js';
import { Journal, startMember } from './journal.js';
import { QueueLedger } from './ledger.js';
import { CODE, Member } from './members.js';

const LIVE = 1;
const params = { symbol: 'ACME' };

/** Returns the counter values of the provider's responses, ordered by sequence number. */
function numbersOf(got: readonly Got[]): number[] {
  const bodies = new Map(got.map(({ sequence, body }) => [sequence, (JSON.parse(body) as { n: number }).n]));
  return [...bodies].sort(([one], [other]) => one - other).map(([, n]) => n);
}

const counted = (count: number) => Array.from({ length: count }, (_, index) => index + 1);

async function startRecording() {
  const system = await ProcessSystem.start({
    services: [
      { code: LIVE, record: { queue: CODE, params: [params] } },
      { code: CODE, kind: 'queue', storage: 'disk' },
    ],
    dataDirectory: 'data',
  });
  const client = await system.client();
  const queue = async () => (await client.queues.list())[0]!;
  return { system, client, queue, [Symbol.asyncDispose]: () => system[Symbol.asyncDispose]() };
}

test('a restarted consumer receives everything that was recorded while no client was connected', async () => {
  await using recorded = await startRecording();
  const { system, queue } = recorded;
  const provider = await system.provider({ [LIVE]: { every: 2 } });
  const journal = new Journal(system);
  const first = await startMember(system, journal, 'g', 10);
  await until(() => journal.count('g', 'acked') > 50, 'the consumer has acknowledged messages');
  await first.kill();
  const { last } = await queue();
  await until(async () => (await queue()).last > last + 100, 'recording continues without a consumer');
  const wanted = (await queue()).last;
  await startMember(system, journal, 'g', 10);
  const got = () => journal.lines().filter((words) => words[2] === 'got');
  // The message that the killed consumer was processing returns after its retry delay, so later ones overtake it.
  const received = () => new Set(got().map((words) => Number(words[3])));
  await until(() => received().isSupersetOf(new Set(counted(wanted))), 'the group has caught up');
  const book = new QueueLedger();
  journal.enter(book);
  assert.deepEqual(book.faults, []);
  const bodies = new Map(got().map((words) => [Number(words[3]), (JSON.parse(words[6]!) as { n: number }).n]));
  const numbers = [...bodies].sort(([one], [other]) => one - other);
  // Response n of the stream is message n of the queue, so nothing is missing or duplicated.
  assert.deepEqual(
    numbers,
    counted(numbers.length).map((n) => [n, n]),
  );
  const { started } = await provider.report();
  assert.deepEqual(started, { [`${LIVE}:${JSON.stringify(params)}`]: 1 }, 'there is one upstream subscription');
});

test('a restarted dispatcher resumes recording and keeps the recorded messages', async () => {
  await using recorded = await startRecording();
  const { system, queue } = recorded;
  const provider = await system.provider({ [LIVE]: { every: 2 } });
  await until(async () => (await queue()).last > 100, 'messages are recorded');
  const { last } = await queue();
  await system.restartDispatcher();
  await until(async () => (await queue()).last > last + 100, 'recording has resumed');
  const wanted = (await queue()).last;
  const member = await Member.start(system, { acks: true });
  await until(async () => (await member.got()).some(({ sequence }) => sequence >= wanted), 'the group has caught up');
  const got = (await member.got()).filter(({ sequence }) => sequence <= wanted);
  assert.deepEqual(
    got.map(({ sequence }) => sequence),
    counted(wanted),
  );
  const numbers = numbersOf(got);
  assert.deepEqual(numbers.slice(0, last), counted(last), 'the messages from before the restart are complete');
  // Responses in flight during the kill are lost, but no response is duplicated or out of order.
  for (let index = 1; index < numbers.length; index++) {
    assert.ok(numbers[index]! > numbers[index - 1]!, `${numbers[index]} after ${numbers[index - 1]}`);
  }
  const { started } = await provider.report();
  assert.deepEqual(started, { [`${LIVE}:${JSON.stringify(params)}`]: 2 });
});
