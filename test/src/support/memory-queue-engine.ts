import {
  type Confirm,
  type DeliveryTerms,
  type Member,
  type MemberTerms,
  type MessageFilter,
  type NativeReader,
  type PublishRefusal,
  type Queue,
  type QueueOptions,
  Queues,
  queueDefaults,
  type Range,
} from '@trunkline/dispatcher/internal';
import type { Commit, Store } from '@trunkline/dispatcher/internal/stores';
import {
  encodeMessage,
  Flusher,
  type Meta,
  OFFSET,
  readU32,
  readU53,
  silentLog,
  Timer,
  Type,
  type Uptime,
} from '@trunkline/proto/internal';
import { withHeaders } from '../../../dispatcher/dist/amqp/broker/format/native-form.js';
import { MemoryRuntime } from './memory-link.js';
import { SimulatedDisk } from './simulated-store.js';

export const CODE = 4001;

/** A message that a consumer has received from the queue engine. */
export interface Got {
  readonly sequence: number;
  readonly body: string;
  readonly count: number;
  readonly redelivered: boolean;
}

/** A queue engine consumer that records its deliveries. */
export class TestConsumer {
  readonly got: Got[] = [];
  readonly lost: { count: number; first: number; last: number; reason: string }[] = [];
  endedBy: string | undefined;
  ready = true;
  room = Number.POSITIVE_INFINITY;
  maxMessage = 2 ** 30;
  member!: Member;

  deliver(bytes: Uint8Array, start: number, end: number, { delivery, redelivered }: DeliveryTerms): void {
    for (let at = start; at < end; at += readU32(bytes, at)) {
      const length = readU32(bytes, at);
      const metaLength = bytes[at + OFFSET.meta]! | (bytes[at + OFFSET.meta + 1]! << 8);
      const body = new TextDecoder().decode(bytes.subarray(at + 32 + metaLength, at + length));
      const sequence = readU53(bytes, at + OFFSET.sequence);
      const got = { sequence, body, count: delivery, redelivered };
      this.got.push(got);
      this.onGot(got);
    }
  }

  onGot: (got: Got) => void = () => {};

  ended(reason: string): void {
    this.endedBy = reason;
  }

  get sequences(): number[] {
    return this.got.map(({ sequence }) => sequence);
  }

  /** Sequence ranges that the engine has recalled from this consumer. */
  readonly recalled: Range[] = [];

  take(): Got[] {
    return this.got.splice(0);
  }

  /**
   * Acknowledges a range. Once the acknowledgement is stored, resolves with the number of messages that the consumer
   * did not hold.
   */
  ack(first: number, last = first): Promise<number> {
    return new Promise((resolve) => {
      this.member.ack([{ first, last }], (failed) => resolve(sum(failed)));
    });
  }

  nack(first: number, last = first, delay = 0): number {
    return sum(this.member.nack([{ first, last }], delay, 'no'));
  }
}

function sum(ranges: readonly { first: number; last: number }[]): number {
  return ranges.reduce((total, { first, last }) => total + last - first + 1, 0);
}

/** Records the outcome of each publish by its number: a sequence number or a refusal. */
export class Confirms implements Confirm {
  readonly sequences = new Map<number, number>();
  readonly refusals = new Map<number, PublishRefusal>();

  stored(number: number, count: number, sequence: number): void {
    for (let index = 0; index < count; index++) this.sequences.set(number + index, sequence + index);
  }

  refused(number: number, count: number, reason: PublishRefusal): void {
    for (let index = 0; index < count; index++) this.refusals.set(number + index, reason);
  }
}

/** The queue engine without a dispatcher, on a virtual clock and a simulated disk that survives crashes. */
export class MemoryQueueEngine {
  readonly runtime = new MemoryRuntime();
  readonly disk = new SimulatedDisk(this.runtime.random, (ms, run) => {
    const life = this.life;
    this.runtime.timers.start(new Timer({ onTimer: () => (life === this.life ? run() : undefined) }), Math.ceil(ms));
  });
  date = 1_700_000_000_000;
  /** Simulated system uptime. If undefined, the engine uses the wall clock to measure downtime. */
  uptime: Uptime | undefined = undefined;
  queues!: Queues;
  declarations: QueueOptions[] = [];
  /** Converts AMQP messages to the native message format. */
  readNative: NativeReader | undefined = undefined;
  /** Callback for every log message at level info or higher. */
  onLog: (text: string, fields: Readonly<Record<string, unknown>>) => void = () => {};
  /** Receives the internal errors of engines that are opened afterwards. Without it, they are thrown. */
  onFault: ((error: unknown) => void) | undefined = undefined;
  /** Whether engines that are opened afterwards wait for `start`. */
  manualStart = false;
  private life = 0;
  private number = 1;

  static async start(
    options: Partial<QueueOptions> = {},
    more: Partial<QueueOptions> = {},
  ): Promise<MemoryQueueEngine> {
    const world = new MemoryQueueEngine();
    world.declarations = [
      { ...queueDefaults, storage: 'disk', ...options },
      { ...queueDefaults, storage: 'disk', ...more },
    ];
    await world.open();
    return world;
  }

  async open(store: Store = this.disk.attach()): Promise<void> {
    const { clock, timers } = this.runtime;
    const { life } = this;
    const say = (fields: object, text: string) => this.onLog(text, { ...fields });
    this.queues = new Queues({
      clock,
      timers,
      flusher: new Flusher((run) => this.runtime.later(() => (life === this.life ? run() : undefined))),
      log: { ...silentLog, error: say, warn: say, info: say },
      onFault: this.onFault,
      manualStart: this.manualStart,
      store,
      date: () => this.date,
      uptime: this.uptime && (() => this.uptime!),
      compile: testFilter,
      readNative: this.readNative,
      writeAmqp: withHeaders,
    });
    await this.queues.open();
    this.queues.configure(
      this.declarations.map((options, index) => ({ code: CODE + index, name: `queue ${index}`, options })),
    );
    await this.settle();
  }

  /** Simulates a crash and a restart of the engine. */
  async crash(): Promise<void> {
    this.life++;
    this.disk.crash();
    for (const { queue } of this.queues.all()) queue.stopTimers();
    this.queues.committer.close();
    await this.open();
  }

  get queue(): Queue {
    return this.queues.find(CODE)!;
  }

  get second(): Queue {
    return this.queues.find(CODE + 1)!;
  }

  publish(bodies: string[], number: number, confirms: Confirms, id = 'publisher', meta: Partial<Meta> = {}): void {
    const messages = bodies.map((body) => encodeMessage({ type: Type.PUBLISH, code: CODE }, body, meta));
    const buffer = new Uint8Array(messages.reduce((total, { length }) => total + length, 0));
    let at = 0;
    for (const message of messages) {
      buffer.set(message, at);
      at += message.length;
    }
    this.queue.publishBuffer.publish(
      this.queue.publishBuffer.publisher(id),
      buffer,
      0,
      buffer.length,
      bodies.length,
      number,
      confirms,
    );
  }

  /** Publishes messages and waits until they are stored. */
  async store(...bodies: string[]): Promise<Confirms> {
    const confirms = new Confirms();
    this.publish(bodies, this.number, confirms, `one-${this.life}`);
    this.number += bodies.length;
    await this.settle();
    return confirms;
  }

  consume(
    group: string,
    window = 10,
    more: Partial<MemberTerms> & { filter?: string; start?: 'earliest' | 'latest' | { after: number } } = {},
  ) {
    const consumer = new TestConsumer();
    const port = {
      get room() {
        return consumer.ready ? consumer.room : 0;
      },
      get maxMessage() {
        return consumer.maxMessage;
      },
      deliver: consumer.deliver.bind(consumer),
      recall: (ranges: readonly Range[]) => void consumer.recalled.push(...ranges),
      lost: (count: number, first: number, last: number, reason: string) =>
        void consumer.lost.push({ count, first, last, reason }),
      ended: consumer.ended.bind(consumer),
    };
    const { filter = '', start = 'earliest', ...terms } = more;
    consumer.member = this.queue.groupSet.join(group, filter, start, port, { window, ...terms });
    consumer.member.start();
    return consumer;
  }

  /** Returns an array that receives, for each later commit, the bytes written to records whose key matches `keys`. */
  recordSizes(keys = /./): number[] {
    const sizes: number[] = [];
    const store = this.queues.store!;
    const { commit } = store;
    store.commit = (changes: Commit) => {
      let bytes = 0;
      for (const [key, value] of changes.put) if (keys.test(key)) bytes += value?.byteLength ?? 0;
      sizes.push(bytes);
      return commit.call(store, changes);
    };
    return sizes;
  }

  /** Advances the virtual clock until pending disk operations have completed. */
  async settle(): Promise<void> {
    for (let round = 0; round < 6; round++) {
      await this.runtime.settle();
      await this.runtime.advance(3);
    }
  }

  async advance(ms: number): Promise<void> {
    await this.runtime.advance(ms);
    await this.settle();
  }
}

/** Compiles a fake filter: `X` matches bodies that contain the character X, and `!` fails to compile. */
function testFilter(text: string): MessageFilter {
  if (text === '!') throw new Error('no filter');
  const wanted = new TextEncoder().encode(text)[0]!;
  return { text, matches: (bytes, at) => bytes.subarray(at + 32, at + readU32(bytes, at)).includes(wanted) };
}
