import { setTimeout as pause } from 'node:timers/promises';
import { cpuSeconds, residentBytes } from './machine.mjs';
import { Worker } from './processes.mjs';

/** Unconfirmed messages of a publisher, and unacknowledged ones of a consumer. */
const IN_FLIGHT = 2000;
const PREFETCH = 500;
/** A dispatcher collects its garbage after 10 s of rest. */
const SETTLE_MS = 15_000;
const MB = 1e6;

let last = 0;

/** A broker with a process that publishes and one that consumes. */
export class AmqpField {
  #server;
  #workers;

  static async open(system) {
    const field = new AmqpField();
    field.#server = await system.start();
    field.#workers = [new Worker('amqp-client'), new Worker('amqp-client')];
    return field;
  }

  static async with(system, action) {
    const field = await AmqpField.open(system);
    try {
      return await action(field);
    } finally {
      await field.close();
    }
  }

  get #url() {
    return this.#server.url;
  }

  /** New queues behind a fanout exchange for `action`. */
  async #queues(count, durable, action) {
    const [publisher] = this.#workers;
    const exchange = `bench.${++last}`;
    const queues = Array.from({ length: count }, (_, index) => `q${last}.${index}`);
    const names = { url: this.#url, exchange, queues };
    await publisher.call('declare', { ...names, durable });
    try {
      return await action({ exchange, queues });
    } finally {
      await publisher.call('remove', names);
    }
  }

  /** Published for `ms`, confirmed, consumed from each queue and acknowledged: deliveries a second until the last has come. */
  endToEnd({ kind, durable, queues: count = 1, size, ms }) {
    const url = this.#url;
    const [publisher, consumer] = this.#workers;
    return this.#queues(count, durable, async ({ exchange, queues }) => {
      await consumer.call('consume', { kind, url, queues, prefetch: PREFETCH });
      const cpu = cpuSeconds(this.#server.pid);
      const to = count === 1 ? { exchange: '', key: queues[0] } : { exchange, key: '' };
      const begin = await publisher.call('start', { kind, url, ...to, size, persistent: durable, inFlight: IN_FLIGHT });
      await pause(ms);
      const published = await publisher.call('stop');
      const end = await consumer.call('until', { count: published * count });
      const serverCpu = cpuSeconds(this.#server.pid) - cpu;
      return { rate: (published * count) / ((end - begin) / 1e9), count: published, serverCpu };
    });
  }

  /** By how much the memory of the broker grows with so many messages that nobody reads, MB. */
  backlog({ count, durable, size }) {
    return this.#queues(1, durable, async ({ queues: [key] }) => {
      const [publisher] = this.#workers;
      const before = residentBytes(this.#server.pid);
      const terms = { kind: 'raw', url: this.#url, exchange: '', key, size, persistent: durable };
      await publisher.call('start', { ...terms, inFlight: IN_FLIGHT, count });
      await publisher.call('ended');
      await pause(SETTLE_MS);
      return (residentBytes(this.#server.pid) - before) / MB;
    });
  }

  /** By how much the memory of the broker grows with each connection that has a channel and says nothing, kB. */
  async crowd({ count }) {
    const [publisher] = this.#workers;
    // what the first ones need is not theirs
    await publisher.call('crowd', { url: this.#url, count: count / 10 });
    const before = residentBytes(this.#server.pid);
    await publisher.call('crowd', { url: this.#url, count: count + count / 10 });
    await pause(SETTLE_MS);
    return (residentBytes(this.#server.pid) - before) / 1000 / count;
  }

  async close() {
    await Promise.all(this.#workers.map((worker) => worker.stop()));
    await this.#server.stop();
  }
}
