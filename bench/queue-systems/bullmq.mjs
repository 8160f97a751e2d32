import redis from './redis-stream.mjs';

function retryOptions({ attempts, delayMs, jitter }) {
  // BullMQ's jitter shortens a delay, so the same range is expressed from its upper end.
  const backoff = { type: 'exponential', delay: delayMs * (1 + jitter), jitter: jitter / (1 + jitter) };
  // Trunkline stores no stack traces either.
  return { attempts, backoff, stackTraceLimit: 0 };
}

export default {
  name: 'bullmq',
  title: 'BullMQ on Redis, appendfsync always',
  client: 'bullmq',
  version: redis.version,
  start: redis.start,

  async connect(url) {
    const { Queue, Worker } = await import('bullmq');
    const { hostname, port } = new URL(url);
    const connection = { host: hostname, port: Number(port) };
    const startWorker = async (name, concurrency, handle) => {
      // Trunkline keeps no finished jobs either.
      const options = { connection, concurrency, removeOnComplete: { count: 0 } };
      const worker = new Worker(name, ({ data }) => handle(data), options);
      await worker.waitUntilReady();
      return worker;
    };
    return {
      async jobs(queue, concurrency, handle) {
        const jobs = new Queue(`jobs-${queue}`, { connection });
        await startWorker(jobs.name, concurrency, handle);
        return (data) => jobs.add('job', data);
      },
      async backlog(queue, retry) {
        const jobs = new Queue(`backlog-${queue}`, { connection, defaultJobOptions: retry && retryOptions(retry) });
        await jobs.waitUntilReady();
        return {
          add: (batch) =>
            jobs.addBulk(batch.map(({ data, delayMs }) => ({ name: 'job', data, opts: { delay: delayMs } }))),
          async work(concurrency, handle) {
            const worker = await startWorker(jobs.name, concurrency, handle);
            return () => worker.close();
          },
          async counts() {
            const { waiting, active, delayed, failed } = await jobs.getJobCounts();
            return { unfinished: waiting + active + delayed, failed };
          },
        };
      },
    };
  },
};
