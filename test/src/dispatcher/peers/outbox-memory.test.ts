import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, OFFSET, readU32, readU53, Type, writeHeader } from '@trunkline/proto/internal';
import { Outbox } from '../../../../dispatcher/dist/peers/outbox/outbox.js';
import { compactEntries, OutboxEntry } from '../../../../dispatcher/dist/peers/outbox/outbox-entry.js';
import type { Overflow } from '../../../../dispatcher/dist/routing/service.js';
import type { StreamMember } from '../../../../dispatcher/dist/streams/delivery/member.js';
import fc from '../../support/fast-check.js';

const unlimitedMemory = { outboxes: { add() {}, isFrozen: false } };
const KIB = 1024;
const memory = { allocate: (bytes: number) => new Uint8Array(bytes) };
const memberOf = (overflow: Overflow) => ({ overflow, waiting: undefined }) as unknown as StreamMember;

/** Returns a buffer in which each byte value depends on its offset. */
function bufferOf(bytes: number): Uint8Array {
  return Uint8Array.from({ length: bytes }, (_, index) => index % 251);
}

function wait(member: StreamMember, buffer: Uint8Array, start: number, end: number): OutboxEntry {
  return new OutboxEntry(member, buffer, start, end, 1, undefined, undefined);
}

const contentOf = ({ buffer, start, end }: OutboxEntry) => [...buffer.subarray(start, end)];
const memoryOf = (entries: readonly OutboxEntry[]) =>
  [...new Set(entries.map(({ buffer }) => buffer.buffer))].reduce((sum, { byteLength }) => sum + byteLength, 0);

test('copies entries that use a small part of a buffer into one shared compact buffer', () => {
  const buffer = bufferOf(256 * KIB);
  const members = Array.from({ length: 100 }, () => memberOf('block'));
  const entries = members.map((member, index) => wait(member, buffer, 1000 + index * 10, 1010 + index * 10));
  entries.push(wait(members[0]!, buffer, 5000, 5004));
  const before = entries.map(contentOf);
  compactEntries(entries, 0, memory);
  assert.deepEqual(entries.map(contentOf), before);
  assert.equal(memoryOf(entries), 1004);
});

test('does not copy entries that use most of their buffer, or entries before the start index', () => {
  const buffer = bufferOf(40 * KIB);
  const member = memberOf('dropOldest');
  const entries = [
    wait(member, buffer, 0, 10),
    wait(member, buffer, 10, 30 * KIB),
    wait(member, buffer, 30 * KIB, 31 * KIB),
  ];
  compactEntries(entries, 1, memory);
  assert.ok(entries.every((entry) => entry.buffer === buffer));
  compactEntries(entries.slice(0, 1), 0, memory);
  assert.equal(entries[0]!.buffer.length, 10);
});

test('entries with overflow "latest" or with different overflow policies do not share a buffer', () => {
  const buffer = bufferOf(64 * KIB);
  const entries = (['latest', 'latest', 'block', 'dropOldest'] as const).map((overflow, index) =>
    wait(memberOf(overflow), buffer, index * 100, index * 100 + 100),
  );
  const before = entries.map(contentOf);
  compactEntries(entries, 0, memory);
  assert.equal(new Set(entries.map((entry) => entry.buffer)).size, 4);
  assert.deepEqual(entries.map(contentOf), before);
});

test("a member's entry list stays consistent when entries are discarded in any order", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(2), fc.nat(20)), { maxLength: 60 }), (steps) => {
      const members = [memberOf('block'), memberOf('block'), memberOf('latest')];
      const alive = new Set<OutboxEntry>();
      for (const [which, victim] of steps) {
        const member = members[which]!;
        alive.add(wait(member, bufferOf(4), 0, 4));
        const [unlucky] = [...alive].slice(victim);
        if (unlucky !== undefined) {
          unlucky.discard();
          alive.delete(unlucky);
          assert.equal(unlucky.buffer.length, 0);
        }
      }
      for (const member of members) {
        const own = [...alive].filter((entry) => entry.member === member).reverse();
        for (const entry of own) {
          assert.equal(member.newestEntry, entry);
          entry.discard();
        }
        assert.equal(member.newestEntry, undefined);
      }
    }),
  );
});

test('releases a large buffer after most of its entries were cancelled', () => {
  const flushed: { flush(): void }[] = [];
  const session = { state: 'open', credit: 0, peerMaxMessage: 2 ** 30 };
  const context = { flusher: { add: (item: { flush(): void }) => flushed.push(item) } };
  const core = { ...memory, outboxBytes: 100 * KIB, context, roughNow: () => 0, memory: unlimitedMemory };
  const outbox = new Outbox(session as never, core as never, () => undefined);
  const stays = memberOf('disconnect');
  const small: OutboxEntry[] = [];
  for (let round = 0; round < 100; round++) {
    const buffer = new Uint8Array(40 * KIB);
    const leaves = memberOf('disconnect');
    outbox.deliver(stays, buffer, 0, 40, 1);
    small.push(stays.newestEntry!);
    outbox.deliver(leaves, buffer, 40, buffer.length, 1);
    for (const item of flushed.splice(0)) item.flush();
    outbox.forget(leaves);
  }
  for (const item of flushed.splice(0)) item.flush();
  assert.equal(outbox.bytes, 4000);
  assert.ok(memoryOf(small) <= 240 * KIB, `${memoryOf(small)} bytes held`);
});

/** An outbox with one `dropOldest` subscriber. Records everything sent and all memory allocated. */
class Stalled {
  readonly sent: { readonly bytes: Uint8Array; readonly asSent: string }[] = [];
  allocated = 0;
  missed = 0;
  private sequence = 0;
  private readonly flushed: { flush(): void }[] = [];
  private readonly session = {
    state: 'open',
    credit: 0,
    peerMaxMessage: 2 ** 30,
    sendData: (buffer: Uint8Array, start: number, end: number) => {
      const bytes = buffer.subarray(start, end);
      this.sent.push({ bytes, asSent: Buffer.from(bytes).toString('latin1') });
      this.session.credit -= bytes.length;
    },
  };
  private readonly member = {
    overflow: 'dropOldest',
    waiting: undefined,
    lane: { consecutive: true },
    miss: (count: number) => {
      this.missed += count;
    },
    sendGap: () => {},
  } as unknown as StreamMember;
  readonly outbox: Outbox;

  get waiting(): OutboxEntry[] {
    const entries: OutboxEntry[] = [];
    for (let each = this.member.newestEntry; each !== undefined; each = each.older) entries.push(each);
    return entries;
  }

  constructor(outboxBytes: number) {
    const allocate = (bytes: number) => {
      this.allocated += bytes;
      return new Uint8Array(bytes);
    };
    const context = { flusher: { add: (item: { flush(): void }) => this.flushed.push(item) } };
    const core = { allocate, outboxBytes, context, roughNow: () => 0, memory: unlimitedMemory };
    this.outbox = new Outbox(this.session as never, core as never, () => undefined);
  }

  get delivered(): number {
    return this.sequence;
  }

  /** Delivers one run of responses with varying lengths and contents, then flushes. */
  deliver(count: number): void {
    const lengths = Array.from({ length: count }, (_, index) => HEADER_BYTES + ((this.sequence + index) % 50));
    const buffer = new Uint8Array(lengths.reduce((sum, length) => sum + length, 0));
    let at = 0;
    for (const length of lengths) {
      buffer.fill(++this.sequence % 251, at, at + length);
      writeHeader(buffer, at, length, { type: Type.RESPONSE, sequence: this.sequence });
      at += length;
    }
    this.outbox.deliver(this.member, buffer, 0, at, count);
    this.endStep();
  }

  credit(bytes: number): void {
    this.session.credit += bytes;
    this.outbox.drain();
    this.endStep();
  }

  private endStep(): void {
    for (const item of this.flushed.splice(0)) item.flush();
  }

  /** Reads the sequence numbers from the current contents of all sent buffers. */
  sequences(): number[] {
    const found: number[] = [];
    for (const { bytes } of this.sent) {
      for (let at = 0; at < bytes.length; at += readU32(bytes, at)) found.push(readU53(bytes, at + OFFSET.sequence));
    }
    return found;
  }
}

test('a stalled subscriber causes no further allocations, however many responses are dropped', () => {
  const stalled = new Stalled(64 * KIB);
  const deliver = (rounds: number) => {
    for (let round = 0; round < rounds; round++) stalled.deliver(1 + ((round * 97) % 250));
  };
  deliver(250);
  const { allocated } = stalled;
  deliver(2000);
  assert.equal(stalled.allocated, allocated);
  const held = memoryOf(stalled.waiting);
  assert.ok(held > 0 && held <= 192 * KIB, `${held} bytes held`);
  assert.ok(stalled.outbox.bytes <= 64 * KIB);
});

test('never overwrites a sent buffer, and every response is either sent or counted as dropped', async () => {
  const step = fc.oneof(
    fc.record({ deliver: fc.integer({ min: 1, max: 20 }), times: fc.integer({ min: 1, max: 100 }) }),
    fc.record({ credit: fc.integer({ min: 1, max: 3000 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { minLength: 2, maxLength: 20 }), (steps) => {
      const stalled = new Stalled(2 * KIB);
      for (const next of steps) {
        if ('credit' in next) stalled.credit(next.credit);
        else for (let left = next.times; left > 0; left--) stalled.deliver(next.deliver);
      }
      stalled.credit(2 ** 30);
      for (const { bytes, asSent } of stalled.sent) assert.equal(Buffer.from(bytes).toString('latin1'), asSent);
      const sequences = stalled.sequences();
      assert.ok(sequences.every((sequence, index) => index === 0 || sequence > sequences[index - 1]!));
      assert.equal(sequences.length + stalled.missed, stalled.delivered);
    }),
    { numRuns: 300 },
  );
});
