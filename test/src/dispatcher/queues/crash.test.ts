import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from '../../support/fast-check.js';
import { Confirms, type Got, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

/** One step of a randomly generated scenario. */
type Step =
  | { kind: 'publish'; count: number; delay: number }
  | { kind: 'join'; group: number; window: number }
  | { kind: 'leave'; which: number }
  | { kind: 'ack' | 'nack'; which: number; first: number; count: number; delay: number }
  | { kind: 'again'; back: number }
  | { kind: 'wait'; ms: number }
  | { kind: 'settle' }
  | { kind: 'full'; on: boolean }
  | { kind: 'crash' };

const MAX_DELAY = 300;
const small = fc.integer({ min: 0, max: 3 });
const delay = fc.constantFrom(0, 0, 0, 2, 20, MAX_DELAY);
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant('publish' as const), count: fc.integer({ min: 1, max: 6 }), delay }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('join' as const),
      group: fc.integer({ min: 0, max: 1 }),
      window: fc.integer({ min: 1, max: 5 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('leave' as const), which: small }) },
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constantFrom('ack' as const, 'ack' as const, 'nack' as const),
      which: small,
      first: small,
      count: fc.integer({ min: 1, max: 4 }),
      delay,
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('again' as const), back: fc.integer({ min: 1, max: 6 }) }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.integer({ min: 0, max: 4 }) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('settle' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('full' as const), on: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('crash' as const) }) },
);

/** Runs steps against a queue on a simulated disk, and checks the invariants after each step. */
class Check {
  readonly confirms = new Confirms();
  private next = 1;
  private consumers: { consumer: TestConsumer; group: string; window: number }[] = [];
  /** Sequence numbers whose acknowledgement was confirmed, by group. */
  private readonly acked = new Map<string, Set<number>>();
  private readonly seen = new Map<string, Set<number>>();
  private readonly counts = new Map<string, Map<number, number>>();
  private readonly positions = new Map<string, number>();
  /** The body of each delivered message, by sequence number. */
  private readonly bodies = new Map<number, string>();

  constructor(readonly world: MemoryQueueEngine) {}

  async run(steps: readonly Step[]): Promise<void> {
    for (const each of steps) {
      await this.step(each);
      this.check();
    }
    await this.finish();
  }

  private async step(each: Step): Promise<void> {
    const { world } = this;
    if (each.kind === 'publish') {
      this.publish(this.next, each.count, each.delay);
      this.next += each.count;
    } else if (each.kind === 'again') {
      const first = Math.max(1, this.next - each.back);
      if (first < this.next) this.publish(first, this.next - first);
    } else if (each.kind === 'join') this.join(`g${each.group}`, each.window);
    else if (each.kind === 'leave') this.leave(each.which);
    else if (each.kind === 'ack' || each.kind === 'nack') this.settle(each);
    else if (each.kind === 'wait') await world.runtime.advance(each.ms);
    else if (each.kind === 'settle') await world.settle();
    else if (each.kind === 'full') world.disk.behaviour.capacity = each.on ? 0 : Number.POSITIVE_INFINITY;
    else await this.crash();
  }

  private async crash(): Promise<void> {
    this.consumers = [];
    // Delivery counts are stored lazily, so a crash may lower them.
    this.counts.clear();
    await this.world.crash();
  }

  private publish(first: number, count: number, delayMs = 0): void {
    const bodies = Array.from({ length: count }, (_, index) => `n${first + index}`);
    this.world.publish(bodies, first, this.confirms, 'publisher', { delayMs });
  }

  private join(group: string, window: number): void {
    const consumer = this.world.consume(group, window);
    this.consumers.push({ consumer, group, window });
    consumer.onGot = (got) => this.got(group, got);
    for (const got of consumer.got) this.got(group, got);
  }

  private got(group: string, { sequence, body, count: delivery, redelivered }: Got): void {
    assert.ok(
      redelivered || !this.seen.get(group)?.has(sequence),
      `${group}: ${sequence} was redelivered without the redelivered flag`,
    );
    assert.ok(!this.acked.get(group)?.has(sequence), `${group}: ${sequence} was redelivered after its acknowledgement`);
    assert.equal(this.bodies.get(sequence) ?? body, body, `${sequence} has a different body than before`);
    this.bodies.set(sequence, body);
    const counts = this.counts.get(group) ?? new Map<number, number>();
    this.counts.set(group, counts);
    assert.ok(
      delivery > (counts.get(sequence) ?? 0),
      `${group}: the delivery count of ${sequence} did not increase (${delivery})`,
    );
    counts.set(sequence, delivery);
    this.seen.set(group, (this.seen.get(group) ?? new Set()).add(sequence));
  }

  private leave(which: number): void {
    const [left] = this.consumers.splice(which, 1);
    left?.consumer.member.leave();
  }

  private settle({ kind, which, first, count, delay }: Extract<Step, { kind: 'ack' | 'nack' }>): void {
    const entry = this.consumers[which % Math.max(1, this.consumers.length)];
    if (entry === undefined) return;
    const { consumer, group } = entry;
    const inFlight = [...consumer.member.inFlight.all()].flatMap((run) => [run.first, run.last]);
    const from = (inFlight[first % Math.max(1, inFlight.length)] ?? 1) as number;
    if (kind === 'nack') {
      consumer.nack(from, from + count - 1, delay);
      return;
    }
    const mine = new Set<number>();
    for (const run of consumer.member.inFlight.all()) {
      for (let sequence = run.first; sequence <= run.last; sequence++) {
        if (sequence >= from && sequence < from + count) mine.add(sequence);
      }
    }
    consumer.member.ack([{ first: from, last: from + count - 1 }], () => {
      const acked = this.acked.get(group) ?? new Set();
      this.acked.set(group, acked);
      for (const sequence of mine) acked.add(sequence);
    });
  }

  private check(): void {
    for (const { consumer, window } of this.consumers)
      assert.ok(consumer.member.inFlight.size <= window, "the consumer's window is exceeded");
    const sequences = [...this.confirms.sequences.values()];
    assert.equal(new Set(sequences).size, sequences.length, 'two publish numbers have the same sequence number');
    for (const [name, group] of this.world.queue.groups) {
      let minPosition = this.positions.get(name) ?? 0;
      // A confirmed acknowledgement must never be undone.
      while (this.acked.get(name)?.has(minPosition + 1)) minPosition++;
      assert.ok(group.position >= minPosition, `${name}: position ${group.position} is below ${minPosition}`);
      this.positions.set(name, minPosition);
    }
  }

  /**
   * Stops injecting faults, republishes and acknowledges all messages, and checks that each was stored exactly once.
   */
  private async finish(): Promise<void> {
    const { world, confirms } = this;
    world.disk.behaviour.capacity = Number.POSITIVE_INFINITY;
    await this.crash();
    await world.advance(1000);
    if (this.next > 1) this.publish(1, this.next - 1);
    await world.settle();
    for (const group of ['g0', 'g1']) this.join(group, 1000);
    await world.advance(MAX_DELAY);
    for (let number = 1; number < this.next; number++) {
      assert.ok(confirms.sequences.has(number), `number ${number} was never confirmed`);
    }
    assert.equal(world.queue.last, this.next - 1, 'a message was not stored exactly once');
    for (const group of ['g0', 'g1']) {
      for (const [number, sequence] of confirms.sequences) {
        if (sequence <= world.queue.floor) continue;
        const got = this.seen.get(group)?.has(sequence);
        const done = world.queue.groups.get(group)!.isDone(sequence);
        assert.ok(got || done, `${group} never got ${sequence} (number ${number})`);
        if (got) assert.equal(this.bodies.get(sequence), `n${number}`);
      }
    }
    for (const { consumer } of this.consumers) await Promise.all([consumer.ack(1, 10_000), world.settle()]);
    await world.settle();
    assert.equal(world.queue.depth, 0, 'the depth does not return to 0');
  }
}

test('under random faults, confirmed messages are stored once and only unacknowledged messages are redelivered', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), async (steps) => {
      await new Check(await MemoryQueueEngine.start()).run(steps);
    }),
    { numRuns: 400 },
  );
});

test('a crash raises the delivery count, but is no failed attempt', async () => {
  const world = await MemoryQueueEngine.start({ maxDeliveries: 1, deadLetter: 4002 });
  world.consume('g', 10);
  await world.store('a', 'b');
  await world.advance(100);
  await world.crash();
  const again = world.consume('g', 10);
  await world.advance(100);
  assert.deepEqual([again.got.map(({ body, count }) => `${body}:${count}`), world.second.depth], [['a:2', 'b:2'], 0]);
});
