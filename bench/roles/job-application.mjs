import { loadQueueSystem } from '../lib/queue-system.mjs';

/** 100 bytes as JSON. */
const JOB = { report: 'r'.repeat(87) };
const DRAIN_MS = 60_000;

let client;
/** The function that adds a job, for each concurrency. Each has its own queue and worker. */
const adders = new Map();
let unfinished = 0;
let onDrained;

export async function open({ system, url }) {
  client = await (await loadQueueSystem(system)).connect(url);
}

async function handle({ report }) {
  if (report !== JOB.report) throw new Error('a job arrived with other data');
  if (--unfinished === 0) onDrained?.();
}

function drained() {
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => reject(new Error(`${unfinished} jobs were not processed`)), DRAIN_MS);
    onDrained = () => {
      onDrained = undefined;
      clearTimeout(late);
      resolve();
    };
  });
}

/** Adds jobs in `concurrency` loops for `ms`, waits until all are processed, and returns their number and rate. */
export async function measure({ concurrency, ms }) {
  if (!adders.has(concurrency)) adders.set(concurrency, await client.jobs(concurrency, concurrency, handle));
  const add = adders.get(concurrency);
  const begin = performance.now();
  let count = 0;
  const loop = async () => {
    for (; performance.now() < begin + ms; count++) {
      unfinished++;
      await add(JOB);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, loop));
  if (unfinished > 0) await drained();
  return { count, rate: (1000 * count) / (performance.now() - begin) };
}
