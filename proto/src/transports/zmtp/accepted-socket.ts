import { type OnReadOpts, Socket, type SocketConstructorOpts } from 'node:net';

/**
 * Returns a socket for an accepted connection that reads into the buffers of `onread`. The server must accept with
 * `pauseOnConnect`.
 *
 * Node.js offers `onread` only in the constructor of a socket, and a server constructs its sockets without it. The
 * connection's handle is therefore moved to a new socket, in the way that the server itself creates one. On a runtime
 * without such handles, the accepted socket is returned and emits `data` events instead.
 */
export function withReadBuffers(accepted: Socket, onread: OnReadOpts): Socket {
  const internal = accepted as { _handle?: { useUserBuffer?: unknown } | null };
  const handle = internal._handle;
  if (typeof handle?.useUserBuffer !== 'function') return accepted.resume();
  internal._handle = null;
  accepted.destroy();
  return new Socket({ handle, onread, readable: true, writable: true } as SocketConstructorOpts);
}
