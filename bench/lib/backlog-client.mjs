// The connection and the current queue of a process that adds and runs the jobs of a `bad-day` row.
import { loadQueueSystem } from './queue-system.mjs';

const BATCH_SIZE = 1000;

let client;
let queues = 0;
export let backlog;

export async function open({ system, url }) {
  client = await (await loadQueueSystem(system)).connect(url);
}

export async function createQueue({ retry }) {
  backlog = await client.backlog(++queues, retry);
}

/** Adds the jobs numbered from 0 to `count - 1`, one batch at a time. */
export async function addJobs(count, jobOf) {
  for (let first = 0; first < count; first += BATCH_SIZE)
    await backlog.add(Array.from({ length: Math.min(BATCH_SIZE, count - first) }, (_, at) => jobOf(first + at)));
}
