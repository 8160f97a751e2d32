import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, type Link, type SessionContext, Type, writeHeader } from '@trunkline/proto/internal';
import { SendingEnd } from '../../../proto/dist/sessions/sending-end.js';
import { writeResponseHeader } from '../../../proto/dist/wire/header.js';
import fc from '../support/fast-check.js';

/** A link that refers to its batches until `drain` is called, like a socket whose peer reads late. */
class SlowLink implements Link {
  readonly label = 'slow';
  readonly written: Buffer[] = [];
  readonly buffers = new Set<ArrayBufferLike>();
  private held: Uint8Array[] = [];

  get isDrained(): boolean {
    return this.held.length === 0;
  }

  send(batch: Uint8Array): void {
    this.held.push(batch);
    this.buffers.add(batch.buffer);
  }

  drain(): void {
    for (const batch of this.held.splice(0)) this.written.push(Buffer.from(batch));
  }

  close(): void {}
}

function openSender(link: Link): SendingEnd {
  const context = { flusher: { add() {} } } as unknown as SessionContext;
  const sender: SendingEnd = Reflect.construct(SendingEnd, [link, context]);
  sender.state = 'open';
  return sender;
}

test('a session never overwrites a batch that its link still refers to', async () => {
  const step = fc.oneof(fc.constantFrom('flush', 'drain'), fc.nat(200), fc.nat(300_000));
  const intact = fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
    const link = new SlowLink();
    const sender = openSender(link);
    const expected: Buffer[] = [];
    for (const [line, size] of [...steps, 'flush', 'drain'].entries()) {
      if (size === 'flush') sender.flush();
      else if (typeof size === 'string') link.drain();
      else {
        const message = Buffer.alloc(HEADER_BYTES + size, line);
        writeHeader(message, 0, message.length, { type: Type.REQUEST, line });
        expected.push(message);
        sender.send({ type: Type.REQUEST, line }, message.subarray(HEADER_BYTES));
      }
    }
    assert.ok(Buffer.concat(link.written).equals(Buffer.concat(expected)));
  });
  await fc.assert(intact, { numRuns: 200 });
});

test('a session reuses its send buffer while its link keeps up', () => {
  const link = new SlowLink();
  const sender = openSender(link);
  for (let count = 0; count < 100; count++) {
    sender.send({ type: Type.REQUEST }, new Uint8Array(500));
    sender.flush();
    link.drain();
  }
  assert.equal(link.buffers.size, 1);
});

test('writeResponseHeader writes the same bytes as writeHeader', async () => {
  const [byte, word] = [fc.nat(0xff), fc.nat(0xffffffff)];
  const header = fc.record({
    type: byte,
    flags: byte,
    code: word,
    line: word,
    generation: word,
    metaLength: fc.nat(0xffff),
  });
  const same = fc.property(header, word, (fields, length) => {
    const [bytes, words] = [new Uint8Array(40).fill(9), new Uint8Array(40).fill(9)];
    writeHeader(bytes, 3, length, fields);
    writeResponseHeader(new DataView(words.buffer), 3, length, fields);
    assert.deepEqual(words, bytes);
  });
  await fc.assert(same);
});
