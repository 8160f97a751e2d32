import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { type FrameOwner, FrameReader } from '../../../../../proto/dist/transports/zmtp/frames.js';
import { ReadBuffer } from '../../../../../proto/dist/transports/zmtp/read-buffer.js';
import fc from '../../../support/fast-check.js';
import { frame } from './raw.js';

/** The buffers of the current test. They share one limit, so each test releases its own. */
const opened: ReadBuffer[] = [];
function open(): ReadBuffer {
  opened.push(new ReadBuffer());
  return opened.at(-1)!;
}
afterEach(() => {
  for (const buffer of opened.splice(0)) buffer.release();
});

/** Generates read sizes, in thousandths of the available buffer space. */
const reads = fc.array(fc.oneof(fc.integer({ min: 0, max: 1000 }), fc.constantFrom(0, 1, 250, 1000)), {
  maxLength: 40,
});

test('later reads never overwrite earlier ones', async () => {
  await fc.assert(
    fc.property(reads, (parts) => {
      const readBuffer = open();
      const taken = parts.map((part, index) => {
        const place = readBuffer.next();
        assert.ok(place.length >= 16 * 1024 && place.length <= 512 * 1024);
        const bytes = Math.max(1, Math.floor((place.length * part) / 1000));
        place.fill(index + 1, 0, bytes);
        return { bytes, chunk: readBuffer.take(bytes) };
      });
      for (const [index, { bytes, chunk }] of taken.entries()) {
        assert.equal(chunk.length, bytes);
        assert.ok(chunk.every((byte) => byte === index + 1));
      }
    }),
    { numRuns: 30 },
  );
});

test('copies small reads to exactly sized buffers, and grows the slab up to a limit for full reads', () => {
  const readBuffer = open();
  for (const bytes of [1, 100, 16 * 1024]) {
    readBuffer.next().fill(7, 0, bytes);
    assert.equal(readBuffer.take(bytes).buffer.byteLength, bytes);
  }
  const sizes: number[] = [];
  for (let round = 0; round < 7; round++) {
    const place = readBuffer.next();
    sizes.push(place.length / 1024);
    readBuffer.take(place.length);
  }
  assert.deepEqual(sizes, [64, 64, 128, 256, 512, 512, 512]);
});

test('the buffers of many busy sockets grow by 4 MiB in total, until sockets close', () => {
  const fill = (buffer: ReadBuffer) => {
    for (let read = 0; read < 6; read++) buffer.take(buffer.next().length);
    return buffer.next().length / 1024;
  };
  const busy = Array.from({ length: 100 }, open);
  assert.equal(
    busy.map(fill).reduce((sum, size) => sum + size),
    100 * 64 + 4096,
  );
  busy[0]!.release();
  assert.equal(fill(busy[99]!), 512);
});

test('sockets that receive little share one read buffer, also after a burst', () => {
  const [idle, busy] = [open(), open()];
  const shared = idle.next();
  assert.equal(busy.next(), shared);
  shared.fill(1);
  const burst = busy.take(shared.length);
  shared.fill(2);
  assert.ok(burst.every((byte) => byte === 1));
  for (let read = 0; read < 8; read++) {
    assert.notEqual(busy.next().buffer, shared.buffer);
    busy.take(100);
  }
  assert.equal(busy.next(), shared);
});

/**
 * Reads a stream as a connection does. `parts` gives each read's size in thousandths of the available buffer space.
 */
function readAll(
  stream: Buffer,
  parts: readonly number[],
  reader: FrameReader,
  readBuffer: ReadBuffer,
): Set<ArrayBufferLike> {
  const slabs = new Set<ArrayBufferLike>();
  for (let at = 0, turn = 0; at < stream.length; turn++) {
    const place = readBuffer.next(reader);
    assert.ok(place.length > 0);
    slabs.add(place.buffer);
    const most = Math.max(1, Math.floor((place.length * (parts[turn % parts.length] ?? 1000)) / 1000));
    const bytes = stream.copy(place, 0, at, Math.min(stream.length, at + most));
    assert.equal(reader.read(readBuffer.take(bytes, reader)), bytes);
    at += bytes;
  }
  return slabs;
}

class Kept implements FrameOwner {
  readonly messages: Uint8Array[] = [];
  readonly halted = false;
  readonly ready = true;
  onMessage(batch: Uint8Array): void {
    this.messages.push(batch);
  }
  onMultipart(): void {}
  onCommand(): void {}
  onFault(reason: string): void {
    assert.fail(reason);
  }
}

const lengths = fc.array(fc.oneof(fc.nat(300), fc.nat(70_000), fc.nat(300_000), fc.constant(900_000)), {
  minLength: 1,
  maxLength: 30,
});

test('delivers messages intact for any sequence of read sizes', async () => {
  await fc.assert(
    fc.property(lengths, fc.array(fc.oneof(fc.nat(1000), fc.constant(1000)), { minLength: 1 }), (sizes, parts) => {
      const owner = new Kept();
      const sent = sizes.map((size, index) => Buffer.alloc(size, index + 1));
      const stream = Buffer.concat(sent.map((body) => frame(0, body)));
      readAll(stream, parts, new FrameReader(owner, 1_000_000), open());
      assert.equal(owner.messages.length, sent.length);
      for (const [index, message] of owner.messages.entries()) assert.ok(sent[index]!.equals(message), `${index}`);
    }),
    { numRuns: 60 },
  );
});

test('at full speed, every message is a view into a slab of the maximum size', () => {
  const owner = new Kept();
  const readBuffer = open();
  const reader = new FrameReader(owner, 1_000_000);
  const bytes = (count: number) => Buffer.concat(Array.from({ length: count }, () => frame(0, Buffer.alloc(200_000))));
  readAll(bytes(20), [1000], reader, readBuffer);
  owner.messages.length = 0;
  const slabs = readAll(bytes(50), [1000, 700, 300], reader, readBuffer);
  assert.deepEqual(new Set([...slabs].map((slab) => slab.byteLength)), new Set([512 * 1024]));
  for (const message of owner.messages) assert.ok(slabs.has(message.buffer));
});
