import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { ProcessSystem } from '../../support/process-system.js';
import { until } from '../../support/wait.js';

const CODE = 4001;
const MIB = 1024 * 1024;
const SIZE = 8192;
/** Maximum size of the write-ahead log, including the growth from one commit. */
const LOG = 12 * MIB;
/** Memory limit for a dispatcher that keeps only a queue's newest messages in memory. */
const MEMORY = 400 * MIB;

interface Amounts {
  /** Total number of bytes to publish. */
  readonly total: number;
  /** Size limit of the queue, in bytes. */
  readonly kept: number;
  /** Constant lag of the slow consumer, in bytes. Must exceed what the dispatcher caches in memory. */
  readonly lag: number;
}

/** A condition variable: waiters re-check their condition after each notification. */
class Changes {
  private waiters: (() => void)[] = [];

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.waiters.push(resolve));
  }

  notify(): void {
    for (const resolve of this.waiters.splice(0)) resolve();
  }
}

function residentOf(pid: number): number {
  return Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) * 1024;
}

function sizeOf(file: string): number {
  return statSync(file, { throwIfNoEntry: false })?.size ?? 0;
}

/**
 * Writes and trims a queue at full speed while one consumer lags far behind and another never acknowledges.
 * Checks that the lagging consumer receives every message, and that the database, the log and the dispatcher's memory
 * stay bounded. Returns a summary.
 */
export async function consumeWithLag({ total, kept, lag }: Amounts): Promise<string> {
  await using system = await ProcessSystem.start({
    services: [{ code: CODE, kind: 'queue', maxBytes: kept, full: 'dropOldest', ackTimeout: '0s' }],
    dataDirectory: 'data',
    // Use the default heartbeat. A short heartbeat is missed at full speed, which would cause redeliveries.
    session: {},
  });
  const client = await system.client({ limits: {} });
  const provider = await system.publisher({ limits: {} });
  const changes = new Changes();
  const count = Math.floor(total / SIZE);
  const behind = Math.floor(lag / SIZE);
  let confirmed = 0;
  let read = 0;
  const gaps: unknown[] = [];
  const anomalies: string[] = [];
  let heldBack = 0;
  const stuck = client.consume(CODE, { group: 'stuck', ack: 'manual', window: 1 }, () => {});
  stuck.on('gap', ({ count: lost }) => {
    heldBack += lost;
  });
  const reader = client.consume(CODE, { group: 'behind', window: 64 }, async (message) => {
    if (message.sequence !== read + 1 || message.redelivered)
      anomalies.push(`${message.sequence} arrived after ${read}`);
    if (message.body[0] !== message.sequence % 251) anomalies.push(`${message.sequence} has the wrong body`);
    await changes.until(() => confirmed - read > behind || confirmed === count);
    read++;
    changes.notify();
  });
  reader.on('gap', (gap) => gaps.push(gap));
  await Promise.all([stuck.accepted(), reader.accepted()]);

  const sizes = { file: 0, log: 0, memory: 0 };
  const sample = () => {
    sizes.file = Math.max(sizes.file, sizeOf(join(system.folder, 'data', 'queues.db')));
    sizes.log = Math.max(sizes.log, sizeOf(join(system.folder, 'data', 'queues.db-wal')));
    sizes.memory = Math.max(sizes.memory, residentOf(system.dispatcher.pid));
  };
  const failures: unknown[] = [];
  const began = performance.now();
  for (let number = 1; number <= count; number++) {
    await provider.drained();
    await changes.until(() => number - read < 2 * behind);
    const body = new Uint8Array(SIZE - 64).fill(number % 251);
    provider.publish(CODE, body).then(
      () => {
        confirmed++;
        changes.notify();
      },
      (error) => failures.push(error),
    );
    if (number % 512 === 0) sample();
  }
  await until(
    () => read === count || anomalies.length + failures.length + gaps.length > 0,
    'all messages are read',
    60_000,
  );
  const seconds = (performance.now() - began) / 1000;
  sample();
  assert.deepEqual([failures, gaps, anomalies.slice(0, 3)], [[], [], []]);
  assert.equal(read, count);
  assert.ok(heldBack > 0, 'the stuck consumer received a gap event');
  const mib = (bytes: number) => Math.round(bytes / MIB);
  const shown = `file ${mib(sizes.file)}, log ${mib(sizes.log)}, memory ${mib(sizes.memory)} MiB at most`;
  assert.ok(sizes.log <= LOG, shown);
  assert.ok(sizes.file <= 1.5 * kept + 16 * MIB, shown);
  assert.ok(sizes.memory <= MEMORY, shown);
  await client.close();
  await provider.close();
  const speed = mib(total / seconds);
  return `${count} messages, ${mib(total)} MiB in ${seconds.toFixed(1)} s (${speed} MiB/s), ${mib(lag)} MiB behind: ${shown}`;
}
