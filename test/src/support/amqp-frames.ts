import { encodeHeader } from '../../../dispatcher/dist/amqp/codec/content.js';
import { encodeMethod, type MethodArguments, type MethodName } from '../../../dispatcher/dist/amqp/codec/methods.js';

export const HEADER = Buffer.from([0x41, 0x4d, 0x51, 0x50, 0, 0, 9, 1]);

export interface RawFrame {
  readonly type: number;
  readonly channel: number;
  readonly payload: Buffer;
}

export function frame(type: number, channel: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(7);
  head[0] = type;
  head.writeUInt16BE(channel, 1);
  head.writeUInt32BE(payload.length, 3);
  return Buffer.concat([head, payload, Buffer.from([206])]);
}

export function method<Name extends MethodName>(channel: number, name: Name, args: MethodArguments<Name>): Buffer {
  return frame(1, channel, encodeMethod(name, args));
}

/** Encodes the frames of one published message, with body frames of at most `size` bytes. */
export function publish(channel: number, routingKey: string, body: string, size = 4000, exchange = ''): Buffer {
  const bytes = Buffer.from(body);
  const frames = [
    method(channel, 'basic.publish', { exchange, routingKey, mandatory: false, immediate: false }),
    frame(2, channel, encodeHeader({ contentType: 'text/plain' }, bytes.length)),
  ];
  for (let at = 0; at < bytes.length; at += size) frames.push(frame(3, channel, bytes.subarray(at, at + size)));
  return Buffer.concat(frames);
}

/** Splits a byte stream into AMQP frames and buffers an incomplete frame. */
export class FrameReader {
  rest = Buffer.alloc(0);

  read(data: Uint8Array): RawFrame[] {
    this.rest = Buffer.concat([this.rest, data]);
    const frames: RawFrame[] = [];
    while (this.rest.length >= 8 && this.rest[0] !== HEADER[0]) {
      const end = 8 + this.rest.readUInt32BE(3);
      if (this.rest.length < end) break;
      const payload = Buffer.from(this.rest.subarray(7, end - 1));
      frames.push({ type: this.rest[0]!, channel: this.rest.readUInt16BE(1), payload });
      this.rest = this.rest.subarray(end);
    }
    return frames;
  }
}
