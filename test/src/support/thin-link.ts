import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

const TICK_MS = 10;
/** The longest delay of a tick for which the link catches up, in ms. */
const MAX_CATCH_UP_MS = 1000;

interface Flow {
  readonly from: Socket;
  readonly to: Socket;
  readonly chunks: Buffer[];
}

/** One direction of a link, whose connections share its rate equally. */
export class Wire {
  /** Bytes per second. */
  rate = Number.POSITIVE_INFINITY;
  /** Chunks below this size pass at once, unless they follow larger ones. */
  exempt = 0;
  carried = 0;
  private readonly flows = new Set<Flow>();
  private tickedAt = performance.now();
  private readonly timer = setInterval(() => this.tick(), TICK_MS);

  carry(from: Socket, to: Socket): void {
    const flow = { from, to, chunks: [] as Buffer[] };
    from.on('data', (chunk: Buffer) => {
      if (flow.chunks.length === 0 && (chunk.length < this.exempt || this.rate === Number.POSITIVE_INFINITY)) {
        this.carried += chunk.length;
        to.write(chunk);
        return;
      }
      flow.chunks.push(chunk);
      this.flows.add(flow);
    });
    from.on('error', () => {}).on('close', () => flow.chunks.length === 0 && to.end());
  }

  /** Number of connections that have data on the way. */
  get busyFlows(): number {
    return this.flows.size;
  }

  /** The rate holds on a busy machine too, and a connection that needs less than its share leaves the rest to others. */
  private tick(): void {
    const now = performance.now();
    const limit = this.carried + (this.rate * Math.max(1, Math.min(MAX_CATCH_UP_MS, now - this.tickedAt))) / 1000;
    this.tickedAt = now;
    while (this.flows.size > 0 && this.carried < limit) this.serve(Math.ceil((limit - this.carried) / this.flows.size));
  }

  private serve(share: number): void {
    for (const flow of this.flows) {
      const { from, to, chunks } = flow;
      for (let room = share; room > 0 && chunks.length > 0;) {
        const part = chunks[0]!.subarray(0, Math.min(room, chunks[0]!.length));
        if (part.length === chunks[0]!.length) chunks.shift();
        else chunks[0] = chunks[0]!.subarray(part.length);
        to.write(part);
        room -= part.length;
        this.carried += part.length;
      }
      if (chunks.length > 0) continue;
      this.flows.delete(flow);
      if (from.destroyed) to.end();
    }
  }

  stop(): void {
    clearInterval(this.timer);
  }
}

/** A TCP proxy to a local port, with a limited rate in each direction. */
export class ThinLink implements Disposable {
  readonly up = new Wire();
  readonly down = new Wire();
  port = 0;
  private readonly sockets = new Set<Socket>();
  private readonly server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: this.target, host: '127.0.0.1', noDelay: true });
    this.sockets.add(near).add(far);
    this.up.carry(near, far);
    this.down.carry(far, near);
  });

  private constructor(private readonly target: number) {}

  static async start(target: number): Promise<ThinLink> {
    const link = new ThinLink(target);
    await once(link.server.listen(0, '127.0.0.1'), 'listening');
    link.port = (link.server.address() as AddressInfo).port;
    return link;
  }

  [Symbol.dispose](): void {
    this.up.stop();
    this.down.stop();
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
  }
}
