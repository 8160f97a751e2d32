import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { freePort, profiling, startServer } from '../lib/processes.mjs';

const program = fileURLToPath(new URL('../lib/relay.mjs', import.meta.url));
const HOST = '127.0.0.1';
/** A message consists of the length of its body as a 32-bit integer, and the body. */
const HEADER_BYTES = 4;
/** Size of a write and of a read. No message may be larger. */
const BATCH_BYTES = 256 * 1024;

/**
 * The upper limit of Node.js sockets: a relay that copies bytes without parsing them. The clients still copy each body
 * into a batch and call a handler for each message, as any client library must.
 */
export default {
  name: 'limit',
  title: 'byte relay',
  client: 'raw socket',

  version: () => process.versions.node,

  async start() {
    const port = await freePort();
    const args = [...profiling('relay'), program, String(port)];
    return { ...(await startServer('limit', process.execPath, args, { port })), url: `tcp://${HOST}:${port}` };
  },

  async connect(url) {
    const port = Number(new URL(url).port);
    return {
      open: (channel) => open(port, channel),
      receive: (channel, onMessage) => receive(port, channel, onMessage),
    };
  },
};

function greeting(channel, port) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt16LE(channel, 0);
  bytes.writeUInt16LE(port, 2);
  return bytes;
}

async function open(port, channel) {
  const listener = createServer({ noDelay: true }).listen(0, HOST);
  await once(listener, 'listening');
  connect(port, HOST).end(greeting(channel, listener.address().port));
  const [socket] = await once(listener, 'connection');
  listener.close();
  return new Sender(socket);
}

/** Resolves when the relay has confirmed the subscription. */
function receive(port, channel, onMessage) {
  const buffer = Buffer.allocUnsafeSlow(2 * BATCH_BYTES);
  const view = new DataView(buffer.buffer);
  /** Length of the incomplete message at the start of the buffer. */
  let kept = 0;
  return new Promise((resolve, reject) => {
    const callback = (length) => {
      const end = kept + length;
      let at = 0;
      while (at + HEADER_BYTES <= end) {
        const size = view.getUint32(at, true);
        if (at + HEADER_BYTES + size > end) break;
        if (size === 0) resolve();
        else onMessage(buffer, at + HEADER_BYTES);
        at += HEADER_BYTES + size;
      }
      buffer.copyWithin(0, at, end);
      kept = end - at;
    };
    const onread = { buffer: () => buffer.subarray(kept, kept + BATCH_BYTES), callback };
    connect({ host: HOST, port, onread }).once('error', reject).write(greeting(channel, 0));
  });
}

class Sender {
  #socket;
  #batch;
  #view;
  #used = 0;

  constructor(socket) {
    this.#socket = socket;
    this.#allocate();
  }

  #allocate() {
    this.#batch = Buffer.allocUnsafeSlow(BATCH_BYTES);
    this.#view = new DataView(this.#batch.buffer);
  }

  async ready() {}

  async flood(body, stopped) {
    const count = Math.floor(BATCH_BYTES / (HEADER_BYTES + body.length));
    while (!stopped()) {
      for (let left = count; left > 0; left--) this.#append(body);
      // The batch is reused once it has been written. `turn` lets the command to stop arrive.
      await new Promise((resolve) => this.#socket.write(this.#take(), resolve));
      await turn();
    }
  }

  #append(body) {
    this.#view.setUint32(this.#used, body.length, true);
    this.#batch.set(body, this.#used + HEADER_BYTES);
    this.#used += HEADER_BYTES + body.length;
  }

  #take() {
    const bytes = this.#batch.subarray(0, this.#used);
    this.#used = 0;
    return bytes;
  }

  /** Always returns true, because the socket buffers writes without a limit. */
  send(body) {
    if (this.#used + HEADER_BYTES + body.length > BATCH_BYTES) this.flush();
    this.#append(body);
    return true;
  }

  flush() {
    if (this.#used === 0) return;
    this.#socket.write(this.#take());
    // An unfinished write still refers to the batch.
    if (this.#socket.writableLength > 0) this.#allocate();
  }

  async drained() {}
}
