import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { payload, singleMessage, Type } from '@trunkline/proto/internal';
import { until } from './wait.js';

/** Formats an HTTP/1.1 request. A body is sent as JSON. */
export function requestText(line: string, headers: Readonly<Record<string, string>> = {}, body = ''): string {
  const content = body === '' ? {} : { 'content-type': 'application/json', 'content-length': body.length };
  const lines = Object.entries({ host: 'localhost', ...content, ...headers }).map((pair) => pair.join(': '));
  return `${line} HTTP/1.1\r\n${lines.join('\r\n')}\r\n\r\n${body}`;
}

/** The headers of a WebSocket handshake. */
export const WEB_SOCKET_HEADERS = {
  connection: 'Upgrade',
  upgrade: 'websocket',
  'sec-websocket-version': '13',
  'sec-websocket-key': Buffer.alloc(16).toString('base64'),
  'sec-websocket-protocol': 'trunkline.1',
};

/** A loopback connection for requests that an HTTP client would not send, such as pipelined or HTTP/1.0 requests. */
export class RawHttp {
  readonly socket: Socket;
  received = '';

  constructor(t: TestContext, port: number, text: string) {
    this.socket = connect(port, '127.0.0.1').on('error', () => {});
    t.after(() => this.socket.destroy());
    this.socket.setEncoding('latin1').on('data', (part: string) => {
      this.received += part;
    });
    this.socket.write(text);
  }

  /** Waits for `count` responses or the end of the connection, and returns the status codes. */
  async statuses(count = 1): Promise<number[]> {
    const found = () => [...this.received.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, status]) => Number(status));
    await until(() => found().length >= count || this.socket.closed, `${count} HTTP responses`);
    return found();
  }
}

/** Sends one request on a new connection and returns the status code. */
export async function statusOf(t: TestContext, port: number, text: string): Promise<number | undefined> {
  return (await new RawHttp(t, port, text).statuses())[0];
}

/** Returns the batch with which a client opens a session. The long heartbeat interval lets the client stay silent. */
export function helloBatch(token = ''): Uint8Array {
  const names = { name: 'page', nonce: randomBytes(16), instance: randomBytes(16), token };
  const hello = payload.hello.encode({ ...names, heartbeatMs: 600_000, maxMessage: 65_536, credit: 100_000 });
  return singleMessage({ type: Type.HELLO }, hello);
}
