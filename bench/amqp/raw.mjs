import { connect } from 'node:net';
import {
  FRAME_EXTRA,
  HEADER,
  ID,
  long,
  METHOD,
  method,
  publishFrames,
  readU64,
  short,
  u8,
  u16,
  u32,
  u64,
} from './frames.mjs';

const PUBLISH_BYTES = 60_000;

/**
 * Minimal AMQP client that sends pre-encoded frames and scans incoming data only for confirms and deliveries. Each
 * connection is used for one purpose: declaring, publishing or consuming.
 */
export class RawAmqp {
  #socket;
  #rest;
  #answer = () => {};
  /**
   * Callback for incoming data. Receives a buffer and the start and end offsets of the complete frames in that buffer.
   */
  #read = (bytes, at) => this.#answer(bytes.readUInt32BE(at + 7));

  static async open(url) {
    const { hostname, port } = new URL(url);
    const client = new RawAmqp();
    const socket = connect({ host: hostname, port: Number(port), noDelay: true });
    client.#socket = socket;
    await new Promise((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    socket.on('data', (chunk) => client.#receive(chunk));
    await client.#call(HEADER);
    await client.#call(method(0, ID.startOk, u32(0), short('PLAIN'), long('\0guest\0guest'), short('en_US')));
    socket.write(method(0, ID.tuneOk, u16(2047), u32(131_072), u16(0)));
    await client.#call(method(0, ID.openConnection, short('/'), short(''), u8(0)));
    await client.#call(method(1, ID.openChannel, short('')));
    return client;
  }

  #receive(chunk) {
    const bytes = this.#rest === undefined ? chunk : Buffer.concat([this.#rest, chunk]);
    let end = 0;
    while (bytes.length - end >= FRAME_EXTRA) {
      const next = end + bytes.readUInt32BE(end + 3) + FRAME_EXTRA;
      if (next > bytes.length) break;
      end = next;
    }
    this.#rest = end === bytes.length ? undefined : bytes.subarray(end);
    if (end > 0) this.#read(bytes, 0, end);
  }

  /** Sends a request and resolves with the ID of the next method that the broker sends. */
  #call(bytes) {
    return new Promise((resolve) => {
      this.#answer = resolve;
      this.#socket.write(bytes);
    });
  }

  async declare({ exchange, queues, durable }) {
    const flags = u8(durable ? 2 : 0);
    await this.#call(method(1, ID.declareExchange, u16(0), short(exchange), short('fanout'), flags, u32(0)));
    for (const queue of queues) {
      await this.#call(method(1, ID.declareQueue, u16(0), short(queue), flags, u32(0)));
      await this.#call(method(1, ID.bindQueue, u16(0), short(queue), short(exchange), short(''), u8(0), u32(0)));
    }
  }

  async remove({ exchange, queues }) {
    for (const queue of queues) await this.#call(method(1, ID.deleteQueue, u16(0), short(queue), u8(0)));
    await this.#call(method(1, ID.deleteExchange, u16(0), short(exchange), u8(0)));
  }

  /**
   * Publishes with up to `inFlight` unconfirmed messages. The returned `stop` and `ended` functions resolve with the
   * number of confirmed messages.
   */
  async publish({ inFlight, count = Number.POSITIVE_INFINITY, ...message }) {
    await this.#call(method(1, ID.selectConfirms, u8(0)));
    const one = publishFrames(message);
    const atOnce = Math.max(1, Math.min(inFlight >> 2, Math.floor(PUBLISH_BYTES / one.length)));
    const many = Buffer.concat(Array.from({ length: atOnce }, () => one));
    const confirms = new Confirms();
    let left = count;
    let sent = 0;
    const { promise: ended, resolve: end } = Promise.withResolvers();
    const fill = () => {
      while (left > 0 && sent - confirms.count + atOnce <= inFlight) {
        const next = Math.min(atOnce, left);
        this.#socket.write(next === atOnce ? many : many.subarray(0, next * one.length));
        sent += next;
        left -= next;
      }
      if (left <= 0 && confirms.count === sent) end(sent);
    };
    this.#read = (bytes, from, to) => {
      confirms.read(bytes, from, to);
      fill();
    };
    fill();
    const stop = () => {
      left = 0;
      fill();
      return ended;
    };
    return { stop, ended: () => ended };
  }

  /**
   * Consumes the queues and calls `onMessages` with the number of new deliveries. Acknowledges in batches, before the
   * prefetch limit is reached.
   */
  async consume({ queues, prefetch }, onMessages) {
    await this.#call(method(1, ID.qos, u32(0), u16(prefetch), u8(0)));
    const every = prefetch >> 3;
    let unacknowledged = 0;
    let last = 0;
    const acknowledge = () => {
      if (unacknowledged > 0) this.#socket.write(method(1, ID.ack, u64(last), u8(1)));
      unacknowledged = 0;
    };
    this.#read = (bytes, from, to) => {
      let count = 0;
      for (let at = from; at < to; at += bytes.readUInt32BE(at + 3) + FRAME_EXTRA) {
        if (bytes[at] !== METHOD) continue;
        if (bytes.readUInt32BE(at + 7) !== ID.deliver) this.#answer();
        else {
          last = readU64(bytes, at + 12 + bytes[at + 11]);
          count++;
        }
      }
      unacknowledged += count;
      if (unacknowledged >= every) acknowledge();
      if (count > 0) onMessages(count);
    };
    for (const queue of queues) {
      await this.#call(method(1, ID.consume, u16(0), short(queue), short(''), u8(0), u32(0)));
    }
    return acknowledge;
  }

  close() {
    this.#socket.end();
  }
}

/** Counts publisher confirms exactly, including out-of-order and cumulative confirms. */
class Confirms {
  #confirmedUpTo = 0;
  #ahead = new Set();

  get count() {
    return this.#confirmedUpTo + this.#ahead.size;
  }

  read(bytes, from, to) {
    for (let at = from; at < to; at += bytes.readUInt32BE(at + 3) + FRAME_EXTRA) {
      const name = bytes.readUInt32BE(at + 7);
      if (name !== ID.ack)
        throw new Error(`expected a publisher confirm, but the broker sent method ${name >>> 16}.${name & 65_535}`);
      const tag = readU64(bytes, at + 11);
      if ((bytes[at + 19] & 1) === 0) this.#ahead.add(tag);
      else if (tag > this.#confirmedUpTo) {
        if (this.#ahead.size > 0)
          for (let each = this.#confirmedUpTo + 1; each <= tag; each++) this.#ahead.delete(each);
        this.#confirmedUpTo = tag;
      }
      while (this.#ahead.delete(this.#confirmedUpTo + 1)) this.#confirmedUpTo++;
    }
  }
}
