import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type FrameOwner, FrameReader } from '../../../../../proto/dist/transports/zmtp/frames.js';
import fc from '../../../support/fast-check.js';
import { COMMAND, frame, LONG, longHeader, MORE } from './raw.js';

const MAX = 2000;
const MAX_COMMAND = 65536;

/** Records decoded frames as text. It halts after a fault, or when `halts` returns true. */
class Owner implements FrameOwner {
  readonly received: string[] = [];
  readonly messages: Uint8Array[] = [];
  halted = false;
  ready = true;

  constructor(private readonly halts: (count: number) => boolean = () => false) {}

  onMessage(batch: Uint8Array): void {
    assert.equal(Object.getPrototypeOf(batch), Uint8Array.prototype);
    this.messages.push(batch);
    this.record(`message ${Buffer.from(batch).toString('hex')}`);
  }

  onMultipart(): void {
    this.record('foreign');
  }

  onCommand(body: Buffer): void {
    this.record(`command ${body.toString('hex')}`);
  }

  onFault(reason: string): void {
    this.received.push(`fault ${reason}`);
    this.halted = true;
  }

  private record(what: string): void {
    this.received.push(what);
    this.halted = this.halts(this.received.length);
  }
}

/** Encoded frames and the events that decoding them should produce. */
interface Piece {
  readonly bytes: Buffer;
  readonly received: readonly string[];
}

const body = (maxLength: number) => fc.uint8Array({ maxLength });
/** Generates mostly short frame bodies, and some that need an eight-byte length. */
const content = fc.oneof(body(20), body(20), body(600));
const flag = fc.constantFrom(0, LONG);

const message = fc.tuple(flag, content).map(
  ([flags, bytes]): Piece => ({
    bytes: frame(flags, bytes),
    received: [`message ${Buffer.from(bytes).toString('hex')}`],
  }),
);
const command = fc.tuple(flag, content).map(
  ([flags, bytes]): Piece => ({
    bytes: frame(COMMAND | flags, bytes),
    received: [`command ${Buffer.from(bytes).toString('hex')}`],
  }),
);
/** Generates a multipart message of two to four frames, optionally with commands in between. */
const foreign = fc
  .array(fc.tuple(flag, content, fc.option(command, { nil: undefined })), { minLength: 2, maxLength: 4 })
  .map((parts): Piece => {
    const received: string[] = [];
    const pieces = parts.flatMap(([flags, bytes, between], index) => {
      const last = index === parts.length - 1;
      const own = frame(flags | (last ? 0 : MORE), bytes.subarray(0, 400));
      if (last || between === undefined) return [own];
      received.push(...between.received);
      return [own, between.bytes];
    });
    return { bytes: Buffer.concat(pieces), received: [...received, 'foreign'] };
  });
const pieces = fc.array(fc.oneof(message, message, command, foreign), { maxLength: 12 });
/** Generates positions at which to split a stream, in thousandths of its length. */
const cuts = fc.array(fc.integer({ min: 0, max: 1000 }), { maxLength: 20 });

function chunksOf(bytes: Buffer, at: readonly number[]): Buffer[] {
  const places = [...at.map((cut) => Math.floor((cut * bytes.length) / 1000)), bytes.length].sort((a, b) => a - b);
  // Copy each chunk into its own buffer, as a socket would deliver it.
  return places.map((end, index) => Buffer.from(bytes.subarray(places[index - 1] ?? 0, end)));
}

/** Feeds a chunk to the reader as a connection does, resuming with the remainder whenever the owner halts. */
function feed(reader: FrameReader, owner: Owner, chunk: Buffer): void {
  for (let rest = chunk; rest.length > 0;) {
    const taken = reader.read(rest);
    assert.ok(taken > 0);
    if (!owner.halted) assert.equal(taken, rest.length);
    rest = rest.subarray(taken);
    owner.halted = false;
  }
}

test('decodes frames split into arbitrary chunks, even if the owner halts at any frame', async () => {
  await fc.assert(
    fc.property(pieces, cuts, fc.integer({ min: 1, max: 5 }), (sent, at, every) => {
      const owner = new Owner((count) => count % every === 0);
      const reader = new FrameReader(owner, MAX);
      for (const chunk of chunksOf(Buffer.concat(sent.map((piece) => piece.bytes)), at)) feed(reader, owner, chunk);
      assert.deepEqual(
        owner.received,
        sent.flatMap((piece) => piece.received),
      );
    }),
    { numRuns: 500 },
  );
});

test('decodes frames delivered byte by byte', async () => {
  await fc.assert(
    fc.property(pieces, (sent) => {
      const owner = new Owner();
      const reader = new FrameReader(owner, MAX);
      for (const byte of Buffer.concat(sent.map((piece) => piece.bytes))) {
        assert.equal(reader.read(Buffer.of(byte)), 1);
      }
      assert.deepEqual(
        owner.received,
        sent.flatMap((piece) => piece.received),
      );
    }),
    { numRuns: 50 },
  );
});

test('decodes arbitrary bytes to frames or a single fault, and never throws', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), cuts, (bytes, at) => {
      const owner = new Owner();
      const reader = new FrameReader(owner, MAX);
      for (const chunk of chunksOf(Buffer.from(bytes), at)) {
        const halted = owner.halted;
        const taken = reader.read(chunk);
        assert.equal(taken, halted ? 0 : chunk.length);
      }
      const fault = owner.received.findIndex((what) => what.startsWith('fault'));
      assert.ok(fault < 0 || fault === owner.received.length - 1);
    }),
    { numRuns: 500 },
  );
});

test('returns a view for a message within one chunk, and a copy for one that spans separate chunks', () => {
  const owner = new Owner();
  const reader = new FrameReader(owner, MAX);
  const bytes = Buffer.concat([frame(0, 'whole'), frame(0, 'parted')]);
  const first = Buffer.from(bytes.subarray(0, 10));
  reader.read(first);
  reader.read(Buffer.from(bytes.subarray(10)));
  const [whole, parted] = owner.messages;
  assert.equal(whole!.buffer, first.buffer);
  assert.equal(parted!.byteLength, parted!.buffer.byteLength);
  assert.deepEqual(
    owner.messages.map((batch) => Buffer.from(batch).toString()),
    ['whole', 'parted'],
  );
});

test('decodes nothing while the owner is halted', () => {
  const owner = new Owner(() => true);
  const reader = new FrameReader(owner, MAX);
  const bytes = Buffer.concat([frame(0, 'one'), frame(0, 'two'), frame(0, 'three')]);
  const taken = reader.read(bytes);
  assert.equal(taken, 5);
  assert.equal(reader.read(bytes.subarray(taken)), 0);
  assert.equal(owner.received.length, 1);
});

const faults: [string, Buffer, string][] = [
  ['a message one byte over the limit', frame(0, Buffer.alloc(MAX + 1)), `a message exceeds the limit of ${MAX} bytes`],
  ['the header of an oversized message', longHeader(0, BigInt(MAX + 1)), `a message exceeds the limit of ${MAX} bytes`],
  [
    'a command one byte over the limit',
    longHeader(COMMAND, BigInt(MAX_COMMAND + 1)),
    `exceeds the limit of ${MAX_COMMAND} bytes`,
  ],
  [
    'a multipart message whose total size is over the limit',
    Buffer.concat([frame(MORE, Buffer.alloc(MAX - 5)), frame(MORE, 'xxxxx'), frame(0, 'y')]),
    `a message exceeds the limit of ${MAX} bytes`,
  ],
  ...[2n ** 31n, 2n ** 32n, 2n ** 32n + 1n, 2n ** 53n + 1n, 2n ** 63n, 2n ** 64n - 1n].map(
    (length): [string, Buffer, string] => [`a length of ${length}`, longHeader(0, length), 'exceeds the limit of'],
  ),
];

for (const [what, bytes, reason] of faults) {
  test(`rejects ${what}, however it is split, and decodes nothing after it`, () => {
    for (const cut of [0, 1, 5, 8, bytes.length]) {
      const owner = new Owner();
      const reader = new FrameReader(owner, MAX);
      for (const chunk of [bytes.subarray(0, cut), bytes.subarray(cut), frame(0, 'later')]) reader.read(chunk);
      assert.equal(owner.received.length, 1);
      assert.match(owner.received[0]!, new RegExp(`^fault .*${reason}`));
    }
  });
}

test('accepts messages and commands exactly at the size limit', () => {
  const owner = new Owner();
  const reader = new FrameReader(owner, MAX);
  reader.read(frame(0, Buffer.alloc(MAX)));
  reader.read(Buffer.concat([frame(MORE, Buffer.alloc(MAX - 1)), frame(0, 'y')]));
  reader.read(frame(COMMAND, Buffer.alloc(MAX_COMMAND)));
  // The size of the earlier multipart message must not count towards this one.
  reader.read(Buffer.concat([frame(MORE, Buffer.alloc(MAX)), frame(0, '')]));
  assert.deepEqual(
    owner.received.map((what) => what.split(' ')[0]),
    ['message', 'foreign', 'command', 'foreign'],
  );
});

test('checks a command inside a large multipart message against its own length only', () => {
  const owner = new Owner();
  const reader = new FrameReader(owner, 10 * MAX_COMMAND);
  reader.read(Buffer.concat([frame(MORE, Buffer.alloc(2 * MAX_COMMAND)), frame(COMMAND, 'ping'), frame(0, 'x')]));
  assert.deepEqual(
    owner.received.map((what) => what.split(' ')[0]),
    ['command', 'foreign'],
  );
});

test('rejects unknown frame flags', () => {
  for (let flags = 0; flags < 256; flags++) {
    const owner = new Owner();
    new FrameReader(owner, MAX).read(frame(flags, ''));
    const [heard] = owner.received;
    if (flags > (MORE | LONG | COMMAND)) assert.equal(heard, 'fault received a frame with unknown flags');
    else assert.ok(heard === undefined || !heard.startsWith('fault'), `${flags}`);
  }
});

test('accepts only commands before the handshake, and rejects even the header of a message', () => {
  for (const bytes of [frame(0, 'x'), frame(MORE, 'x'), longHeader(0, 1000n)]) {
    const owner = new Owner();
    owner.ready = false;
    const reader = new FrameReader(owner, MAX);
    reader.read(Buffer.concat([frame(COMMAND, 'c'), bytes]));
    assert.deepEqual(owner.received, ['command 63', 'fault the peer did not complete the handshake']);
  }
});

test('allocates little for a huge announced length, and reassembles a large message as it arrives', () => {
  const huge = 1024 * 1024 * 1024;
  const before = process.memoryUsage().arrayBuffers;
  const readers = Array.from({ length: 8 }, () => new FrameReader(new Owner(), 2 * huge));
  for (const reader of readers) reader.read(Buffer.concat([longHeader(0, BigInt(huge)), Buffer.alloc(10)]));
  assert.ok(process.memoryUsage().arrayBuffers - before < 16 * 1024 * 1024);

  const owner = new Owner();
  const reader = new FrameReader(owner, huge);
  const sent = Buffer.alloc(5 * 1024 * 1024 + 3);
  for (let at = 0; at < sent.length; at++) sent[at] = at * 7 + (at >> 8);
  const bytes = Buffer.concat([frame(0, sent), frame(0, 'next')]);
  for (let at = 0; at < bytes.length; at += 65_536) reader.read(Buffer.from(bytes.subarray(at, at + 65_536)));
  assert.equal(owner.messages.length, 2);
  assert.ok(sent.equals(owner.messages[0]!));
});

test('returns a view for a message that spans chunks contiguous in memory', () => {
  const owner = new Owner();
  const reader = new FrameReader(owner, MAX);
  const bytes = Buffer.alloc(1500);
  Buffer.concat([frame(0, Buffer.alloc(600, 'a')), frame(0, Buffer.alloc(700, 'b'))]).copy(bytes);
  for (let at = 0; at < bytes.length; at += 100) reader.read(bytes.subarray(at, at + 100));
  const [first, second] = owner.messages;
  assert.equal(first!.buffer, bytes.buffer);
  assert.equal(second!.buffer, bytes.buffer);
  assert.ok(first!.every((byte) => byte === 97) && first!.length === 600);
  assert.ok(second!.every((byte) => byte === 98) && second!.length === 700);
});
