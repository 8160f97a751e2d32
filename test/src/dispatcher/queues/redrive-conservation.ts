// A model of a queue and its chain of dead letter queues. Whatever workers and operators do, each message is either in
// exactly one queue or has been acknowledged exactly once.
import assert from 'node:assert/strict';
import {
  deliveryCopy,
  type Group,
  type MemberPort,
  type QueueOptions,
  queueDefaults,
} from '@trunkline/dispatcher/internal';
import { DataMessage, encodeMessage, type TrunklineError, Type } from '@trunkline/proto/internal';
import { amqpRoute } from '../../../../dispatcher/dist/amqp/broker/queues/redrive-route.js';
import { type RedriveTerms, redrive } from '../../../../dispatcher/dist/queues/redrive/redrive.js';
import fc from '../../support/fast-check.js';
import { int, MemoryAmqpBroker, type TestChannel, table, text } from '../../support/memory-amqp-broker.js';

/** The name that AMQP consumers use, so that one model fits both kinds of queue. */
const GROUP = 'amqp';
const BODY_BYTES = 200;
const ALL = Number.MAX_SAFE_INTEGER;

const layouts = fc.record({
  // In a mixed chain, an AMQP queue dead-letters into a configured queue, which has a native dead letter queue.
  kind: fc.constantFrom('native', 'amqp', 'mixed'),
  length: fc.integer({ min: 2, max: 4 }),
  overflow: fc.constantFrom('drop-head', 'reject-publish', 'reject-publish-dlx'),
  limit: fc.constantFrom('messages', 'bytes'),
  capacity: fc.integer({ min: 2, max: 8 }),
  hasPriorities: fc.boolean(),
  isDurable: fc.boolean(),
});
const stage = fc.nat(11);
const verdicts = fc.array(fc.constantFrom('reject', 'reject', 'reject', 'ack', 'keep'), { minLength: 2, maxLength: 8 });
const steps = fc.oneof(
  { weight: 3, arbitrary: fc.record({ do: fc.constant('publish' as const), verdicts }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('work' as const), stage, verdicts }) },
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constant('redrive' as const),
      stage,
      limit: fc.constantFrom(1, 3, ALL, ALL),
      filter: fc.constantFrom('', '', '%', '^'),
      groupFilter: fc.constantFrom('', '', '%', '^'),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('crash' as const) }) },
);
type Layout = typeof layouts extends fc.Arbitrary<infer T> ? T : never;
type Step = typeof steps extends fc.Arbitrary<infer T> ? T : never;

class Chain {
  private codes: number[] = [];
  private channel!: TestChannel;
  private published = 0;
  private readonly acknowledged: number[] = [];
  /** What a second group of the first queue has received. */
  private readonly audited: number[] = [];

  private constructor(
    private readonly world: MemoryAmqpBroker,
    private readonly layout: Layout,
  ) {}

  static async start(layout: Layout): Promise<Chain> {
    const chain = new Chain(await MemoryAmqpBroker.start(), layout);
    await chain.declare();
    return chain;
  }

  private get engine() {
    return this.world.queues.queues;
  }

  private async declare(): Promise<void> {
    const { kind, length, overflow, limit, capacity, hasPriorities, isDurable: durable } = this.layout;
    const declared = kind === 'amqp' ? length : kind === 'mixed' ? 1 : 0;
    this.codes = Array.from({ length }, (_, index) => 500 + index);
    const bounds: Partial<QueueOptions> = {
      full: overflow === 'drop-head' ? 'dropOldest' : 'refuse',
      ...(limit === 'messages' ? { maxMessages: capacity } : { maxBytes: capacity * 2 * BODY_BYTES }),
    };
    const configured = this.codes.map((code, index) => ({
      code,
      name: `q${index}`,
      options: {
        ...queueDefaults,
        storage: durable ? ('disk' as const) : ('memory' as const),
        deadLetter: index + 1 < length ? code + 1 : 0,
        ...(index === 0 && bounds),
      },
      ...(kind === 'mixed' && index === 1 && { amqp: { vhost: '/', name: 'q1' } }),
    }));
    this.engine.configure(configured.slice(declared));
    await this.world.settle();
    this.channel = this.world.connect();
    for (let index = 0; index < declared; index++) {
      const args = table({
        ...(index + 1 < length && {
          'x-dead-letter-exchange': text(''),
          'x-dead-letter-routing-key': text(`q${index + 1}`),
        }),
        ...(index === 0 && {
          'x-overflow': text(overflow),
          ...(limit === 'messages'
            ? { 'x-max-length': int(capacity) }
            : { 'x-max-length-bytes': int(capacity * BODY_BYTES) }),
          ...(hasPriorities && { 'x-max-priority': int(3) }),
        }),
      });
      await this.channel.queue(`q${index}`, { durable, args });
      this.codes[index] = [...this.world.broker.owners].find(([, { name }]) => name === `q${index}`)![0];
    }
    for (const code of this.codes.slice(declared)) this.engine.find(code)!.groupSet.ensure(GROUP, {});
    this.engine.find(this.codes[0]!)!.groupSet.ensure('audit', {});
    await this.world.advance(100);
  }

  private group(stage: number, name = GROUP): Group {
    return this.engine.find(this.codes[stage]!)!.groups.get(name)!;
  }

  private get waiting(): number[] {
    return this.codes.map((_, stage) => this.group(stage).waitingCount);
  }

  /** Fetches one message for each verdict, and then applies the verdicts. */
  private async work(stage: number, verdicts: readonly string[], name = GROUP): Promise<void> {
    const got: DataMessage[] = [];
    const port: MemberPort = {
      room: ALL,
      maxMessage: ALL,
      deliver: (bytes, start, end) => {
        const copy = deliveryCopy(
          bytes,
          start,
          end,
          { code: 1, line: 1, count: 1, redelivered: false },
          this.engine.readNative,
        );
        got.push(new DataMessage(copy, 0));
      },
      recall() {},
      lost: (count) => assert.equal(count, 0, 'the queue has dropped messages'),
      ended() {},
    };
    const member = this.group(stage, name).join(port, { window: 0 });
    await this.world.done(Promise.all(verdicts.map(() => new Promise((done) => member.takeOne(done)))));
    for (const [index, message] of got.entries()) {
      const ranges = [{ first: message.sequence, last: message.sequence }];
      if (verdicts[index] === 'ack') {
        member.ackSoon(ranges);
        (name === GROUP ? this.acknowledged : this.audited).push(Number.parseInt(message.text(), 10));
      } else if (verdicts[index] === 'reject' && stage + 1 < this.codes.length) member.reject(ranges);
    }
    member.leave(false);
    await this.world.advance(120);
  }

  private drain(name = GROUP): Promise<void> {
    return this.work(0, Array(this.group(0, name).waitingCount + 1).fill('ack'), name);
  }

  /** Fills the first queue, without making it drop or refuse a message. */
  private async publish(): Promise<void> {
    await this.drain('audit');
    const { queue } = this.group(0);
    for (let count = 0; count < this.layout.capacity; count++) {
      const body = `${this.published + 1}${'%^'[this.published % 2]}`.padEnd(BODY_BYTES);
      if (this.layout.kind === 'native') {
        const message = encodeMessage({ type: Type.PUBLISH, code: 1 }, body, {});
        const confirm = { needsRoom: true, stored: () => void this.published++, refused() {} };
        queue.publishBuffer.append(message, 0, message.length, 1, 0, confirm);
        await this.world.settle();
      } else if (
        Math.max(this.waiting[0]!, this.group(0).readyMessages.bytes / BODY_BYTES) <=
        this.layout.capacity - 1
      ) {
        this.published++;
        await this.channel.fill('q0', body);
      }
    }
  }

  /** Returns the number of messages that the redrive reported, or undefined if it stopped at a full queue. */
  private async redrive(stage: number, terms: Partial<RedriveTerms> = {}): Promise<number | undefined> {
    const code = this.codes[stage]!;
    const before = this.waiting;
    const running = redrive(this.engine, this.group(stage).queue, {
      ...{ after: 0, until: ALL, limit: ALL, maxTime: undefined, dryRun: false },
      ...{ filter: undefined, origin: undefined, group: undefined, ...terms },
      amqpRoute: (bytes, at) => amqpRoute(this.world.broker.owners.get(code)!, bytes, at),
    });
    const moved = await this.world.done(running).then(
      ({ redriven }) => redriven,
      ({ code, message }: TrunklineError) => {
        assert.equal(code, 'QUEUE_FULL');
        return Number(/after (\d+) had/.exec(message)?.[1] ?? 0);
      },
    );
    await this.world.advance(120);
    assert.equal(this.waiting[stage], before[stage]! - moved, 'the report differs from what has left the queue');
    if (this.group(stage - 1).filter === undefined) assert.equal(this.waiting[stage - 1], before[stage - 1]! + moved);
    return moved;
  }

  async run(step: Step): Promise<void> {
    const { length, kind, isDurable } = this.layout;
    if (step.do === 'publish') {
      await this.publish();
      await this.work(0, step.verdicts);
    } else if (step.do === 'work') await this.work(step.stage % length, step.verdicts);
    else if (step.do === 'redrive') {
      const stage = 1 + (step.stage % (length - 1));
      const compile = (filter: string) => (filter === '' ? undefined : this.engine.compile(filter));
      // A group's filter also discards the messages that are waiting, so it is set only while there are none.
      const isFiltered = kind === 'native' && stage === 1 && step.groupFilter !== '';
      if (isFiltered) {
        await this.drain();
        this.group(0).setFilter(compile(step.groupFilter));
      }
      await this.redrive(stage, { limit: step.limit, filter: compile(step.filter) });
      if (isFiltered) await this.drain();
      this.group(0).setFilter(undefined);
    } else if (isDurable) {
      await this.world.advance(200);
      await this.world.crash();
      await this.declare();
    }
    const total = this.waiting.reduce((sum, count) => sum + count, this.acknowledged.length);
    assert.equal(total, this.published, 'a message was lost or duplicated');
  }

  /** Redrives everything back to the first queue, and processes it there. */
  async finish(): Promise<void> {
    for (let left = this.published; this.waiting.some((count) => count > 0); left--) {
      assert.ok(left >= 0, 'a dead letter cannot return to its first queue');
      await this.drain();
      await this.drain('audit');
      for (let stage = this.codes.length - 1; stage > 0; stage--) await this.redrive(stage);
    }
    await this.drain('audit');
    const all = Array.from({ length: this.published }, (_, index) => index + 1);
    assert.deepEqual([this.acknowledged.sort((a, b) => a - b), this.audited], [all, all]);
  }
}

export function checkConservation(numRuns: number): Promise<void> {
  const property = fc.property(layouts, fc.array(steps, { minLength: 10, maxLength: 30 }), async (layout, all) => {
    const chain = await Chain.start(layout);
    for (const step of all) await chain.run(step);
    await chain.finish();
  });
  return fc.assert(property, { numRuns });
}
