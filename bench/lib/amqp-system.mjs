import trunkline from '../queue-systems/trunkline.mjs';
import rabbitmq from '../systems/rabbitmq.mjs';
import { freePort } from './processes.mjs';

/**
 * The AMQP brokers. Each has `version()` and `start()`, which returns `{ url, pid, stop() }`. All brokers are measured
 * with the same clients.
 */
const systems = {
  trunkline: {
    name: 'trunkline',
    title: 'Trunkline',
    client: 'raw socket and amqplib',
    version: trunkline.version,
    async start() {
      const address = `127.0.0.1:${await freePort()}`;
      return { ...(await trunkline.start({ amqp: { address } })), url: `amqp://${address}` };
    },
  },
  rabbitmq,
};

export const amqpSystemNames = Object.keys(systems);

export async function loadAmqpSystem(name) {
  return systems[name];
}
