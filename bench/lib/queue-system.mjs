/*
 * Each file in queue-systems/ is the adapter for one system with durable queues. Adapters must not use `this`, because
 * other adapters copy their methods.
 *
 *   name, title, client    `client` is the npm package of the system's Node.js client, or a description of the client.
 *   guarantee              Durability of a confirmed message, if the message is not flushed to disk.
 *   queueType              The `x-queue-type` of an AMQP broker's queues.
 *   version()              Returns the server version. Throws NotInstalledError if the server is not installed.
 *   start()                Starts the server with its data in `scratch()` and returns { url, pid, stop() }.
 *   startWithBacklogs(count, retry)  Replaces `start` in the rows with keys if the server must know its queues in advance.
 *   connect(url)           Runs in a client process and returns a client:
 *     create(queue, groups)  Creates an empty durable queue. Each consumer group receives all messages.
 *     remove(queue, groups)  Deletes the queue.
 *     publisher(queue)       Returns a function (body, stored) that publishes and calls `stored` on confirmation.
 *     consume(queue, group, onMessage)  Starts a consumer, and resolves when the consumer is active. Each message is
 *                                       acknowledged after `onMessage(body)` returns.
 *     jobs(queue, concurrency, handle)  Creates a queue with a worker that awaits `handle(data)`, and returns an async
 *                                       function that adds a job. Only `queue-jobs` calls it, and no other method.
 *     backlog(queue, retry)  Creates a queue for the `bad-day` jobs. `retry` is undefined or { attempts, delayMs, jitter }:
 *                            the delay doubles after each attempt, and is lengthened by up to the share `jitter`.
 *       add(jobs)                  Adds a batch of { data, delayMs, key }. A system without keys ignores `key`.
 *       work(concurrency, handle)  Starts a worker that awaits `handle(data)`, and returns a function that stops it.
 *       counts()                   Returns the server's numbers of jobs as { unfinished, failed }.
 */
export const queueSystemNames = [
  'trunkline',
  'redis-stream',
  'rabbitmq-quorum',
  'rabbitmq-classic',
  'jetstream',
  'redis-raw',
  'jetstream-raw',
  'bullmq',
];

export const badDaySystemNames = ['trunkline', 'trunkline-ordered', 'bullmq', 'rabbitmq-quorum', 'rabbitmq-classic'];

/** Number of handlers of the worker in the `bad-day` rows. */
export const JOB_CONCURRENCY = 50;

/** Maximum number of unacknowledged messages per consumer, for systems that have such a setting. */
export const WINDOW = 4096;

export async function loadQueueSystem(name) {
  return (await import(`../queue-systems/${name}.mjs`)).default;
}
