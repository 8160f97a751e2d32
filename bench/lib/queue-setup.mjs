import { setTimeout as pause } from 'node:timers/promises';
import { cpuSeconds } from './machine.mjs';
import { Worker } from './processes.mjs';
import { sum } from './stream-setup.mjs';

let queues = 0;

/** The server and the publishing process of one durable queue system. Both run for a whole scenario. */
export class QueueSetup {
  #server;
  #publisher;
  #consumers = new Set();

  constructor(system) {
    this.system = system;
  }

  static async open(system) {
    const setup = new QueueSetup(system);
    try {
      setup.#server = await system.start();
      setup.#publisher = await setup.#worker('queue-publisher');
      return setup;
    } catch (error) {
      await setup.close();
      throw error;
    }
  }

  get url() {
    return this.#server.url;
  }

  get pid() {
    return this.#server.pid;
  }

  async #worker(role) {
    const worker = new Worker(role);
    if (role === 'queue-consumer') this.#consumers.add(worker);
    await worker.call('open', { system: this.system.name, url: this.#server.url });
    return worker;
  }

  /** Creates a queue, calls `action` with the queue's number, and deletes the queue. */
  async #queue(groups, action) {
    const queue = ++queues;
    await this.#publisher.call('create', { queue, groups });
    try {
      return await action(queue);
    } finally {
      await Promise.all([...this.#consumers].map((worker) => worker.stop()));
      this.#consumers.clear();
      await this.#publisher.call('remove', { queue, groups });
    }
  }

  /**
   * Runs a measurement, and adds the server's CPU time in seconds and the CPU time of all processes per message. The
   * number of messages is the result's `count`, or its `total` if the measurement includes a warm-up.
   */
  async #cpu(action) {
    const pids = [this.#server, this.#publisher, ...this.#consumers].map(({ pid }) => pid);
    const before = pids.map(cpuSeconds);
    const result = await action();
    const used = pids.map((pid, index) => cpuSeconds(pid) - before[index]);
    return { ...result, serverCpu: used[0], cpuUs: (sum(used) * 1e6) / (result.total ?? result.count) };
  }

  /** Measures confirmed messages per second. */
  publish(shape) {
    return this.#queue([], (queue) => this.#cpu(() => this.#publisher.call('measure', { queue, ...shape })));
  }

  /**
   * Publishes for `ms` while every consumer group consumes and acknowledges. The measurement ends when the slowest
   * group has received all messages.
   */
  groups({ groups, size, inFlight, ms }) {
    const names = Array.from({ length: groups }, (_, index) => `group${index}`);
    return this.#queue(names, async (queue) => {
      const consumers = await Promise.all(names.map(() => this.#worker('queue-consumer')));
      await Promise.all(consumers.map((worker, index) => worker.call('consume', { queue, group: names[index] })));
      return this.#measureEndToEnd(queue, consumers, { size, inFlight, ms });
    });
  }

  /** @param before Number of messages that each consumer has already received. */
  #measureEndToEnd(queue, consumers, { size, inFlight, ms }, before = 0) {
    return this.#cpu(async () => {
      const begin = await this.#publisher.call('start', { queue, size, inFlight });
      await pause(ms);
      const count = await this.#publisher.call('stop');
      const ends = await Promise.all(consumers.map((worker) => worker.call('until', { count: before + count })));
      const end = Math.max(...ends.map(({ at }) => at));
      return { rate: count / ((end - begin) / 1e9), count };
    });
  }

  /**
   * Measures end-to-end throughput with one consumer group, alternating between a queue that holds `count` messages
   * delayed by a day and an empty queue. Returns both results for each round.
   */
  waiting({ count, size, inFlight, ms, rounds }) {
    const group = 'group0';
    return this.#queue([group], async (queue) => {
      await this.#publisher.call('start', { queue, size, inFlight, count, delayMs: 86_400_000 });
      await this.#publisher.call('ended');
      const consumer = await this.#worker('queue-consumer');
      await consumer.call('consume', { queue, group });
      // This extra message arrives only after the group has skipped all the delayed messages.
      await this.#publisher.call('start', { queue, size, inFlight, count: 1 });
      await consumer.call('until', { count: 1 });
      const results = [];
      for (let before = 1; results.length < rounds;) {
        const empty = await this.#withSeparateConsumers(() => this.groups({ groups: 1, size, inFlight, ms }));
        const full = await this.#measureEndToEnd(queue, [consumer], { size, inFlight, ms }, before);
        before += full.count;
        results.push({ empty, full });
      }
      return results;
    });
  }

  /** Runs a measurement on another queue without stopping the existing consumers. */
  async #withSeparateConsumers(measure) {
    const before = this.#consumers;
    this.#consumers = new Set();
    try {
      return await measure();
    } finally {
      this.#consumers = before;
    }
  }

  /** Measures how many messages per second one consumer reads and acknowledges from a backlog of `count` messages. */
  drain({ count, size, inFlight }) {
    const group = 'group0';
    return this.#queue([group], async (queue) => {
      const begin = await this.#publisher.call('start', { queue, size, inFlight, count });
      const filled = await this.#publisher.call('ended');
      const consumer = await this.#worker('queue-consumer');
      return this.#cpu(async () => {
        const from = await consumer.call('consume', { queue, group });
        const { at } = await consumer.call('until', { count });
        return { rate: count / ((at - from) / 1e9), count, fillRate: count / ((filled - begin) / 1e9) };
      });
    });
  }

  /** Runs `action` while a queue is published to and consumed at full speed. Adds the queue's rate to the result. */
  async busy({ size, inFlight }, action) {
    const group = 'group0';
    return this.#queue([group], async (queue) => {
      const consumer = await this.#worker('queue-consumer');
      await consumer.call('consume', { queue, group });
      const begin = await this.#publisher.call('start', { queue, size, inFlight });
      await pause(500);
      const result = await action();
      const count = await this.#publisher.call('stop');
      const { at } = await consumer.call('until', { count });
      return { ...result, queueRate: count / ((at - begin) / 1e9) };
    });
  }

  async close() {
    await Promise.all([this.#publisher, ...this.#consumers].map((worker) => worker?.stop()));
    await this.#server?.stop();
  }
}
