import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { programVersion } from '../lib/machine.mjs';
import { findNats, natsWarning } from '../lib/peer-programs.mjs';
import { freePort, scratch, startServer } from '../lib/processes.mjs';

/** Bytes published between two flushes. Two flushes are in flight at a time. */
const CHUNK_BYTES = 128 * 1024;

export default {
  name: 'nats',
  title: 'NATS',
  client: '@nats-io/transport-node',

  version: () => programVersion(findNats(), ['--version']),
  warning: natsWarning,

  /** @param webSocket Whether to listen for WebSocket connections too. The returned `url` then has both addresses. */
  async start({ webSocket = false } = {}) {
    const port = await freePort();
    const webPort = webSocket ? await freePort() : 0;
    const file = join(scratch(), `nats-${port}.conf`);
    const web = webSocket ? `websocket { listen: "127.0.0.1:${webPort}", no_tls: true }\n` : '';
    // The high max_pending keeps NATS from disconnecting a subscriber that briefly falls behind.
    writeFileSync(file, `listen: "127.0.0.1:${port}"\nmax_pending: 1GB\n${web}`);
    const server = await startServer('nats', findNats(), ['-c', file], { port });
    const url = `127.0.0.1:${port}`;
    return { ...server, url: webSocket ? `${url} ws://127.0.0.1:${webPort}` : url };
  },

  async connect(url) {
    const { connect } = await import('@nats-io/transport-node');
    return clientFor(await connect({ servers: url, maxReconnectAttempts: -1 }));
  },
};

/** Returns the benchmark client for an open NATS connection. */
export function clientFor(connection) {
  return {
    open: async (channel) => new Sender(connection, `bench.${channel}`),
    async receive(channel, onMessage) {
      // The NATS documentation recommends callbacks for the highest throughput.
      connection.subscribe(`bench.${channel}`, { callback: (_error, message) => onMessage(message.data, 0) });
      await connection.flush();
    },
    async answer(handler) {
      const callback = (_error, message) => message.respond(JSON.stringify(handler(message.json())));
      connection.subscribe('call', { callback });
      await connection.flush();
    },
    async answerLater(handler) {
      const callback = async (_error, message) => message.respond(JSON.stringify(await handler(message.json())));
      connection.subscribe('call', { callback });
      await connection.flush();
    },
    requester: async (timeout) => async (params) =>
      (await connection.request('call', JSON.stringify(params), timeout && { timeout })).json(),
    async subscribe(first, count, batchSize) {
      for (let id = first; id < first + count; id++) {
        connection.subscribe(`idle.${id}`, { callback: () => {} });
        if ((id + 1 - first) % batchSize === 0) await connection.flush();
        else if (id % 1000 === 0) await turn();
      }
      await connection.flush();
    },
  };
}

class Sender {
  #connection;
  #subject;

  constructor(connection, subject) {
    this.#connection = connection;
    this.#subject = subject;
  }

  async ready() {}

  async flood(body, stopped) {
    const connection = this.#connection;
    const chunk = Math.max(1, Math.floor(CHUNK_BYTES / (body.length + 16)));
    let before = Promise.resolve();
    while (!stopped()) {
      for (let left = chunk; left > 0; left--) connection.publish(this.#subject, body);
      const now = connection.flush();
      await before;
      before = now;
    }
    await before;
  }

  send(body) {
    this.#connection.publish(this.#subject, body);
    return true;
  }

  /** Does nothing, because the NATS client writes buffered messages automatically in a microtask. */
  flush() {}

  async drained() {}
}
