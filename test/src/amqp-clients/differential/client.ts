import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { readU64BE } from '../../../../dispatcher/dist/amqp/codec/big-endian.js';
import { CONTENT, type ContentProperties, decodeProperties } from '../../../../dispatcher/dist/amqp/codec/content.js';
import { decodeMethod, type Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import type { FieldTable } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { FrameReader, HEADER, method, type RawFrame } from '../../support/amqp-frames.js';

export interface Content {
  readonly properties: ContentProperties;
  readonly body: string;
}

/** Receives the methods of one channel, each with its message if it has one. */
export type ChannelListener = (method: Method, content?: Content) => void;

const WITH_CONTENT: readonly string[] = ['basic.deliver', 'basic.get-ok', 'basic.return'];

/** An AMQP connection that only assembles frames, so that a test controls exactly what is sent and when. */
export class FrameConnection {
  readonly listeners = new Map<number, ChannelListener>();
  /** Why the connection ended, once it has. */
  failure: string | undefined = undefined;
  serverProperties: FieldTable = new Map();
  private readonly incomplete = new Map<number, { method: Method; properties?: ContentProperties }>();
  private readonly waiting = new Set<() => void>();
  private isOpen = false;

  private constructor(private readonly socket: Socket) {
    const reader = new FrameReader();
    socket.on('error', () => {});
    socket.on('data', (data: Buffer) => {
      for (const frame of reader.read(data)) this.receive(frame);
      for (const check of this.waiting) check();
    });
    socket.on('close', () => {
      this.failure ??= 'the socket was closed';
      for (const check of this.waiting) check();
    });
    this.listeners.set(0, (received) => this.control(received));
  }

  static async open(port: number): Promise<FrameConnection> {
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    await once(socket, 'connect');
    const connection = new FrameConnection(socket);
    connection.send(HEADER);
    await connection.until(() => connection.isOpen);
    return connection;
  }

  send(...frames: Uint8Array[]): void {
    this.socket.write(Buffer.concat(frames));
  }

  /** Waits until received frames make a condition true. Rejects if the connection ends first or the broker is silent. */
  until(condition: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const timeout = setTimeout(() => this.destroy('the broker did not reply'), 20_000);
      const check = () => {
        if (this.failure === undefined && !condition()) return;
        this.waiting.delete(check);
        clearTimeout(timeout);
        if (this.failure === undefined) resolve();
        else reject(new Error(this.failure));
      };
      this.waiting.add(check);
      check();
    });
  }

  /** Closes the connection, and waits until the broker has deleted its exclusive queues. */
  async close(): Promise<void> {
    if (this.failure !== undefined) return;
    this.send(method(0, 'connection.close', { replyCode: 200, replyText: '', classId: 0, methodId: 0 }));
    await this.until(() => false).catch(() => undefined);
  }

  private destroy(reason: string): void {
    this.failure ??= reason;
    this.socket.destroy();
  }

  private control({ name, args }: Method): void {
    if (name === 'connection.start') {
      this.serverProperties = args.serverProperties;
      const capabilities: FieldTable = new Map([['consumer_cancel_notify', { type: 't', value: true }]]);
      const clientProperties: FieldTable = new Map([['capabilities', { type: 'F', value: capabilities }]]);
      const login = { mechanism: 'PLAIN', response: '\0guest\0guest', locale: 'en_US' };
      this.send(method(0, 'connection.start-ok', { clientProperties, ...login }));
    } else if (name === 'connection.tune') {
      this.send(
        method(0, 'connection.tune-ok', { ...args, heartbeat: 0 }),
        method(0, 'connection.open', { virtualHost: '/' }),
      );
    } else if (name === 'connection.open-ok') this.isOpen = true;
    else if (name === 'connection.close') this.destroy(`connection.close ${args.replyCode}`);
    else if (name === 'connection.close-ok') this.destroy('the connection is closed');
  }

  private receive({ type, channel, payload }: RawFrame): void {
    const listener = this.listeners.get(channel);
    if (type === 1) {
      const received = decodeMethod(payload);
      if (WITH_CONTENT.includes(received.name)) this.incomplete.set(channel, { method: received });
      else listener?.(received);
      return;
    }
    const message = this.incomplete.get(channel);
    if (message === undefined) return;
    if (type === 2) message.properties = decodeProperties(payload);
    // The bodies in this test fit in one frame.
    if (type === 2 && readU64BE(payload, CONTENT.bodySize) > 0) return;
    this.incomplete.delete(channel);
    listener?.(message.method, { properties: message.properties!, body: type === 2 ? '' : payload.toString() });
  }
}
