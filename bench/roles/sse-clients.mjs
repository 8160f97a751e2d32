// Reads Server-Sent Events over raw sockets, and counts the events whose body ends with "!".
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';

const MARK = '!'.charCodeAt(0);
/** Number of clients that connect at the same time. */
const BATCH_SIZE = 250;
const VISITORS = 16;
const TIMEOUT_MS = 120_000;

let events = 0;
let closed = 0;

async function subscribe({ port, path, greeting }, user) {
  const socket = connect(port, '127.0.0.1');
  socket.write(`GET ${path.replace('USER', user)} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n`);
  for (let text = ''; !text.includes(greeting);) {
    text += (await once(socket, 'data', { signal: AbortSignal.timeout(TIMEOUT_MS) }))[0];
    if (/^HTTP\/1\.1 [^2]|disconnected/.test(text)) throw new Error(`the stream was refused: ${text}`);
  }
  return socket;
}

async function openOne(stream, user) {
  const socket = await subscribe(stream, user);
  socket.on('error', () => {}).on('close', () => closed++);
  socket.on('data', (part) => {
    for (let at = part.indexOf(MARK); at >= 0; at = part.indexOf(MARK, at + 1)) events++;
  });
}

export async function open({ count, ...stream }) {
  for (let first = 0; first < count; first += BATCH_SIZE) {
    await Promise.all(
      Array.from({ length: Math.min(BATCH_SIZE, count - first) }, (_, index) => openOne(stream, first + index)),
    );
  }
}

/** Opens the streams of `count` users, and closes each as soon as it has begun. */
export async function visit({ first, count, ...stream }) {
  let next = first;
  const work = async () => {
    while (next < first + count) (await subscribe(stream, next++)).destroy();
  };
  await Promise.all(Array.from({ length: VISITORS }, work));
}

/** Resolves once the clients have received `total` events together. */
export async function received({ total }) {
  for (let before = -1, limit; events < total; await pause(10)) {
    // The timeout restarts with every event, because a server that writes each event separately can take minutes.
    if (events > before) limit = Date.now() + TIMEOUT_MS;
    before = events;
    if (closed > 0 || Date.now() > limit) throw new Error(`${events} of ${total} events, ${closed} clients closed`);
  }
}
