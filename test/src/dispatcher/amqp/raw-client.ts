import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { decodeMethod, type MethodArguments, type MethodName } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import type { FieldTable, FieldValue } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { FrameReader, HEADER, method, type RawFrame } from '../../support/amqp-frames.js';
import { until } from '../../support/wait.js';

export { frame, HEADER, method, publish, type RawFrame } from '../../support/amqp-frames.js';

export const text = (value: string): FieldValue => ({ type: 'S', value });

/** A low-level AMQP client that sends arbitrary frames, including invalid ones. */
export class RawClient {
  readonly frames: RawFrame[] = [];
  closed = false;
  private readonly reader = new FrameReader();

  private constructor(readonly socket: Socket) {
    socket.on('data', (data: Buffer) => void this.frames.push(...this.reader.read(data)));
    socket.on('error', () => {});
    socket.on('close', () => {
      this.closed = true;
    });
  }

  static async connect(port: number): Promise<RawClient> {
    const socket = connect({ host: '127.0.0.1', port });
    await once(socket, 'connect');
    return new RawClient(socket);
  }

  /** Connects, completes the handshake and opens channel 1. */
  static async open(port: number, capabilities: readonly string[] = []): Promise<RawClient> {
    const client = await RawClient.connect(port);
    await client.login('guest', 'guest', capabilities);
    await client.expect('connection.tune');
    client.send(
      method(0, 'connection.tune-ok', { channelMax: 2047, frameMax: 131_072, heartbeat: 0 }),
      method(0, 'connection.open', { virtualHost: '/' }),
    );
    await client.expect('connection.open-ok');
    client.send(method(1, 'channel.open', {}));
    await client.expect('channel.open-ok');
    return client;
  }

  async login(user: string, password: string, capabilities: readonly string[] = []): Promise<void> {
    this.send(HEADER);
    await this.expect('connection.start');
    const known: FieldTable = new Map(
      capabilities.map((name): [string, FieldValue] => [name, { type: 't', value: true }]),
    );
    this.send(
      method(0, 'connection.start-ok', {
        clientProperties: new Map([['capabilities', { type: 'F', value: known }]]),
        mechanism: 'PLAIN',
        response: `\0${user}\0${password}`,
        locale: 'en_US',
      }),
    );
  }

  /** Received bytes that do not form a complete frame. */
  get remainder(): Buffer {
    return this.reader.rest;
  }

  send(...frames: Uint8Array[]): void {
    this.socket.write(Buffer.concat(frames));
  }

  /** Waits for a method, and discards that frame and all earlier frames. */
  async expect<Name extends MethodName>(name: Name): Promise<MethodArguments<Name> & { readonly channel: number }> {
    let index = -1;
    await until(() => {
      index = this.frames.findIndex(({ type, payload }) => type === 1 && decodeMethod(payload).name === name);
      return index >= 0 || this.closed;
    }, `${name} arrives`);
    if (index < 0) throw new Error(`the connection was closed before ${name}`);
    const { payload, channel } = this.frames[index]!;
    const found = decodeMethod(payload);
    this.frames.splice(0, index + 1);
    return { ...(found.args as MethodArguments<Name>), channel };
  }

  /** Names of the received methods that `expect` has not consumed. */
  get methods(): string[] {
    return this.frames.filter(({ type }) => type === 1).map(({ payload }) => decodeMethod(payload).name);
  }

  async end(): Promise<void> {
    await until(() => this.closed, 'the connection is closed');
  }
}
