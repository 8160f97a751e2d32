import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { programVersion } from '../lib/machine.mjs';
import { findProgram, freePort, scratch, startServer } from '../lib/processes.mjs';

/** Maximum number of entries per XREADGROUP call. */
const COUNT = 1000;

export default {
  name: 'redis-stream',
  title: 'Redis Streams, appendfsync always',
  client: 'ioredis',

  version: () => programVersion('redis-server', ['--version']),

  async start() {
    const port = await freePort();
    const options = {
      port,
      bind: '127.0.0.1',
      dir: mkdtempSync(join(scratch(), 'redis-')),
      save: '',
      appendonly: 'yes',
      appendfsync: 'always',
      // Never rewrite the append-only file, because a rewrite would disturb the measurement.
      'auto-aof-rewrite-percentage': 0,
    };
    const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
    const server = await startServer('redis', findProgram('redis-server'), args, { port });
    return { ...server, url: `redis://127.0.0.1:${port}` };
  },

  async connect(url) {
    const { Redis } = await import('ioredis');
    const redis = new Redis(url);
    return {
      async create(queue, groups) {
        for (const group of groups) await redis.xgroup('CREATE', key(queue), group, '0', 'MKSTREAM');
      },
      remove: (queue) => redis.unlink(key(queue)),
      async publisher(queue) {
        await redis.ping();
        return pipelined(redis, key(queue));
      },
      async consume(queue, group, onMessage) {
        const reader = new Redis(url);
        await reader.ping();
        void read(reader, redis, key(queue), group, onMessage);
      },
    };
  },
};

function key(queue) {
  return `queue.${queue}`;
}

/**
 * Returns a publish function that sends one pipeline per event-loop iteration. This uses a third less CPU time than the
 * `enableAutoPipelining` option of ioredis.
 */
function pipelined(redis, to) {
  let pipeline;
  const flush = () => {
    const sent = pipeline;
    pipeline = undefined;
    void sent.exec();
  };
  return (body, stored) => {
    if (pipeline === undefined) {
      pipeline = redis.pipeline();
      setImmediate(flush);
    }
    pipeline.xadd(to, '*', 'b', body, (error) => {
      if (error) throw error;
      stored();
    });
  };
}

/** Reads and acknowledges a Redis stream. One XACK stays in flight while the next batch is read. */
async function read(reader, redis, from, group, onMessage) {
  let before = Promise.resolve();
  for (;;) {
    const answer = await reader.xreadgroupBuffer(
      'GROUP',
      group,
      'one',
      'COUNT',
      COUNT,
      'BLOCK',
      1000,
      'STREAMS',
      from,
      '>',
    );
    if (answer === null) continue;
    const [[, entries]] = answer;
    for (const [, [, body]] of entries) onMessage(body);
    const acked = redis.xack(from, group, ...entries.map(([id]) => id));
    await before;
    before = acked;
  }
}
