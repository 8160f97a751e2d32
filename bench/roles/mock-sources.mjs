// An HTTP API and a WebSocket feed on one loopback port, whose values change all the time.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { WebSocketServer } from 'ws';

const FEED_MS = 50;

let version = 0;

/** Starts both, and returns HOST:PORT. */
export async function listen() {
  const server = createServer((request, response) =>
    response.end(JSON.stringify({ url: request.url, version: ++version })),
  );
  new WebSocketServer({ server }).on('connection', feed);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `127.0.0.1:${server.address().port}`;
}

function feed(socket) {
  const topics = new Set();
  const timer = setInterval(() => {
    for (const topic of topics) socket.send(JSON.stringify({ topic, version: ++version }));
  }, FEED_MS);
  socket.on('close', () => clearInterval(timer));
  socket.on('message', (text) => {
    const { add = [], remove = [] } = JSON.parse(text);
    for (const topic of add) topics.add(topic);
    for (const topic of remove) topics.delete(topic);
  });
}
