import { setTimeout as pause } from 'node:timers/promises';
import { addJobs, backlog } from '../lib/backlog-client.mjs';
import { withDeadline } from '../lib/deadline.mjs';
import { DeliveryTally } from '../lib/delivery-tally.mjs';
import { JOB_CONCURRENCY } from '../lib/queue-system.mjs';

export { createQueue, open } from '../lib/backlog-client.mjs';

const FAILS_EVERY = 20;
const POLL_MS = 50;

/** Runs a batch in which every twentieth job fails all of its attempts. */
export function failing(load) {
  return run(load, { fails: (job) => job % FAILS_EVERY === 0, nextDelay: () => undefined });
}

/** Runs jobs with random delays of one to three times `delayMs`. */
export function delayed(load) {
  // A Lehmer generator with a fixed seed gives every system the same delays.
  const modulus = 2 ** 31 - 1;
  let state = 1;
  const nextDelay = () => {
    state = (state * 48_271) % modulus;
    return Math.round(load.delayMs * (1 + (2 * state) / modulus));
  };
  return run(load, { fails: () => false, nextDelay });
}

function fill({ count, size }, nextDelay) {
  const text = 'x'.repeat(size - JSON.stringify({ job: count, text: '' }).length);
  return addJobs(count, (job) => ({ data: { job, text }, delayMs: nextDelay() }));
}

/** Adds all jobs, then starts the worker, and waits until the server has no unfinished job. */
async function run(load, { fails, nextDelay }) {
  const tally = new DeliveryTally(load.count, (job) => (fails(job) ? load.retry.attempts : 1));
  const waiting = new Set();
  let peakRetries = 0;
  let failed = 0;
  let stored;
  const handle = async ({ job }) => {
    const attemptsLeft = tally.record(job);
    if (!fails(job)) return;
    if (attemptsLeft > 0) {
      peakRetries = Math.max(peakRetries, waiting.add(job).size);
    } else {
      waiting.delete(job);
      failed++;
    }
    throw new Error('the job failed');
  };
  const work = async () => {
    await fill(load, nextDelay);
    const stop = await backlog.work(JOB_CONCURRENCY, handle);
    await tally.ended;
    do {
      await pause(POLL_MS);
      stored = await backlog.counts();
      tally.verify();
    } while (stored.unfinished > 0 || stored.failed !== failed);
    await stop();
  };
  const progress = () =>
    stored === undefined
      ? tally.progress
      : `the server has ${stored.unfinished} unfinished jobs, and ${stored.failed} of ${failed} failed jobs`;
  await withDeadline(work(), load.limitMs, progress);
  return { deliveries: tally.deliveries, failed, peakRetries };
}
