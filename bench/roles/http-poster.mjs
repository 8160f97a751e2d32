// Posts one event to each user over raw keep-alive connections. Each waits for its response, as a backend's workers do.
import { once } from 'node:events';
import { connect } from 'node:net';
import { nextBody } from '../lib/bodies.mjs';

const CONNECTIONS = 16;
const BODY = JSON.stringify({ text: nextBody({ size: 89 }) });
let sockets;

export async function open({ port }) {
  sockets = Array.from({ length: CONNECTIONS }, () => connect({ host: '127.0.0.1', port, noDelay: true }));
  await Promise.all(sockets.map((socket) => once(socket.setEncoding('latin1'), 'connect')));
}

function isComplete(response) {
  const head = response.indexOf('\r\n\r\n');
  return head >= 0 && response.length >= head + 4 + Number(/content-length: (\d+)/i.exec(response)[1]);
}

async function post(socket, path, type, body) {
  socket.write(
    `POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: ${type}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
  let response = '';
  while (!isComplete(response)) response += (await once(socket, 'data'))[0];
  if (!response.startsWith('HTTP/1.1 2')) throw new Error(`a post was refused: ${response}`);
}

export async function single({ path, users, body = BODY }) {
  let next = 0;
  const work = async (socket) => {
    for (let user = next++; user < users; user = next++)
      await post(socket, path.replace('USER', user), 'application/json', body.replace('USER', user));
  };
  await Promise.all(sockets.map(work));
}

export async function batch({ path, users }) {
  const lines = Array.from({ length: users }, (_, user) => `{"params":{"user":"${user}"},"body":${BODY}}\n`);
  await post(sockets[0], path, 'application/x-ndjson', lines.join(''));
}
