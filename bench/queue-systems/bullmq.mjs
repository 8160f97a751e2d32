import redis from './redis-stream.mjs';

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
    return {
      async jobs(queue, concurrency, handle) {
        const jobs = new Queue(`jobs-${queue}`, { connection });
        // Trunkline keeps no finished jobs either.
        const options = { connection, concurrency, removeOnComplete: { count: 0 } };
        await new Worker(jobs.name, ({ data }) => handle(data), options).waitUntilReady();
        return (data) => jobs.add('job', data);
      },
    };
  },
};
