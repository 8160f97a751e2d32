import { readFile } from 'node:fs/promises';

/**
 * Number of file descriptors reserved for files, outgoing sockets, health checks and the runtime.
 * @commonLimit Connections, on Linux | The open file limit minus {count} | New ones are closed, counted and logged.
 */
const RESERVE = 64;

/**
 * Returns the maximum number of accepted connections, or undefined if unknown. The result is below the process's
 * open-file limit, at which Node.js silently closes new connections.
 * @internal
 */
export async function connectionLimit(): Promise<number | undefined> {
  const text = await readFile('/proc/self/limits', 'latin1').catch(() => '');
  const limit = Number(/^Max open files\s+([0-9]+)/m.exec(text)?.[1] ?? Number.NaN);
  return Number.isNaN(limit) ? undefined : Math.max(1, limit - RESERVE);
}

let accepted = 0;

/**
 * The subset of the Node.js socket API that this file needs. Declaring it locally spares users of this package a
 * dependency on `@types/node`.
 */
interface AcceptedSocket {
  destroy(): unknown;
  once(event: 'close', run: () => void): unknown;
}

/**
 * Whether the connection limit allows another connection.
 * @internal
 */
export function hasDescriptor(maxConnections: number | undefined): boolean {
  return maxConnections === undefined || accepted < maxConnections;
}

/**
 * Counts a connection against the connection limit, which all listeners of the process share. Returns false if the
 * limit is reached.
 * @internal
 */
export function takeDescriptor(socket: AcceptedSocket, maxConnections: number | undefined): boolean {
  if (!hasDescriptor(maxConnections)) return false;
  accepted++;
  socket.once('close', () => void accepted--);
  return true;
}

/**
 * Like `takeDescriptor`, but destroys the connection if the limit is reached.
 * @internal
 */
export function admit(socket: AcceptedSocket, maxConnections: number | undefined): boolean {
  if (takeDescriptor(socket, maxConnections)) return true;
  socket.destroy();
  return false;
}
