import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import amqplib from 'amqplib';
import { SeededRandom } from '../support/memory-link.js';
import { freePort, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { AmqpClientBook } from './amqp-book.js';
import { BINDINGS, LoadConsumer, LoadPublisher } from './load.js';

const PUBLISHERS = ['p0', 'p1', 'p2'];
const CONSUMED = ['everything', 'shared', 'shared', 'first'];

/** Declares an exchange and a queue behind it without end, and knows which of them were answered. */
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

  /** Whatever was answered is there and bound; the others can be declared again. Everything goes away afterwards. */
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
    assert.deepEqual(returned, [], 'bindings are lost');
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
 * The dispatcher is killed so many times, at any moment, while clients of AMQP publish, consume and declare. Returns the figures.
 * Nothing that was confirmed is lost, nothing whose acknowledgement is stored comes again, order and marks are right, and nothing is
 * half declared.
 */
export async function killOverAmqp(rounds: number): Promise<string> {
  const address = `127.0.0.1:${await freePort()}`;
  const url = `amqp://${address}`;
  await using world = await ProcessSystem.start({ services: [], dataDirectory: 'data', amqp: { address } });
  const random = new SeededRandom(rounds);
  const book = new AmqpClientBook();
  const declarer = new Declarer(url);
  const consumers = CONSUMED.map((queue) => new LoadConsumer(url, queue, book));
  const publishers = PUBLISHERS.map((name) => new LoadPublisher(url, name, book));
  try {
    const began = performance.now();
    for (let round = 1; round <= rounds; round++) {
      const before = { confirmed: book.confirmed.size, acked: book.acked, declared: declarer.answered.length };
      const flows = () =>
        book.confirmed.size > before.confirmed + 500 &&
        book.acked > before.acked + 500 &&
        declarer.answered.length > before.declared;
      await until(flows, `round ${round}: ${book}`, 60_000);
      await pause(random.next() * 60);
      await world.restartDispatcher();
      assert.deepEqual(book.faults.slice(0, 5), [], `round ${round}`);
    }
    const seconds = (performance.now() - began) / 1000;
    for (const publisher of publishers) publisher.finish();
    await until(() => publishers.every(({ isDone }) => isDone), 'all publishes are answered', 60_000);
    const missing = () =>
      Object.entries(BINDINGS).flatMap(([queue, pattern]) =>
        book.missing(queue, (body) => pattern !== 'p0' || body.startsWith('p0.')),
      );
    for (let left = missing().length; left > 0; ) {
      const before = left;
      const goesOn = () => {
        left = missing().length;
        return left < before;
      };
      await until(goesOn, `the other ${before} messages come, such as ${missing()[0]}`, 60_000);
    }
    await declarer.stop();
    await declarer.check();
    assert.deepEqual(book.faults.slice(0, 5), []);
    assert.equal(book.refused, 0);
    return `${rounds} kills in ${seconds.toFixed(1)} s: ${book}, ${declarer.answered.length} queues declared`;
  } finally {
    await Promise.all([declarer.stop(), ...[...publishers, ...consumers].map((peer) => peer.close())]);
  }
}
