import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import amqplib from 'amqplib';
import { SeededRandom } from '../support/memory-link.js';
import { freePort, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { DeliveryLedger } from './delivery-ledger.js';
import { BINDINGS, LoadConsumer, LoadPublisher } from './load.js';

const PUBLISHERS = ['p0', 'p1', 'p2'];
const CONSUMED = ['everything', 'shared', 'shared', 'first'];

/** Continuously declares exchanges with bound queues, and records which declarations were confirmed. */
class Declarer {
  readonly answered: string[] = [];
  count = 0;
  private running = true;
  private readonly over: Promise<void>;

  constructor(private readonly url: string) {
    this.over = this.live();
  }

  private async live(): Promise<void> {
    while (this.running) {
      try {
        const connection = await amqplib.connect(this.url);
        connection.on('error', () => {});
        const channel = await connection.createChannel();
        channel.on('error', () => {});
        while (this.running) {
          const name = `declared.${++this.count}`;
          await channel.assertExchange(name, 'direct', { durable: true });
          await channel.assertQueue(name, { durable: true });
          await channel.bindQueue(name, name, 'key');
          this.answered.push(name);
          await pause(5);
        }
        await connection.close();
      } catch {
        await pause(20);
      }
    }
  }

  async stop(): Promise<void> {
    this.running = false;
    await this.over;
  }

  /**
   * Checks that confirmed declarations exist with their bindings and that the others can be repeated. Then deletes them
   * all.
   */
  async check(): Promise<void> {
    const connection = await amqplib.connect(this.url);
    const channel = await connection.createConfirmChannel();
    const returned: string[] = [];
    channel.on('return', ({ fields }) => void returned.push(fields.exchange));
    for (const name of this.answered) {
      await channel.checkQueue(name);
      channel.publish(name, 'key', Buffer.from(name), { persistent: true, mandatory: true });
    }
    await channel.waitForConfirms();
    assert.deepEqual(returned, [], 'bindings were lost');
    for (let number = 1; number <= this.count; number++) {
      const name = `declared.${number}`;
      await channel.assertExchange(name, 'direct', { durable: true });
      await channel.assertQueue(name, { durable: true });
      await channel.deleteExchange(name);
      await channel.deleteQueue(name);
    }
    await connection.close();
  }
}

/**
 * Kills the dispatcher `rounds` times at random moments while AMQP clients publish, consume and declare, and returns a
 * summary. Asserts that confirmed publishes and stored acknowledgements survive, that ordering and redelivered flags
 * are correct, and that declarations are atomic.
 */
export async function killOverAmqp(rounds: number): Promise<string> {
  const address = `127.0.0.1:${await freePort()}`;
  const url = `amqp://${address}`;
  await using world = await ProcessSystem.start({ services: [], dataDirectory: 'data', amqp: { address } });
  const random = new SeededRandom(rounds);
  const ledger = new DeliveryLedger();
  const declarer = new Declarer(url);
  const consumers = CONSUMED.map((queue) => new LoadConsumer(url, queue, ledger));
  const publishers = PUBLISHERS.map((name) => new LoadPublisher(url, name, ledger));
  try {
    const began = performance.now();
    for (let round = 1; round <= rounds; round++) {
      const before = { confirmed: ledger.confirmed.size, acked: ledger.acked, declared: declarer.answered.length };
      const flows = () =>
        ledger.confirmed.size > before.confirmed + 500 &&
        ledger.acked > before.acked + 500 &&
        declarer.answered.length > before.declared;
      await until(flows, `round ${round}: ${ledger}`, 60_000);
      await pause(random.next() * 60);
      await world.restartDispatcher();
      assert.deepEqual(ledger.faults.slice(0, 5), [], `round ${round}`);
    }
    const seconds = (performance.now() - began) / 1000;
    for (const publisher of publishers) publisher.finish();
    await until(() => publishers.every(({ isDone }) => isDone), 'all publishes are answered', 60_000);
    const missing = () =>
      Object.entries(BINDINGS).flatMap(([queue, pattern]) =>
        ledger.missing(queue, (body) => pattern !== 'p0' || body.startsWith('p0.')),
      );
    for (let left = missing().length; left > 0;) {
      const before = left;
      const progresses = () => {
        left = missing().length;
        return left < before;
      };
      await until(progresses, `the remaining ${before} messages arrive, such as ${missing()[0]}`, 60_000);
    }
    await declarer.stop();
    await declarer.check();
    assert.deepEqual(ledger.faults.slice(0, 5), []);
    assert.equal(ledger.refused, 0);
    return `${rounds} kills in ${seconds.toFixed(1)} s: ${ledger}, ${declarer.answered.length} queues declared`;
  } finally {
    await Promise.all([declarer.stop(), ...[...publishers, ...consumers].map((peer) => peer.close())]);
  }
}
