// The floor for HTTP requests that do work: `node plain-http-server.mjs PORT BACKEND_PORT FILE`. It forwards calls to a
// backend, flushes posts to a file and passes events to pages, without access checks, limits or recovery.
import { openSync, write } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';

const [port, backendPort, file] = process.argv.slice(2);

function answer(response, text) {
  response.writeHead(200, { 'content-type': 'application/json', 'content-length': text.length }).end(text);
}

/** Sends the calls of one event-loop iteration in one write. The backend answers each line in order. */
class Backend {
  #socket = connect({ host: '127.0.0.1', port: Number(backendPort), noDelay: true }).setEncoding('latin1');
  #callers = [];
  #unsent = '';

  constructor() {
    let rest = '';
    this.#socket.on('data', (part) => {
      const lines = (rest + part).split('\n');
      rest = lines.pop();
      for (const line of lines) answer(this.#callers.shift(), line);
    });
  }

  call(body, response) {
    if (this.#unsent === '') setImmediate(() => this.#flush());
    this.#unsent += `${body}\n`;
    this.#callers.push(response);
  }

  #flush() {
    this.#socket.write(this.#unsent);
    this.#unsent = '';
  }
}

/** A file with synchronous writes. The posts that arrive during one write share the next. */
class Journal {
  #descriptor = openSync(file, 'as');
  #posts = [];
  #stored = 0;

  append(body, response) {
    if (this.#posts.push({ body, response }) === 1) this.#commit();
  }

  #commit() {
    const { length } = this.#posts;
    write(this.#descriptor, this.#posts.map(({ body }) => `${body}\n`).join(''), (error) => {
      if (error) throw error;
      const stored = this.#posts.splice(0, length);
      if (this.#posts.length > 0) this.#commit();
      for (const { response } of stored) answer(response, `{"sequence":${++this.#stored}}`);
    });
  }
}

const backend = new Backend();
const journal = new Journal();
const inboxes = new Map();

function subscribe(user, response) {
  inboxes.set(user, { page: response, events: [] });
  response.on('close', () => inboxes.delete(user));
  response.writeHead(200, { 'content-type': 'text/event-stream' }).write('event: snapshot\ndata: {}\n\n');
}

function push(user, body, response) {
  const { page, events } = inboxes.get(user);
  const event = `id: ${events.push(body)}\ndata: ${body}\n\n`;
  page.socket.write(`${event.length.toString(16)}\r\n${event}\r\n`);
  answer(response, `{"sequence":${events.length}}`);
}

createServer({ keepAliveTimeout: 0 }, (request, response) => {
  const [path, query] = request.url.split('?');
  const user = query && new URLSearchParams(query).get('params.user');
  if (request.method === 'GET') return subscribe(user, response);
  const parts = [];
  request.on('data', (part) => parts.push(part));
  request.on('end', () => {
    const body = parts.join('');
    JSON.parse(body);
    if (user) push(user, body, response);
    else if (path.startsWith('/queues/')) journal.append(body, response);
    else backend.call(body, response);
  });
}).listen(Number(port), '127.0.0.1');
