// Answers every call with its params, for Trunkline or for the plain HTTP server.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { connect } from '@trunkline/publisher';

export async function provide({ url, code }) {
  (await connect(url)).provide(code, ({ params }) => params);
}

/** Returns the port. */
export async function listen() {
  const server = createServer({ noDelay: true }, (socket) => socket.on('error', () => {}).pipe(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server.address().port;
}
