import { fileURLToPath } from 'node:url';
import { packageVersion } from '../lib/machine.mjs';
import { freePort, profiling, startServer } from '../lib/processes.mjs';

const program = fileURLToPath(new URL('../lib/forwarder.mjs', import.meta.url));

export const HEADER_BYTES = 32;
export const BATCH_BYTES = 32 * 1024;
/** Maximum number of queued batches per socket. The total is close to the credit of a Trunkline session. */
export const HIGH_WATER = 100;
/** Message type with which a receiver subscribes to a channel. */
export const JOIN = 1;

/** The upper limit of ZeroMQ from Node.js: a forwarder that only scans the message headers of each batch. */
export default {
  name: 'limit',
  title: 'bare forwarder',
  client: 'zeromq',

  version: () => packageVersion('zeromq'),

  async start() {
    const port = await freePort();
    const url = `tcp://127.0.0.1:${port}`;
    const args = [...profiling('forwarder'), program, url];
    return { ...(await startServer('limit', process.execPath, args, { port })), url };
  },

  async connect(url) {
    const { Dealer } = await import('zeromq');
    const dealer = () => {
      const options = { linger: 0, sendHighWaterMark: HIGH_WATER, receiveHighWaterMark: HIGH_WATER };
      const socket = new Dealer(options);
      socket.connect(url);
      return socket;
    };
    return {
      open: async (channel) => new Sender(dealer(), channel),
      receive: (channel, onMessage) => receive(dealer(), channel, onMessage),
    };
  },
};

async function receive(socket, channel, onMessage) {
  await socket.send(joinMessage(channel));
  // The forwarder's reply confirms the subscription.
  await socket.receive();
  void receiveAll(socket, onMessage);
}

async function receiveAll(socket, onMessage) {
  for await (const [batch] of socket) {
    for (let at = 0; at < batch.length; at += batch.readUInt32LE(at)) onMessage(batch, at + HEADER_BYTES);
  }
}

function joinMessage(channel) {
  const message = Buffer.alloc(HEADER_BYTES);
  message.writeUInt32LE(HEADER_BYTES, 0);
  message[5] = JOIN;
  message.writeUInt32LE(channel, 8);
  return message;
}

class Sender {
  #socket;
  #channel;
  #batch = Buffer.alloc(0);
  #used = 0;
  #sent = Promise.resolve();

  constructor(socket, channel) {
    this.#socket = socket;
    this.#channel = channel;
  }

  async ready() {}

  async flood(body, stopped) {
    while (!stopped()) {
      while (this.#fits(body)) this.send(body);
      this.flush();
      await this.#sent;
    }
    await this.#sent;
  }

  #fits(body) {
    const length = HEADER_BYTES + body.length;
    return this.#used === 0 || this.#used + length <= BATCH_BYTES;
  }

  send(body) {
    if (!this.#fits(body)) this.flush();
    const length = HEADER_BYTES + body.length;
    // Allocate a new buffer, because ZeroMQ may still be reading the previous batch.
    if (this.#used === 0) this.#batch = Buffer.allocUnsafeSlow(Math.max(BATCH_BYTES, length));
    const at = this.#used;
    this.#batch.fill(0, at, at + HEADER_BYTES);
    this.#batch.writeUInt32LE(length, at);
    this.#batch.writeUInt32LE(this.#channel, at + 8);
    this.#batch.set(body, at + HEADER_BYTES);
    this.#used += length;
    return true;
  }

  flush() {
    if (this.#used === 0) return;
    const batch = this.#batch.subarray(0, this.#used);
    this.#used = 0;
    // Chain the sends, because a zeromq socket throws on a concurrent send.
    this.#sent = this.#sent.then(() => this.#socket.send(batch));
  }

  async drained() {}
}
