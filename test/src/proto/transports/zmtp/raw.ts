import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type NetConnectOpts, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { until } from '../../../support/wait.js';

/* Helpers that build raw ZMTP 3.1 data, both valid and invalid. */

export const MORE = 1;
export const LONG = 2;
export const COMMAND = 4;

export function greeting(mechanism = 'NULL', version = [3, 1]): Buffer {
  const bytes = Buffer.alloc(64);
  bytes.set([0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0x7f, ...version]);
  bytes.write(mechanism, 12, 20, 'latin1');
  return bytes;
}

/** Encodes a frame. The length takes 8 bytes if the LONG flag is set or the body exceeds 255 bytes. */
export function frame(flags: number, body: Uint8Array | string): Buffer {
  const bytes = Buffer.from(body as string, 'latin1');
  if (bytes.length < 256 && (flags & LONG) === 0) return Buffer.concat([Buffer.of(flags, bytes.length), bytes]);
  return Buffer.concat([longHeader(flags, BigInt(bytes.length)), bytes]);
}

export function longHeader(flags: number, length: bigint): Buffer {
  const header = Buffer.alloc(9);
  header[0] = flags | LONG;
  header.writeBigUInt64BE(length, 1);
  return header;
}

export function command(name: string, data: Uint8Array | string = ''): Buffer {
  return frame(COMMAND, commandBody(name, data));
}

export function commandBody(name: string, data: Uint8Array | string = ''): Buffer {
  return Buffer.concat([Buffer.of(name.length), Buffer.from(name, 'latin1'), Buffer.from(data as string, 'latin1')]);
}

export function property(name: string, value: string): Buffer {
  const size = Buffer.alloc(4);
  size.writeUInt32BE(value.length);
  return Buffer.concat([Buffer.of(name.length), Buffer.from(name), size, Buffer.from(value)]);
}

export const ready = (type: string): Buffer => command('READY', property('Socket-Type', type));

/** Encodes a PING with a context and a time to live of 0. */
export const ping = (context: string): Buffer => command('PING', `\0\0${context}`);

/** A raw socket that the test controls. It records the bytes it receives. */
export class Raw {
  private readonly chunks: Buffer[] = [];
  receivedBytes = 0;
  closed = false;

  constructor(readonly socket: Socket) {
    socket.setNoDelay(true);
    socket.on('error', () => {});
    socket.on('close', () => {
      this.closed = true;
    });
    socket.on('data', (chunk: Buffer) => {
      this.chunks.push(chunk);
      this.receivedBytes += chunk.length;
    });
  }

  write(...parts: Uint8Array[]): void {
    this.socket.write(Buffer.concat(parts));
  }

  get received(): Buffer {
    const all = Buffer.concat(this.chunks);
    this.chunks.splice(0, this.chunks.length, all);
    return all;
  }

  /** The complete frames received after the greeting and READY. */
  get frames(): { flags: number; body: Buffer }[] {
    const { received: heard } = this;
    const found: { flags: number; body: Buffer }[] = [];
    for (let at = 64; at + 2 <= heard.length;) {
      const flags = heard[at]!;
      const long = (flags & LONG) !== 0;
      if (long && at + 9 > heard.length) break;
      const start = at + (long ? 9 : 2);
      const end = start + (long ? Number(heard.readBigUInt64BE(at + 1)) : heard[at + 1]!);
      if (end > heard.length) break;
      found.push({ flags, body: heard.subarray(start, end) });
      at = end;
    }
    return found.slice(1);
  }
}

/** Opens a raw connection to a listener, without a handshake. */
export async function connectRaw(t: TestContext, address: string, more: Partial<NetConnectOpts> = {}): Promise<Raw> {
  const place = address.startsWith('ipc:')
    ? { path: address.slice('ipc://'.length) }
    : { host: '127.0.0.1', port: Number(address.split(':').at(-1)) };
  const socket = connect({ ...place, ...more } as NetConnectOpts);
  t.after(() => socket.destroy());
  const raw = new Raw(socket);
  await once(socket, 'connect');
  return raw;
}

/** Opens a raw connection and completes the handshake as a DEALER. */
export async function dealer(t: TestContext, address: string): Promise<Raw> {
  const raw = await connectRaw(t, address);
  raw.write(greeting(), ready('DEALER'));
  await until(() => raw.receivedBytes > 64, 'the listener is ready');
  return raw;
}

/** Starts a raw server that passes each connection and its 0-based index to `meet`. Returns the address. */
export async function rawServer(t: TestContext, onConnection: (raw: Raw, count: number) => void): Promise<string> {
  let count = 0;
  const server = createServer((socket) => {
    t.after(() => socket.destroy());
    onConnection(new Raw(socket), count++);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  return `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
