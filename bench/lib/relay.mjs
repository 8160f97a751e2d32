// The byte relay: `node relay.mjs PORT`. It copies the bytes of each channel's sender to the channel's receivers without
// parsing them, and so shows the upper limit of a broker that is built on the sockets of Node.js.
//
// A client starts with two 16-bit integers: its channel, and a port. The port is 0 for a receiver. A sender names a
// port on which it listens, and the relay connects to that port, because only an outgoing socket can read into a
// reused buffer (`onread`).
import { connect, createServer } from 'node:net';

const READ_BYTES = 256 * 1024;
const HOST = '127.0.0.1';

/** Sockets of the receivers, by channel. */
const channels = new Map();

function receiversOf(channel) {
  if (!channels.has(channel)) channels.set(channel, new Set());
  return channels.get(channel);
}

/** Reads from a sender, and pauses while a receiver's unfinished write still refers to the read buffer. */
function relay(port, receivers) {
  const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
  let unfinished = 0;
  let paused = false;
  const onWritten = () => {
    if (--unfinished > 0 || !paused) return;
    paused = false;
    sender.resume();
  };
  const callback = (length) => {
    const bytes = buffer.subarray(0, length);
    for (const receiver of receivers) {
      unfinished++;
      receiver.write(bytes, onWritten);
      if (receiver.writableLength > 0) paused = true;
    }
    return !paused;
  };
  const sender = connect({ host: HOST, port, onread: { buffer, callback } }).on('error', () => {});
}

createServer({ noDelay: true }, (socket) => {
  // Clients exit without closing their connections when a measurement is over.
  socket.on('error', () => {});
  socket.once('data', (greeting) => {
    const receivers = receiversOf(greeting.readUInt16LE(0));
    const port = greeting.readUInt16LE(2);
    if (port !== 0) return relay(port, receivers);
    receivers.add(socket);
    socket.once('close', () => receivers.delete(socket));
    // An empty message confirms the subscription.
    socket.write(Buffer.alloc(4));
  });
}).listen(Number(process.argv[2]), HOST);
process.on('SIGTERM', () => process.exit());
