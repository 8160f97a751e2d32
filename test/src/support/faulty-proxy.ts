import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** The way between two ends, which can break in every way there is. */
export class FaultyProxy implements AsyncDisposable {
  /** Connections made since it began. */
  connections = 0;
  address = '';
  /** Nobody gets through: what there is ends, and so does everything new. */
  private severed = false;
  private readonly pairs = new Set<readonly [Socket, Socket]>();
  private readonly server = createServer((near) => this.accept(near));
  private readonly target: number;

  private constructor(target: string) {
    this.target = Number(target.slice(target.lastIndexOf(':') + 1));
  }

  static async start(target: string): Promise<FaultyProxy> {
    const cable = new FaultyProxy(target);
    cable.server.listen(0, '127.0.0.1');
    await once(cable.server, 'listening');
    cable.address = `tcp://127.0.0.1:${(cable.server.address() as AddressInfo).port}`;
    return cable;
  }

  private accept(near: Socket): void {
    this.connections++;
    if (this.severed) {
      near.destroy();
      return;
    }
    const far = connect(this.target, '127.0.0.1');
    const pair = [near, far] as const;
    this.pairs.add(pair);
    for (const socket of pair) {
      socket.setNoDelay(true);
      socket.on('error', () => {});
      socket.on('close', () => {
        near.destroy();
        far.destroy();
        this.pairs.delete(pair);
      });
    }
    near.pipe(far);
    far.pipe(near);
  }

  /** Ends all connections in the middle of whatever is under way. */
  cut(): void {
    for (const [near, far] of this.pairs) {
      near.resetAndDestroy();
      far.resetAndDestroy();
    }
  }

  /** Ends all connections and everything that comes, until it is mended. */
  sever(severed: boolean): void {
    this.severed = severed;
    if (severed) this.cut();
  }

  /** Nothing passes any more on the connections there are, and neither end is told. New ones are not touched. */
  freeze(): void {
    for (const [near, far] of this.pairs) {
      near.unpipe(far);
      far.unpipe(near);
      near.pause();
      far.pause();
    }
  }

  thaw(): void {
    for (const [near, far] of this.pairs) {
      near.pipe(far);
      far.pipe(near);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.server.close();
    for (const [near, far] of this.pairs) {
      near.destroy();
      far.destroy();
    }
    await once(this.server, 'close');
  }
}
