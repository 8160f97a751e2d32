import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { findRabbitmq, rabbitmqWarning } from '../lib/peer-programs.mjs';
import { freePort, scratch, startServer } from '../lib/processes.mjs';

const CHUNK = 256;
const EXCHANGE = 'amq.direct';

export default {
  name: 'rabbitmq',
  title: 'RabbitMQ',
  client: 'amqplib',

  version: () => findRabbitmq().version,
  warning: rabbitmqWarning,

  /** @param nodes Number of nodes of the cluster. The result describes the first node, and `stop` stops all of them. */
  async start({ nodes = 1 } = {}) {
    const epmdPort = await freePort();
    // Run a private epmd in the foreground, so that no Erlang daemon outlives the benchmark.
    const epmdArgs = ['-port', String(epmdPort), '-address', '127.0.0.1'];
    const epmd = await startServer('epmd', join(findRabbitmq().erlang, 'epmd'), epmdArgs, { port: epmdPort });
    const port = await freePort();
    const shared = { epmdPort, cookie: randomUUID() };
    const joining = [
      'cluster_formation.peer_discovery_backend = classic_config',
      `cluster_formation.classic_config.nodes.1 = ${nodeName(port)}`,
    ];
    const servers = [];
    const stop = (first) => Promise.all([first, ...servers.slice(1), epmd].map((server) => server?.stop('SIGKILL')));
    try {
      servers.push(await startNode(port, [], shared));
      while (servers.length < nodes) {
        const own = await freePort();
        servers.push(
          await startNode(own, [...joining, `cluster_formation.classic_config.nodes.2 = ${nodeName(own)}`], shared),
        );
      }
    } catch (error) {
      await stop(servers[0]);
      throw error;
    }
    const broker = (running) => ({
      pid: running.pid,
      url: `amqp://127.0.0.1:${port}`,
      stop: () => stop(running),
      restart: async () => broker(await running.restart()),
    });
    return broker(servers[0]);
  },

  async connect(url) {
    const { default: amqp } = await import('amqplib');
    const connection = await amqp.connect(url, { noDelay: true });
    return {
      open: async (channel) => new Sender(await connection.createChannel(), `bench.${channel}`),
      async receive(channel, onMessage) {
        const consumer = await connection.createChannel();
        const { queue } = await consumer.assertQueue('', { exclusive: true, durable: false });
        await consumer.bindQueue(queue, EXCHANGE, `bench.${channel}`);
        await consumer.consume(queue, (message) => onMessage(message.content, 0), { noAck: true });
      },
    };
  },
};

const nodeName = (port) => `bench${port}@localhost`;

/** @param settings Additional lines for the node's configuration file. */
async function startNode(port, settings, { epmdPort, cookie }) {
  const dir = mkdtempSync(join(scratch(), 'rabbitmq-'));
  for (const folder of ['mnesia', 'log']) mkdirSync(join(dir, folder));
  writeFileSync(join(dir, 'rabbitmq.conf'), [`listeners.tcp.1 = 127.0.0.1:${port}`, ...settings, ''].join('\n'));
  writeFileSync(join(dir, 'plugins'), '[].\n');
  writeFileSync(join(dir, 'env.conf'), '');
  writeFileSync(join(dir, '.erlang.cookie'), cookie, { mode: 0o400 });
  const { program, erlang } = findRabbitmq();
  const env = {
    HOME: dir,
    PATH: `${erlang}${delimiter}${process.env.PATH}`,
    // This variable makes the start script exec the Erlang VM instead of forking.
    RUNNING_UNDER_SYSTEMD: 'yes',
    ERL_EPMD_PORT: String(epmdPort),
    ERL_EPMD_ADDRESS: '127.0.0.1',
    RABBITMQ_CONF_ENV_FILE: join(dir, 'env.conf'),
    RABBITMQ_CONFIG_FILE: join(dir, 'rabbitmq.conf'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(dir, 'plugins'),
    RABBITMQ_NODENAME: nodeName(port),
    RABBITMQ_DIST_PORT: String(await freePort()),
    RABBITMQ_MNESIA_BASE: join(dir, 'mnesia'),
    RABBITMQ_LOG_BASE: join(dir, 'log'),
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1}',
  };
  return startServer('rabbitmq', program, [], { port, env });
}

class Sender {
  #channel;
  #key;

  constructor(channel, key) {
    this.#channel = channel;
    this.#key = key;
  }

  async ready() {}

  async flood(body, stopped) {
    while (!stopped()) {
      let writable = true;
      for (let left = CHUNK; left > 0 && writable; left--) writable = this.#channel.publish(EXCHANGE, this.#key, body);
      await (writable ? turn() : new Promise((resolve) => this.#channel.once('drain', resolve)));
    }
  }

  /** Always returns true, because amqplib buffers messages without a limit. */
  send(body) {
    this.#channel.publish(EXCHANGE, this.#key, body);
    return true;
  }

  flush() {}

  async drained() {}
}
