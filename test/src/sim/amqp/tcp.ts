import type { SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';

/** Observes the bytes of a connection as the broker reads and writes them. */
export interface TcpTap {
  written(bytes: Uint8Array): void;
  read(bytes: Uint8Array): void;
  /** Called when the broker sees the connection close. */
  over(): void;
}

const NOTHING = new Uint8Array(0);

type Listener = (data: Uint8Array) => void;

/**
 * A simulated TCP connection between a client and the broker. Bytes arrive in order, with latency, in pieces of any
 * size.
 */
export class SimTcp {
  readonly socket: SimSocket;
  onData: Listener = () => {};
  onClose: () => void = () => {};
  /** Arrival time of the most recently sent data at each side. */
  private readonly arrival = { client: 0, broker: 0 };
  private ended = false;

  constructor(
    private readonly world: SimulatedRuntime,
    readonly client: SimProcess,
    readonly broker: SimProcess,
    readonly tap: TcpTap,
    private readonly delay: readonly [number, number],
  ) {
    this.socket = new SimSocket(this);
  }

  private deliver(to: 'client' | 'broker', run: () => void): void {
    const { world, arrival } = this;
    arrival[to] = Math.max(arrival[to], world.now + world.dice.between(...this.delay));
    world.later(arrival[to] - world.now, run, this[to]);
  }

  /** Sends bytes from the client to the broker. */
  send(bytes: Uint8Array): void {
    const { dice } = this.world;
    for (let at = 0; at < bytes.length;) {
      const end = dice.chance(0.7) ? bytes.length : Math.min(bytes.length, at + dice.between(1, 60));
      const piece = bytes.slice(at, end);
      this.deliver('broker', () => this.socket.receive(piece));
      at = end;
    }
  }

  write(bytes: Uint8Array): void {
    const copy = bytes.slice();
    // The tap sees every write, because the broker cannot know whether the client is still there.
    this.tap.written(copy);
    if (this.ended) return;
    this.deliver('client', () => {
      this.socket.taken(copy.length);
      this.onData(copy);
    });
  }

  /** Closes the connection. Both sides see the close after the data in flight has arrived. */
  end(): void {
    if (this.ended) return;
    this.ended = true;
    this.deliver('client', () => this.onClose());
    this.deliver('broker', () => this.socket.close());
  }
}

/** The broker's side of a connection, with the interface of a Node.js socket. */
export class SimSocket {
  writableLength = 0;
  private readonly listeners = new Map<string, (data: Uint8Array) => void>();
  private paused = false;
  private closed = false;
  private backlog: Uint8Array[] = [];

  constructor(private readonly tcp: SimTcp) {}

  get readableLength(): number {
    return this.backlog.reduce((sum, { length }) => sum + length, 0);
  }

  on(event: string, listener: (data: Uint8Array) => void): this {
    this.listeners.set(event, listener);
    return this;
  }

  private emit(event: string, data: Uint8Array = NOTHING): void {
    this.listeners.get(event)?.(data);
  }

  receive(bytes: Uint8Array): void {
    if (this.closed) return;
    if (this.paused) {
      this.backlog.push(bytes);
      return;
    }
    this.tcp.tap.read(bytes);
    this.emit('data', bytes);
  }

  write(bytes: Uint8Array): boolean {
    this.writableLength += bytes.length;
    this.tcp.write(bytes);
    return true;
  }

  /** Records that the client has received `length` more bytes. */
  taken(length: number): void {
    this.writableLength -= length;
    if (this.writableLength === 0 && !this.closed) this.emit('drain');
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
    for (const bytes of this.backlog.splice(0)) this.receive(bytes);
  }

  end(bytes?: Uint8Array): void {
    if (bytes !== undefined) this.write(bytes);
    this.tcp.end();
  }

  destroy(): void {
    this.tcp.end();
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.tcp.tap.over();
    this.emit('close');
  }
}
