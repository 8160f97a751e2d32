import { decodeMethod, type Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { FrameReader, HEADER, type RawFrame } from '../../support/amqp-frames.js';

const CONTENT = ['basic.publish', 'basic.deliver', 'basic.get-ok', 'basic.return'];

/**
 * Decodes one direction of an AMQP connection into methods. A method with content is reported together with its body.
 */
export class MethodReader {
  private readonly frames = new FrameReader();
  /** Remaining bytes of the protocol header that a client sends first. */
  private header: number;
  private readonly open = new Map<number, { method: Method; missing: number; body: string }>();

  constructor(
    fromClient: boolean,
    private readonly onMethod: (channel: number, method: Method, body: string) => void,
  ) {
    this.header = fromClient ? HEADER.length : 0;
  }

  read(bytes: Uint8Array): void {
    const skipped = Math.min(this.header, bytes.length);
    this.header -= skipped;
    for (const frame of this.frames.read(bytes.subarray(skipped))) this.frame(frame);
  }

  private frame({ type, channel, payload }: RawFrame): void {
    if (type === 1) {
      const method = decodeMethod(payload);
      if (CONTENT.includes(method.name)) this.open.set(channel, { method, missing: 0, body: '' });
      else this.onMethod(channel, method, '');
      return;
    }
    const content = this.open.get(channel);
    if (content === undefined) return;
    if (type === 2) content.missing = Number(payload.readBigUInt64BE(4));
    else {
      content.body += payload.toString();
      content.missing -= payload.length;
    }
    if (content.missing > 0) return;
    this.open.delete(channel);
    this.onMethod(channel, content.method, content.body);
  }
}
