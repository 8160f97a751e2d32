import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cliProgram } from '../lib/builds.mjs';
import { freePort, profiling, scratch, startServer } from '../lib/processes.mjs';
import { WINDOW } from '../lib/queue-system.mjs';
import live from '../systems/trunkline.mjs';

/** First service code of the queues that the benchmark declares at run time. */
const FIRST_QUEUE = 5000;
const FIRST_DEAD_LETTER_QUEUE = 4000;

export default {
  name: 'trunkline',
  title: 'Trunkline',
  client: '@trunkline/publisher',
  version: live.version,

  /**
   * @param more Additional fields for the dispatcher configuration.
   * @param tcpPort Port of the TCP listener. The default is a free port.
   */
  async start(more = {}, tcpPort = undefined) {
    const port = tcpPort ?? (await freePort());
    const directory = mkdtempSync(join(scratch(), 'trunkline-'));
    const file = join(directory, 'config.json');
    const config = {
      listen: [`tcp://127.0.0.1:${port}`],
      dataDirectory: join(directory, 'data'),
      services: [{ code: '1-9', overflow: ['block', 'dropOldest'] }],
      log: { level: 'warn' },
      ...more,
    };
    writeFileSync(file, JSON.stringify(config));
    const args = [...profiling('daemon'), cliProgram(), 'dispatcher', '--config', file];
    const server = await startServer('trunkline', process.execPath, args, { port });
    return { ...server, url: `tcp://127.0.0.1:${port}` };
  },

  async connect(url) {
    let provider;
    let client;
    const publisher = async () => {
      const { connect } = await import('@trunkline/publisher');
      provider ??= await connect(url);
      return provider;
    };
    const subscriber = async () => {
      const { connect } = await import('@trunkline/subscriber');
      client ??= await connect(url);
      return client;
    };
    return {
      async create(queue, groups) {
        const { queues } = await subscriber();
        await queues.declare(FIRST_QUEUE + queue, { storage: 'disk', maxBytes: '2047MiB' });
        for (const group of groups) {
          const consumer = (await subscriber()).consume(FIRST_QUEUE + queue, { group }, () => {});
          await consumer.accepted();
          await consumer.close();
        }
      },
      remove: async (queue) => (await subscriber()).queues.delete(FIRST_QUEUE + queue),
      async publisher(queue, delayMs) {
        const to = await publisher();
        const code = FIRST_QUEUE + queue;
        const options = delayMs === undefined ? undefined : { delayMs };
        return (body, stored) => void to.publish(code, body, options).then(stored);
      },
      async jobs(queue, concurrency, handle) {
        const [to, from] = [await publisher(), await subscriber()];
        const code = FIRST_QUEUE + queue;
        await from.queues.declare(code, { storage: 'disk' });
        await from.consume(code, { group: 'workers', concurrency }, (message) => handle(message.json())).accepted();
        return (data) => to.publish(code, data);
      },
      backlog: async (queue, retry) => createBacklog(await publisher(), await subscriber(), queue, retry),
      async consume(queue, group, onMessage) {
        const handler = (message) => onMessage(message.body);
        const consumer = (await subscriber()).consume(FIRST_QUEUE + queue, { group, window: WINDOW }, handler);
        await consumer.accepted();
      },
    };
  },
};

function retryOptions({ attempts, delayMs, jitter }) {
  return { maxDeliveries: attempts, retry: { initialDelay: `${delayMs}ms`, factor: 2, jitter } };
}

/** Returns the codes and options of a backlog's dead letter queue and job queue. */
export function backlogQueues(queue, retry) {
  const deadLetter = FIRST_DEAD_LETTER_QUEUE + queue;
  return [
    { code: deadLetter, storage: 'disk' },
    { code: FIRST_QUEUE + queue, storage: 'disk', deadLetter, ...(retry && retryOptions(retry)) },
  ];
}

async function createBacklog(publisher, client, queue, retry) {
  for (const { code, ...options } of backlogQueues(queue, retry)) await client.queues.declare(code, options);
  return backlogOf(publisher, client, queue);
}

export function backlogOf(publisher, client, queue) {
  const [, { code, deadLetter }] = backlogQueues(queue);
  return {
    add: (batch) =>
      publisher.publishMany(
        code,
        batch.map(({ data, delayMs, key }) => ({ body: data, delayMs, key })),
      ),
    async work(concurrency, handle) {
      const consumer = client.consume(code, { group: 'workers', concurrency }, (message) => handle(message.json()));
      consumer.on('error', (error) => {
        if (error.code !== 'HANDLER_FAILED') console.error(error);
      });
      await consumer.accepted();
      return () => consumer.stop();
    },
    async counts() {
      const lengths = new Map((await client.queues.list()).map((each) => [each.code, each.messages]));
      return { unfinished: lengths.get(code), failed: lengths.get(deadLetter) };
    },
  };
}
