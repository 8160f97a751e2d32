import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readU32 } from '@trunkline/proto/internal';
import fc from '../../support/fast-check.js';
import { Confirms, type Got, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

type Settlement = 'ack' | 'nack' | 'reject';
type Step =
  | { kind: 'publish'; count: number }
  | { kind: 'join'; window: number; priority: number }
  | { kind: 'leave' | 'retire'; which: number }
  | { kind: 'settle'; how: Settlement; which: number; first: number; count: number }
  | { kind: 'get' | 'purge' | 'crash' | 'rest' }
  | { kind: 'wait'; ms: number };

const small = fc.integer({ min: 0, max: 3 });
const of = <Kind extends string>(...kinds: Kind[]) => fc.constantFrom(...kinds);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: of('publish'), count: fc.integer({ min: 1, max: 6 }) }) },
  { weight: 2, arbitrary: fc.record({ kind: of('join'), window: fc.integer({ min: 1, max: 5 }), priority: small }) },
  { weight: 1, arbitrary: fc.record({ kind: of('leave', 'retire'), which: small }) },
  {
    weight: 8,
    arbitrary: fc.record({
      kind: of('settle'),
      how: of<Settlement>('ack', 'ack', 'nack', 'reject'),
      which: small,
      first: small,
      count: fc.integer({ min: 1, max: 4 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: of('get') }) },
  { weight: 4, arbitrary: fc.record({ kind: of('rest', 'rest', 'crash', 'purge') }) },
  { weight: 4, arbitrary: fc.record({ kind: of('wait'), ms: fc.integer({ min: 0, max: 4 }) }) },
);

/** Drives a queue on a simulated disk the way AMQP clients do, and checks the invariants for each message. */
class Check {
  readonly confirms = new Confirms();
  private next = 1;
  private consumers: TestConsumer[] = [];
  private getter!: TestConsumer;
  /** Bodies of the messages whose acknowledgement was confirmed. `seen` holds all delivered bodies. */
  private readonly acked = new Set<string>();
  private readonly seen = new Set<string>();
  /**
   * Bodies of the messages that were purged or acknowledged without confirmation, and so may or may not survive a
   * crash.
   */
  private readonly mayBeGone = new Set<string>();
  /** Highest sequence number delivered for the first time since the last restart. */
  private newest = 0;

  constructor(readonly world: MemoryQueueEngine) {}

  /** Sets the group rules and dead letter routing, which are not stored and must be set after every restart. */
  begin(): void {
    const { world } = this;
    this.consumers = [];
    this.newest = 0;
    world.queue.onDeadLetter = ({ bytes, at }, confirm) => {
      const copy = bytes.slice(at, at + readU32(bytes, at));
      world.second.publishBuffer.append(copy, 0, copy.length, 1, 0, confirm);
    };
    world.queue.groupSet.ensure('amqp', { deal: 'turns', expireHead: true });
    this.getter = this.join(0, 0);
  }

  private join(window: number, priority: number): TestConsumer {
    const consumer = this.world.consume('amqp', window, { priority });
    for (const got of consumer.got) this.got(got);
    consumer.onGot = (got) => this.got(got);
    return consumer;
  }

  private got({ body, sequence, redelivered }: Got): void {
    assert.ok(!this.acked.has(body), `${body} was redelivered after its acknowledgement`);
    assert.ok(redelivered || !this.seen.has(body), `${body} was redelivered without the redelivered flag`);
    if (!redelivered) {
      assert.ok(sequence > this.newest, `${sequence} was delivered after ${this.newest}`);
      this.newest = sequence;
    }
    this.seen.add(body);
  }

  async run(steps: readonly Step[]): Promise<void> {
    for (const each of steps) await this.step(each);
    await this.finish();
  }

  private async step(each: Step): Promise<void> {
    const { world } = this;
    if (each.kind === 'publish') {
      const bodies = Array.from({ length: each.count }, (_, index) => `n${this.next + index}`);
      world.publish(bodies, this.next, this.confirms);
      this.next += each.count;
    } else if (each.kind === 'join') this.consumers.push(this.join(each.window, each.priority));
    else if (each.kind === 'leave') this.consumers.splice(each.which, 1)[0]?.member.leave(false);
    else if (each.kind === 'retire') this.consumers[each.which]?.member.retire();
    else if (each.kind === 'settle') this.settle(each);
    else if (each.kind === 'get') this.getter.member.takeOne(() => undefined);
    else if (each.kind === 'purge') this.purge();
    else if (each.kind === 'wait') await world.runtime.advance(each.ms);
    else if (each.kind === 'rest') await world.settle();
    else {
      await world.crash();
      this.begin();
    }
  }

  private settle({ how, which, first, count }: Extract<Step, { kind: 'settle' }>): void {
    const consumer = this.consumers[which] ?? this.getter;
    const held = [...consumer.member.inFlight.all()];
    const from = held[first % Math.max(1, held.length)]?.first;
    if (from === undefined) return;
    const range = { first: from, last: from + count - 1 };
    if (how === 'nack') consumer.member.nack([range], 0, '');
    else if (how === 'reject') consumer.member.reject([range]);
    else {
      const bodies = new Map(consumer.got.map(({ sequence, body }) => [sequence, body]));
      const asked: string[] = [];
      for (const run of held) {
        const end = Math.min(run.last, range.last);
        for (let each = Math.max(run.first, range.first); each <= end; each++) asked.push(bodies.get(each)!);
      }
      for (const body of asked) this.mayBeGone.add(body);
      consumer.member.ack([range], () => {
        for (const body of asked) this.acked.add(body);
      });
    }
  }

  private purge(): void {
    const { queue } = this.world;
    const group = queue.groups.get('amqp')!;
    const { readyCount, inFlightCount } = group;
    for (let number = 1; number < this.next; number++) this.mayBeGone.add(`n${number}`);
    assert.equal(group.dropReady(Number.POSITIVE_INFINITY, 'purged'), readyCount);
    assert.deepEqual([group.readyCount, group.inFlightCount], [0, inFlightCount]);
  }

  /** Drains the queue with one consumer, and checks that the remaining messages arrive in order. */
  private async finish(): Promise<void> {
    const { world } = this;
    await world.advance(2000);
    for (const consumer of [...this.consumers, this.getter]) consumer.member.leave(false);
    const last = this.join(1000, 0);
    await world.settle();
    const { sequences } = last;
    assert.deepEqual(
      sequences,
      [...sequences].sort((one, other) => one - other),
    );
    const left = new Set(last.got.map(({ body }) => body));
    const bodies = await this.deadLetters();
    assert.equal(new Set(bodies).size, bodies.length, 'a message was dead-lettered twice');
    for (const body of bodies)
      assert.ok(
        !left.has(body) && !this.acked.has(body),
        `${body} is a dead letter but was also redelivered or acknowledged`,
      );
    for (const number of this.confirms.sequences.keys()) {
      const body = `n${number}`;
      assert.ok(left.has(body) || this.mayBeGone.has(body) || bodies.includes(body), `${body} is lost`);
    }
    if (sequences.length > 0) last.member.ackSoon([{ first: 1, last: sequences.at(-1)! }]);
    await world.advance(200);
    assert.equal(world.queue.depth, 0);
  }

  private async deadLetters(): Promise<string[]> {
    const { second } = this.world;
    const bodies: string[] = [];
    for (let sequence = second.floor + 1; sequence <= second.last; sequence++) {
      const [loaded] = await Promise.all([second.chunks.load(sequence), this.world.settle()]);
      const chunk = loaded!;
      const { bytes } = chunk;
      const at = chunk.offsetOf(sequence);
      bodies.push(new TextDecoder().decode(bytes.subarray(at + 32, at + readU32(bytes, at))));
    }
    return bodies;
  }
}

test('no message is lost or duplicated under random settlements, gets, purges and crashes', async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 10, maxLength: 60 }), async (steps) => {
      const check = new Check(await MemoryQueueEngine.start({ ackTimeout: 0, maxBytes: 0 }));
      check.begin();
      await check.run(steps);
    }),
    { numRuns: 150 },
  );
});
