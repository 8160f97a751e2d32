import { Buffer } from 'node:buffer';
import type { Server, Socket } from 'node:net';
import { acceptSlices } from './accept-slices.js';
import type { RateLimitedWarnings } from './rate-limited-warnings.js';

/** Time for handshakes in one event-loop iteration, in milliseconds. */
const SLICE_MS = 20;
/** Longest time between two slices while the kernel's backlog is emptied, which holds the newest connections. */
const GATHER_MS = 100;
/** One in this many handshakes is that of the oldest connection, so that no patient client starves. */
const OLDEST_EVERY = 16;
/** Maximum length of the queue. Further connections wait in the kernel's backlog. */
const MAX_WAITING = 1024;
/** Maximum fraction of the process's connection limit that the queue uses. */
const CONNECTION_SHARE = 1 / 8;
/** A connection that has sent more than this many bytes is not read further while it waits. */
const MAX_HELLO_BYTES = 16 * 1024;

/**
 * Makes a new TLS server queue the handshakes of a burst. Node.js would take them from the kernel's backlog oldest
 * first, and sign each before it sees that the client has left, so an overloaded server would complete none.
 * @param server A `tls.Server` whose only `connection` listener is still its own, which starts the handshake.
 */
export function queueHandshakes(
  server: object,
  maxConnections: number | undefined,
  warnings: Pick<RateLimitedWarnings, 'warn'>,
): void {
  const secure = server as Server;
  const [start] = secure.listeners('connection');
  // Other runtimes perform the handshake natively.
  if (start === undefined || 'bun' in process.versions || 'deno' in process.versions) return;
  const queue = new TlsQueue(
    Math.min(MAX_WAITING, (maxConnections ?? Number.POSITIVE_INFINITY) * CONNECTION_SHARE),
    (socket) => start.call(secure, socket),
    (waiting) =>
      warnings.warn(
        'TLS handshakes are overloaded, and a client left the queue; use an ECDSA key, add nodes, or end TLS at a proxy',
        { failure: 'connection', listener: secure.address(), waiting },
      ),
  );
  secure.removeAllListeners('connection').on('connection', (socket) => queue.add(socket));
}

interface WaitingHandshake {
  /** The bytes that the client has sent. */
  hello: Buffer;
  start(): void;
}

/** Starts mostly the newest handshakes, whose clients have the most time left, and drops those of departed clients. */
class TlsQueue {
  /** Oldest first. */
  private readonly waiting: WaitingHandshake[] = [];
  private started = 0;
  private hasAccepted = false;
  /** Time at which the next slice begins even if connections keep arriving, or undefined between bursts. */
  private dueAt: number | undefined = undefined;

  constructor(
    private readonly maxWaiting: number,
    private readonly start: (socket: Socket) => void,
    private readonly onLeft: (waiting: number) => void,
  ) {}

  add(socket: Socket): void {
    this.hasAccepted = true;
    if (this.dueAt === undefined) {
      this.endSlice();
      this.start(socket);
      return;
    }
    if (this.waiting.length >= this.maxWaiting) this.startNext();
    this.hold(socket);
  }

  /** Reads a waiting connection, because its end shows only after its data. */
  private hold(socket: Socket): void {
    const read = (chunk: Buffer) => {
      entry.hello = Buffer.concat([entry.hello, chunk]);
      if (entry.hello.length > MAX_HELLO_BYTES) socket.pause();
    };
    const leave = () => {
      socket.destroy();
      const index = this.waiting.indexOf(entry);
      if (index < 0) return;
      this.waiting.splice(index, 1);
      // A load balancer's TCP check sends nothing.
      if (entry.hello.length > 0) this.onLeft(this.waiting.length);
    };
    const start = () => {
      if (socket.destroyed) return;
      socket.pause().off('data', read).off('end', leave).off('error', leave);
      if (entry.hello.length > 0) socket.unshift(entry.hello);
      this.start(socket);
    };
    const entry: WaitingHandshake = { hello: Buffer.alloc(0), start };
    socket.on('data', read).on('end', leave).on('error', leave);
    this.waiting.push(entry);
  }

  private readonly endIteration = (): void => {
    const { hasAccepted } = this;
    const now = performance.now();
    this.hasAccepted = false;
    if (hasAccepted && now < this.dueAt!) acceptSlices.defer(this.endIteration);
    else if (hasAccepted || this.waiting.length > 0) this.work(now + SLICE_MS);
    else this.dueAt = undefined;
  };

  private work(until: number): void {
    this.startNext();
    // Node.js processes the buffered hello, and signs its answer, in the next tick.
    process.nextTick(() => {
      if (this.waiting.length > 0 && performance.now() < until) this.work(until);
      else this.endSlice();
    });
  }

  private endSlice(): void {
    this.dueAt = performance.now() + GATHER_MS;
    acceptSlices.defer(this.endIteration);
  }

  private startNext(): void {
    const newest = this.waiting.findLastIndex(({ hello }) => hello.length > 0);
    const index = ++this.started % OLDEST_EVERY === 0 ? 0 : Math.max(0, newest);
    this.waiting.splice(index, 1)[0]?.start();
  }
}
