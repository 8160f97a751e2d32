// The baseline for startup time and idle memory: `node empty-server.mjs PORT` listens and does nothing else.
import { createServer } from 'node:net';

createServer((socket) => socket.destroy()).listen(Number(process.argv[2]), '127.0.0.1');
