import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findDisorder, type Run } from '../../sim/ordering/key-model.js';
import { ProcessSystem } from '../../support/process-system.js';
import type { JournalLine, KeyedJob } from '../../support/processes/keyed-worker-process.js';
import { Dice } from '../../support/simulated-runtime.js';
import { until } from '../../support/wait.js';

const CODE = 4001;
const KEYS = 20;
const JOBS_PER_KILL = 200;
const TIMEOUT_MS = 500;
const LIMIT = 60_000;

function readJournal(file: string): JournalLine[] {
  const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line));
}

/** Returns the runs of each sequence number. */
function runsOf(lines: readonly JournalLine[]): Map<number, Run[]> {
  const times = new Map(lines.map(({ run, event, at }) => [`${run} ${event}`, at]));
  const runs = new Map<number, Run[]>();
  for (const { run, sequence, at } of lines.filter(({ event }) => event === 'started')) {
    const [succeededAt, failedAt] = [times.get(`${run} succeeded`), times.get(`${run} failed`)];
    const outcome = { hasSucceeded: succeededAt !== undefined, mayHaveLapsed: !times.has(`${run} accepted`) };
    runs.set(sequence, [
      ...(runs.get(sequence) ?? []),
      { startedAt: at, endedAt: succeededAt ?? failedAt, ...outcome },
    ]);
  }
  return runs;
}

/** Kills a worker and the dispatcher in each round while jobs run, checks the order of each key, and returns a summary. */
export async function killDuringOrderedJobs(rounds: number): Promise<string> {
  const retry = { initialDelay: '10ms', maxDelay: '50ms' };
  await using system = await ProcessSystem.start({
    services: [{ code: CODE, kind: 'queue', order: 'key', ackTimeout: `${TIMEOUT_MS}ms`, retry }],
    dataDirectory: 'data',
  });
  const dice = new Dice(rounds);
  const journal = join(system.folder, 'journal');
  writeFileSync(journal, '');
  const startWorker = async () => {
    const worker = system.child('./keyed-worker-process.js');
    await worker.call('run', system.address, CODE, journal);
    return worker;
  };
  const workers = await Promise.all([startWorker(), startWorker()]);
  const publisher = await system.publisher({ onWaiting() {} });
  const keys = new Map<number, string>();
  const publish = async (index: number) => {
    const key = `k${dice.between(1, KEYS)}`;
    const ms = [index === 0 ? 2 * TIMEOUT_MS : dice.between(0, 20), dice.between(0, 20)] as const;
    const job: KeyedJob = { failures: dice.chance(0.15) ? dice.between(1, 4) : 0, ms };
    keys.set(await publisher.publish(CODE, job, { key, timeoutMs: LIMIT }), key);
  };
  const acceptedCount = () => readJournal(journal).filter(({ event }) => event === 'accepted').length;
  const load = async () => {
    const before = acceptedCount();
    await Promise.all(Array.from({ length: JOBS_PER_KILL }, (_, index) => publish(index)));
    await until(() => acceptedCount() > before + JOBS_PER_KILL / 4, 'jobs run', LIMIT);
  };
  for (let round = 0; round < rounds; round++) {
    await load();
    await workers[round % 2]!.kill();
    workers[round % 2] = await startWorker();
    await load();
    await system.restartDispatcher();
  }
  const client = await system.client();
  await until(async () => (await client.queues.list())[0]!.messages === 0, 'the queue is empty', LIMIT);

  const runs = runsOf(readJournal(journal));
  const messages = [...keys].map(([sequence, key]) => ({ sequence, key, runs: runs.get(sequence) ?? [] }));
  assert.deepEqual([...findDisorder(messages)].slice(0, 5), []);
  const lost = messages.filter((message) => !message.runs.some(({ hasSucceeded }) => hasSucceeded));
  assert.deepEqual(lost.slice(0, 5), []);
  const all = [...runs.values()].flat();
  const lapsed = all.filter(({ mayHaveLapsed }) => mayHaveLapsed);
  assert.ok(lapsed.length > 0, 'some runs were interrupted');
  return `${messages.length} jobs in ${all.length} runs, of which ${lapsed.length} were interrupted`;
}
