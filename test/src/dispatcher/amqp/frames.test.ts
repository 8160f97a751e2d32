import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AmqpError } from '../../../../dispatcher/dist/amqp/codec/reply.js';
import { FrameDecoder, type FrameSink } from '../../../../dispatcher/dist/amqp/connection/frames.js';
import { below, mutate, randomBytes, seededRandom } from '../../fuzz/random.js';
import { frame } from './raw-client.js';

/** Records the decoded frames, reassembling body frames that arrive in parts. */
class Frames implements FrameSink {
  readonly got: string[] = [];
  parts = true;
  private body: Buffer[] = [];
  private missing = 0;

  frame(bytes: Uint8Array, at: number, end: number, limit: number): number {
    assert.ok(at < end && end <= limit && limit <= bytes.length);
    const payload = Buffer.from(bytes.subarray(at + 7, end - 1));
    this.got.push(`${bytes[at]} ${(bytes[at + 1]! << 8) | bytes[at + 2]!} ${payload.toString('hex')}`);
    return end;
  }

  takesParts(_channel: number, size: number): boolean {
    this.missing = size;
    return this.parts && size > 0;
  }

  bodyPart(channel: number, bytes: Uint8Array, start: number, end: number): void {
    assert.ok(start < end && end <= bytes.length);
    this.body.push(Buffer.from(bytes.subarray(start, end)));
    this.missing -= end - start;
    if (this.missing > 0) return;
    this.got.push(`3 ${channel} ${Buffer.concat(this.body).toString('hex')}`);
    this.body = [];
  }
}

const sent = [
  frame(1, 1, Buffer.from('method')),
  frame(2, 1, Buffer.from('header')),
  frame(3, 1, Buffer.from('body of 16 bytes')),
  frame(8, 0, Buffer.alloc(0)),
  frame(3, 65_535, Buffer.from([206, 206])),
];

test('decodes the same frames wherever the byte stream is split', () => {
  const stream = Buffer.concat(sent);
  const whole = new Frames();
  new FrameDecoder(whole, 4096).read(stream);
  assert.equal(whole.got.length, sent.length);
  for (const parts of [true, false]) {
    for (let first = 0; first <= stream.length; first++) {
      for (let second = first; second <= stream.length; second += 3) {
        const frames = new Frames();
        frames.parts = parts;
        const decoder = new FrameDecoder(frames, 4096);
        for (const chunk of [stream.subarray(0, first), stream.subarray(first, second), stream.subarray(second)]) {
          decoder.read(chunk);
        }
        assert.deepEqual(frames.got, whole.got, `cut at ${first} and ${second}`);
      }
    }
    const bytewise = new Frames();
    bytewise.parts = parts;
    const decoder = new FrameDecoder(bytewise, 4096);
    for (const byte of stream) decoder.read(Uint8Array.of(byte));
    assert.deepEqual(bytewise.got, whole.got);
  }
});

test('never completes a body frame with an invalid frame-end byte, wherever the stream is split', () => {
  const wrong = frame(3, 1, Buffer.from('body')).fill(0, 11);
  for (let cut = 1; cut < wrong.length; cut++) {
    const frames = new Frames();
    const decoder = new FrameDecoder(frames, 4096);
    decoder.read(wrong.subarray(0, cut));
    assert.throws(() => decoder.read(wrong.subarray(cut)), /FRAME_ERROR/);
    assert.deepEqual(frames.got, [], `cut at ${cut}`);
  }
});

test('accepts a frame up to 8 bytes larger than the negotiated size, and no more', () => {
  const read = (size: number) => new FrameDecoder(new Frames(), 4096).read(frame(3, 1, Buffer.alloc(size)));
  read(4096);
  assert.throws(() => read(4097), /FRAME_ERROR/);
  // The frame header alone must trigger the error.
  const head = frame(3, 1, Buffer.alloc(4097)).subarray(0, 7);
  assert.throws(() => new FrameDecoder(new Frames(), 4096).read(head), /FRAME_ERROR/);
});

test('decoding a malformed stream gives the same frames or FRAME_ERROR wherever the stream is split', () => {
  const random = seededRandom(3);
  for (let round = 0; round < 5000; round++) {
    const stream = random() < 0.2 ? randomBytes(random, below(random, 50)) : mutate(random, Buffer.concat(sent));
    const outcomes = [1, 2].map(() => {
      const frames = new Frames();
      frames.parts = false;
      const decoder = new FrameDecoder(frames, 64);
      let error = '';
      try {
        for (let at = 0; at < stream.length;) {
          const next = Math.min(stream.length, at + 1 + below(random, 30));
          decoder.read(stream.subarray(at, next));
          at = next;
        }
      } catch (thrown) {
        assert.ok(thrown instanceof AmqpError, String(thrown));
        error = thrown.reply;
      }
      return [frames.got, error];
    });
    assert.deepEqual(outcomes[0], outcomes[1]);
  }
});
