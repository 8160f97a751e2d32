import { HEADER_BYTES, type Header, MessageEncoder, type Meta, writeHeader } from '@trunkline/proto/internal';

const encoder = new MessageEncoder();

/**
 * Returns uninitialized memory for the messages of a request. Small ones share Node's buffer pool. The result is not a
 * Buffer, whose `slice` would make no copy.
 */
export function allocate(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/** Like `encodeMessage`, in memory from `allocate`. */
export function pooledMessage(header: Header, body: unknown, meta?: Partial<Meta>): Uint8Array {
  const { type, code = 0, line = 0, sequence = 0, flags = 0 } = header;
  const message = allocate(HEADER_BYTES + encoder.encode(body, meta));
  const { metaLength } = encoder;
  writeHeader(message, 0, message.length, { type, code, line, sequence, flags: flags | encoder.flags, metaLength });
  encoder.write(message, HEADER_BYTES);
  return message;
}
