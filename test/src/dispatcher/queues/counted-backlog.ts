import assert from 'node:assert/strict';
import type { MemberTerms, QueueOptions } from '@trunkline/dispatcher/internal';
import type { Meta } from '@trunkline/proto';
import { Confirms, type Got, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

export const BODY_BYTES = 1000;
const CACHE_BYTES = 256 * 1024;
const TICK = 50;

/** A disk queue behind a small cache, which counts what it reads from the store. */
export class CountedBacklog {
  readonly read = { requests: 0, rows: 0, bytes: 0 };
  private published = 0;
  private workers: (() => void)[] = [];

  private constructor(
    readonly world: MemoryQueueEngine,
    readonly size: number,
    /** Number of messages per commit. */
    readonly batch: number,
  ) {
    this.instrument();
  }

  static async start(size: number, batch: number, options: Partial<QueueOptions> = {}): Promise<CountedBacklog> {
    return new CountedBacklog(await MemoryQueueEngine.start({ ackTimeout: 0, ...options }), size, batch);
  }

  private instrument(): void {
    const { memory, store } = this.world.queues;
    const read = store!.read.bind(store);
    memory.cache.setCapacity(CACHE_BYTES);
    Object.assign(this.world.disk.behaviour, { flush: [1, 1], read: [1, 1] });
    store!.read = async (...request) => {
      const chunks = await read(...request);
      this.read.requests++;
      this.read.rows += chunks.length;
      for (const { bytes } of chunks) this.read.bytes += bytes.length;
      return chunks;
    };
  }

  async crash(): Promise<void> {
    this.workers = [];
    await this.world.crash();
    this.instrument();
  }

  /** Publishes `size` messages, one per 2 ms on average. Every twentieth has the letter `y`. */
  async fill(metaOf: (sequence: number) => Partial<Meta> = () => ({}), batch = this.batch): Promise<void> {
    const confirms = new Confirms();
    for (let count = 1; count <= this.size; count++) {
      const sequence = ++this.published;
      const body = (sequence % 20 === 0 ? 'y' : 'x').repeat(BODY_BYTES);
      this.world.publish([body], sequence, confirms, 'publisher', metaOf(sequence));
      if (count % batch === 0) await this.pass(2 * batch);
    }
    await this.until(() => confirms.sequences.size === this.size);
    // A queue's newest messages could otherwise exceed such a small cache.
    this.world.queue.chunks.cache.clear();
  }

  /** Starts a consumer that handles its deliveries on each tick. */
  work(
    handle: (got: Got, consumer: TestConsumer) => unknown = ({ sequence }, consumer) => consumer.ack(sequence),
    { window = 10, ...terms }: Partial<MemberTerms> & { filter?: string } = {},
  ): TestConsumer {
    const consumer = this.world.consume('g', window, terms);
    this.workers.push(() => {
      for (const got of consumer.take()) handle(got, consumer);
    });
    return consumer;
  }

  private async pass(ms: number): Promise<void> {
    await this.world.runtime.settle();
    await this.world.runtime.advance(ms);
  }

  async until(isDone: () => boolean): Promise<void> {
    for (let ticks = 0; !isDone(); ticks++) {
      assert.ok(ticks < 20_000, `the queue still has ${this.world.queue.depth} messages`);
      for (const work of this.workers) work();
      await this.pass(TICK);
    }
  }

  drained(): Promise<void> {
    return this.until(() => this.world.queue.depth === 0);
  }
}

/** Returns a delay that scatters the messages over a minute, in ms. */
export const scatter = (sequence: number): number => 1 + Math.floor(((sequence * sequence * Math.SQRT2) % 1) * 60_000);
