/** The AMQP 0-9-1 protocol header. */
export const HEADER = Buffer.from('AMQP\0\0\x09\x01', 'latin1');
export const METHOD = 1;
const CONTENT_HEADER = 2;
const BODY = 3;
const FRAME_END = 206;
/** Size of the frame header and the end marker together, in bytes. */
export const FRAME_EXTRA = 8;

/** Combines an AMQP class ID and method ID into one number. */
export const id = (classId, methodId) => classId * 65_536 + methodId;
export const ID = {
  startOk: id(10, 11),
  tuneOk: id(10, 31),
  openConnection: id(10, 40),
  openChannel: id(20, 10),
  declareExchange: id(40, 10),
  deleteExchange: id(40, 20),
  declareQueue: id(50, 10),
  bindQueue: id(50, 20),
  deleteQueue: id(50, 40),
  qos: id(60, 10),
  consume: id(60, 20),
  publish: id(60, 40),
  deliver: id(60, 60),
  ack: id(60, 80),
  selectConfirms: id(85, 10),
};

export const u8 = (value) => Buffer.of(value);

export function u16(value) {
  const bytes = Buffer.alloc(2);
  bytes.writeUInt16BE(value);
  return bytes;
}

export function u32(value) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export function u64(value) {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

export const short = (text) => Buffer.concat([u8(Buffer.byteLength(text)), Buffer.from(text)]);
export const long = (text) => Buffer.concat([u32(Buffer.byteLength(text)), Buffer.from(text)]);

function frame(type, channel, ...parts) {
  const payload = Buffer.concat(parts);
  return Buffer.concat([u8(type), u16(channel), u32(payload.length), payload, u8(FRAME_END)]);
}

export const method = (channel, name, ...parts) => frame(METHOD, channel, u32(name), ...parts);

/** Encodes the method, header and body frames of one message on channel 1. */
export function publishFrames({ exchange, key, body, persistent }) {
  const DELIVERY_MODE = 0x1000;
  return Buffer.concat([
    method(1, ID.publish, u16(0), short(exchange), short(key), u8(0)),
    frame(CONTENT_HEADER, 1, u16(60), u16(0), u64(body.length), u16(DELIVERY_MODE), u8(persistent ? 2 : 1)),
    frame(BODY, 1, body),
  ]);
}

/** Reads an unsigned 64-bit integer that fits into a JavaScript number without loss. */
export const readU64 = (bytes, at) => bytes.readUInt32BE(at) * 0x1_0000_0000 + bytes.readUInt32BE(at + 4);
