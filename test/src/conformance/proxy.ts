import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { OFFSET, payload, singleMessage, Type, typeName } from 'trunkline/proto/internal';
import { Monitor } from './monitor.js';
import { takeFirst, type Waits } from './waiting.js';
import { bytesOf, FrameDecoder, frameOf, messagesOf, nonceOf, type WireMessage } from './wire.js';

/** Decides what happens to a message: true forwards it, false removes it, and bytes replace it. */
export type Rewrite = (message: WireMessage) => boolean | Uint8Array;
type Match = (message: WireMessage) => boolean;

export const forwardAll: Rewrite = () => true;

/** One direction of a connection. It corrects the count in heartbeats for the batches that a case adds or removes. */
class Direction {
  /** Number of batches that the receiver should have counted in this session. */
  counted = 0;
  private writing: Promise<void> = Promise.resolve();

  constructor(
    private readonly socket: Socket,
    private readonly splits: () => boolean,
  ) {}

  /** Sends a batch, which counts as lost if `lose` is set. */
  send(batch: Uint8Array, lose = false): void {
    const type = batch[OFFSET.type];
    const heartbeat = type === Type.HEARTBEAT && payload.heartbeat.encode({ batches: this.counted });
    if (type !== Type.HELLO && type !== Type.WELCOME) this.counted++;
    if (!lose) this.write(frameOf(heartbeat ? singleMessage({ type }, heartbeat) : batch));
  }

  write(bytes: Buffer): void {
    const size = this.splits() ? 1 : bytes.length;
    this.writing = this.writing.then(async () => {
      for (let at = 0; at < bytes.length && this.socket.writable; at += size) {
        this.socket.write(bytes.subarray(at, at + size));
        if (size === 1) await nextTurn();
      }
    });
  }

  /** Closes the connection after the pending writes. */
  end(): void {
    void this.writing.then(() => this.socket.end());
  }
}

interface Link {
  readonly sockets: readonly Socket[];
  readonly toSdk: Direction;
  readonly toDispatcher: Direction;
  readonly monitor: Monitor;
  /** Nonce of the last WELCOME, which tells a new session from a repeated WELCOME. */
  welcomed: string;
}

/** A TCP proxy between the SDK and the dispatcher, which records, checks, changes and interrupts their traffic. */
export class WireProxy {
  address = '';
  /** The dispatcher's port. */
  port = 0;
  /** Every message that the SDK has sent. */
  readonly history: WireMessage[] = [];
  toSdk = forwardAll;
  toDispatcher = forwardAll;
  /** Whether the proxy forwards one byte at a time. */
  splitting = false;
  /** Whether the proxy closes new connections. */
  refusing = false;
  private readonly unclaimed = { sent: [] as WireMessage[], received: [] as WireMessage[] };
  private readonly links = new Set<Link>();
  /** The connection on which the SDK last sent HELLO. */
  private current: Link | undefined;
  private losing: Match | undefined;
  private readonly server = createServer({ noDelay: true }, (socket) => this.accept(socket));

  private constructor(
    private readonly waits: Waits,
    private readonly trace: (line: string) => void,
  ) {}

  static async start(waits: Waits, trace: (line: string) => void): Promise<WireProxy> {
    const proxy = new WireProxy(waits, trace);
    await once(proxy.server.listen(0, '127.0.0.1'), 'listening');
    proxy.address = `tcp://127.0.0.1:${(proxy.server.address() as AddressInfo).port}`;
    return proxy;
  }

  /** Waits for a message from the SDK. Each message satisfies only one call. */
  sent(type: number, matches: Match = () => true): Promise<WireMessage> {
    const find = () => takeFirst(this.unclaimed.sent, (message) => message.type === type && matches(message));
    return this.waits.until(`${typeName(type)} from the SDK`, find);
  }

  /** Waits for a message from the dispatcher, even one that `toSdk` removes. Each message satisfies only one call. */
  received(type: number, matches: Match = () => true): Promise<WireMessage> {
    const find = () => takeFirst(this.unclaimed.received, (message) => message.type === type && matches(message));
    return this.waits.until(`${typeName(type)} from the dispatcher`, find);
  }

  /** Returns the messages of one type that the SDK has sent so far. */
  allSent(type: number): WireMessage[] {
    return this.history.filter((message) => message.type === type);
  }

  /** Number of sessions that the SDK has begun. */
  get sessions(): number {
    return new Set(this.allSent(Type.HELLO).map(nonceOf)).size;
  }

  get outOfCredit(): boolean {
    return this.current?.monitor.outOfCredit ?? false;
  }

  /** Sends the SDK one batch in the dispatcher's name. */
  inject(...messages: Uint8Array[]): void {
    this.trace(`proxy -> SDK  ${messages.map((bytes) => typeName(bytes[OFFSET.type]!)).join(', ')}`);
    const batch = Buffer.concat(messages);
    this.current!.toSdk.send(batch, this.loses(batch));
  }

  /** Sends the SDK a CREDIT in the dispatcher's name. */
  grantCredit(limit: number): void {
    const credit = singleMessage({ type: Type.CREDIT }, payload.credit.encode({ limit }));
    this.current!.monitor.toSdk(messagesOf(credit)[0]!);
    this.inject(credit);
  }

  /** Loses the next batch for the SDK that has a matching message, and lets the next heartbeat reveal the loss. */
  loseBatch(matches: Match): void {
    this.losing = matches;
  }

  /** Resets all connections, and forwards every message on later connections. */
  cut(): void {
    this.trace('proxy cuts the connection');
    for (const { sockets } of this.links) for (const socket of sockets) socket.resetAndDestroy();
    this.links.clear();
    this.toSdk = forwardAll;
    this.toDispatcher = forwardAll;
  }

  /** Stops forwarding batches while the connections stay open. */
  stall(): void {
    this.toSdk = () => false;
    this.toDispatcher = () => false;
  }

  async close(): Promise<void> {
    for (const { sockets } of this.links) for (const socket of sockets) socket.destroy();
    await once(this.server.close(), 'close');
  }

  private accept(near: Socket): void {
    near.on('error', () => {});
    if (this.refusing) {
      near.destroy();
      return;
    }
    const far = connect({ port: this.port, host: '127.0.0.1', noDelay: true }).on('error', () => {});
    const link: Link = {
      sockets: [near, far],
      toSdk: new Direction(near, () => this.splitting),
      toDispatcher: new Direction(far, () => this.splitting),
      monitor: new Monitor(),
      welcomed: '',
    };
    this.links.add(link);
    this.pipe(near, link.toDispatcher, (batch, more) => this.fromSdk(link, batch, more));
    this.pipe(far, link.toSdk, (batch) => this.fromDispatcher(link, batch));
  }

  private pipe(source: Socket, target: Direction, batch: (batch: Buffer, more: boolean) => void): void {
    const decoder = new FrameDecoder({ handshake: (bytes) => target.write(bytes), batch });
    source.on('close', () => target.end());
    source.on('data', (chunk: Buffer) => {
      try {
        decoder.push(chunk);
      } catch (error) {
        this.waits.fail((error as Error).message);
      }
    });
  }

  private fromSdk(link: Link, batch: Buffer, more: boolean): void {
    if (more) throw new Error('M-83: a ZeroMQ message has several frames');
    const messages = link.monitor.fromSdk(batch);
    if (messages[0]!.type === Type.HELLO) this.current = link;
    this.record('SDK -> dispatcher', messages, this.history, this.unclaimed.sent);
    const forwarded = rewritten(messages, (message) => this.toDispatcher(message));
    if (forwarded.length > 0) link.toDispatcher.send(forwarded);
  }

  private fromDispatcher(link: Link, batch: Buffer): void {
    const messages = messagesOf(batch);
    const first = messages[0]!;
    if (first.type === Type.WELCOME && nonceOf(first) !== link.welcomed) {
      link.welcomed = nonceOf(first);
      link.toSdk.counted = 0;
      link.toDispatcher.counted = 0;
    }
    this.record('dispatcher -> SDK', messages, this.unclaimed.received);
    const forwarded = rewritten(messages, (message) => this.toSdk(message));
    if (forwarded.length === 0) return;
    const lose = this.loses(forwarded);
    if (!lose) for (const message of messagesOf(forwarded)) link.monitor.toSdk(message);
    link.toSdk.send(forwarded, lose);
  }

  private loses(batch: Uint8Array): boolean {
    if (this.losing === undefined || !messagesOf(batch).some(this.losing)) return false;
    this.losing = undefined;
    this.trace('proxy loses the batch');
    return true;
  }

  private record(direction: string, messages: readonly WireMessage[], ...lists: WireMessage[][]): void {
    for (const message of messages) {
      for (const list of lists) list.push(message);
      if (message.type === Type.HEARTBEAT) continue;
      const fields = (['code', 'line', 'generation', 'sequence', 'flags'] as const).filter((name) => message[name]);
      const header = fields.map((name) => ` ${name}=${message[name]}`).join('');
      this.trace(`${direction}  ${typeName(message.type)}${header}`);
    }
  }
}

function rewritten(messages: readonly WireMessage[], rewrite: Rewrite): Buffer {
  return Buffer.concat(
    messages.flatMap((message) => {
      const result = rewrite(message);
      if (typeof result !== 'boolean') return [result];
      return result ? [bytesOf(message)] : [];
    }),
  );
}
