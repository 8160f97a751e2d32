import { DataMessage, payload, readU32, Type } from 'trunkline/proto/internal';

/** A message of any type. `DataMessage` provides the header fields, and its `body` is a control message's payload. */
export type WireMessage = DataMessage;

/** Splits a batch whose headers are valid. */
export function messagesOf(batch: Uint8Array): WireMessage[] {
  const messages: WireMessage[] = [];
  for (let at = 0; at < batch.length; at += readU32(batch, at)) messages.push(new DataMessage(batch, at));
  return messages;
}

/** Returns a copy of the encoded message. */
export function bytesOf({ batch, at, length }: WireMessage): Buffer {
  return Buffer.from(batch.subarray(at, at + length));
}

/** Returns the nonce of a HELLO or WELCOME in hex. */
export function nonceOf({ type, body }: WireMessage): string {
  return Buffer.from((type === Type.HELLO ? payload.hello : payload.welcome).decode(body).nonce).toString('hex');
}

const GREETING_BYTES = 64;
const MORE = 1;
const LONG = 2;
const COMMAND = 4;

/** Encodes a batch as a ZMTP frame. */
export function frameOf(batch: Uint8Array): Buffer {
  if (batch.length < 256) return Buffer.concat([Uint8Array.of(0, batch.length), batch]);
  const head = Buffer.alloc(9, LONG);
  head.writeBigUInt64BE(BigInt(batch.length), 1);
  return Buffer.concat([head, batch]);
}

export interface FrameEvents {
  /** Receives the ZMTP greeting and commands as they were sent. */
  handshake(bytes: Buffer): void;
  /** Receives the content of a message frame. `more` is true if the ZeroMQ message has further frames. */
  batch(batch: Buffer, more: boolean): void;
}

/** Finds the batches in one direction of a ZMTP connection with the NULL mechanism. */
export class FrameDecoder {
  private greetingLeft = GREETING_BYTES;
  private pending: Buffer = Buffer.alloc(0);

  constructor(private readonly events: FrameEvents) {}

  push(chunk: Buffer): void {
    // A peer may send part of its greeting and wait for the other's, so the greeting is passed on as it arrives.
    const greeting = chunk.subarray(0, this.greetingLeft);
    this.greetingLeft -= greeting.length;
    if (greeting.length > 0) this.events.handshake(greeting);
    this.pending = Buffer.concat([this.pending, chunk.subarray(greeting.length)]);
    while (this.pending.length >= 2) {
      const { pending } = this;
      const flags = pending[0]!;
      const start = flags & LONG ? 9 : 2;
      if (pending.length < start) return;
      const end = start + (flags & LONG ? Number(pending.readBigUInt64BE(1)) : pending[1]!);
      if (pending.length < end) return;
      this.pending = pending.subarray(end);
      if (flags & COMMAND) this.events.handshake(pending.subarray(0, end));
      else if (end > start) this.events.batch(pending.subarray(start, end), (flags & MORE) !== 0);
    }
  }
}
