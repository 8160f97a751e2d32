// Adds and runs the jobs of healthy tenants, behind those of one tenant whose jobs fail.
import { setTimeout as pause } from 'node:timers/promises';
import { addJobs, backlog, createQueue } from '../lib/backlog-client.mjs';
import { withDeadline } from '../lib/deadline.mjs';
import { DeliveryTally } from '../lib/delivery-tally.mjs';
import { JOB_CONCURRENCY } from '../lib/queue-system.mjs';

export { createQueue, open } from '../lib/backlog-client.mjs';

const HEALTHY_TENANTS = 100;
const HEALTHY_MS = 5;
const FAILING_TENANT = 'failing';
const TEXT = 'x'.repeat(460);

const jobOf = (job, tenant) => ({ key: tenant, data: { job, tenant, text: TEXT } });

/** Adds each job when it is due, regardless of pending confirmations. */
async function addHealthy(count, dueAt) {
  const added = [];
  for (let next = 0; next < count;) {
    await pause(Math.max(0, dueAt(next) - performance.now()));
    const batch = [];
    for (; next < count && dueAt(next) <= performance.now(); next++)
      batch.push(jobOf(next, `tenant-${next % HEALTHY_TENANTS}`));
    if (batch.length > 0) added.push(backlog.add(batch));
  }
  await Promise.all(added);
}

/** Runs until every healthy job has finished, and leaves the remaining failing jobs in the queue. */
export async function besideFailingTenant({ count, rate, failing, failMs, limitMs }) {
  const tally = new DeliveryTally(count);
  const delays = new Float64Array(count);
  let begin;
  let finishedInTime = 0;
  let failures = 0;
  const dueAt = (job) => begin + (1000 * job) / rate;
  const handle = async ({ job, tenant }) => {
    if (tenant === FAILING_TENANT) {
      await pause(failMs);
      failures++;
      throw new Error('the job failed');
    }
    delays[job] = performance.now() - dueAt(job);
    await pause(HEALTHY_MS);
    if (performance.now() <= dueAt(count)) finishedInTime++;
    tally.record(job);
  };
  const work = async () => {
    await addJobs(failing, (job) => jobOf(job, FAILING_TENANT));
    const stop = await backlog.work(JOB_CONCURRENCY, handle);
    begin = performance.now();
    await Promise.all([addHealthy(count, dueAt), tally.ended]);
    await stop();
    tally.verify();
  };
  await withDeadline(work(), limitMs, () => tally.progress);
  delays.sort();
  const percentile = (share) => delays[Math.ceil(share * count) - 1];
  return { healthyRate: (rate * finishedInTime) / count, p50: percentile(0.5), p99: percentile(0.99), failures };
}

const addTenants = ({ count, keys }) => addJobs(count, (job) => jobOf(job, `tenant-${job % keys}`));

/** Runs a worker until it has finished `count` healthy jobs. */
export async function drain({ count, limitMs }) {
  const tally = new DeliveryTally(count);
  const handle = ({ job, tenant }) => {
    if (tenant === FAILING_TENANT) throw new Error('the job failed');
    tally.record(job);
  };
  const work = async () => {
    const stop = await backlog.work(JOB_CONCURRENCY, handle);
    await tally.ended;
    await stop();
    tally.verify();
  };
  await withDeadline(work(), limitMs, () => tally.progress);
}

/** Creates a queue whose group has read `blocked` jobs of the failing tenant, and adds the healthy jobs behind them. */
export async function storeBehindBlockedKey({ blocked, count, keys, limitMs }) {
  await createQueue({});
  await addJobs(blocked, (job) => jobOf(job, FAILING_TENANT));
  await addTenants({ count: keys, keys });
  await drain({ count: keys, limitMs });
  await addTenants({ count, keys });
}

/** Adds the jobs of one key after those of another. */
export async function importBatches({ count, keys, size }) {
  const text = 'x'.repeat(size);
  const share = count / keys;
  for (let key = 0; key < keys; key++)
    await addJobs(share, (job) => ({ key: `tenant-${key}`, data: { job: key * share + job, text } }));
}

export async function storeBatches(load) {
  await createQueue({});
  await importBatches(load);
}
