import { type TestContext, test } from 'node:test';
import type { Link, LinkEvents, Listener } from '@trunkline/proto';
import {
  type TransportOptions,
  WsTransport,
  type WsTransportOptions,
  ZmqTransport,
  type ZmqTransportOptions,
  ZmtpTransport,
} from '@trunkline/proto/internal/node';
import { until } from '../../support/wait.js';

interface Kinds {
  zmq: { made: ZmqTransport; options: ZmqTransportOptions };
  zmtp: { made: ZmtpTransport; options: TransportOptions };
  ws: { made: WsTransport; options: WsTransportOptions };
}
/** A transport implementation: the ZeroMQ library, ZMTP on Node.js sockets, or WebSocket. */
export type Kind = keyof Kinds;
const zmqKinds: readonly Kind[] = ['zmtp', 'zmq'];

export const classNames: Readonly<{ [K in Kind]: string }> = {
  zmq: 'ZmqTransport',
  zmtp: 'ZmtpTransport',
  ws: 'WsTransport',
};

/** Returns a local address with a free port for a transport kind. */
export const anyPort = (kind: Kind): string => `${kind === 'ws' ? 'ws' : 'tcp'}://127.0.0.1:0`;

/** Defines a test for each transport kind. */
export function testKinds(name: string, run: (t: TestContext, kind: Kind) => Promise<void> | void): void {
  for (const kind of [...zmqKinds, 'ws'] as const) test(`${name} [${kind}]`, (t) => run(t, kind));
}

/** Defines a test for each transport that uses ZeroMQ's wire protocol. */
export function testZmqKinds(name: string, run: (t: TestContext, kind: Kind) => Promise<void> | void): void {
  for (const kind of zmqKinds) test(`${name} [${kind}]`, (t) => run(t, kind));
}

type EndsTest = (t: TestContext, listens: Kind, dials: Kind) => Promise<void>;

/** Defines a test for each compatible pair of listening and connecting transports. */
export function testEnds(name: string, run: EndsTest): void {
  testZmqEnds(name, run);
  test(`${name} [ws]`, (t) => run(t, 'ws', 'ws'));
}

/** Defines a test for each pair of transports that use ZeroMQ's wire protocol. */
export function testZmqEnds(name: string, run: EndsTest): void {
  for (const listens of zmqKinds)
    for (const dials of zmqKinds) test(`${name} [${listens} listens, ${dials} dials]`, (t) => run(t, listens, dials));
}

/** Creates a transport that is closed when the test ends. */
export function transport<K extends Kind>(
  t: TestContext,
  kind: K,
  options: Kinds[K]['options'] = {},
): Kinds[K]['made'] {
  const made = create(kind, options);
  t.after(() => made.close());
  return made;
}

function create(kind: Kind, options: TransportOptions): Kinds[Kind]['made'] {
  if (kind === 'ws') return new WsTransport(options);
  return kind === 'zmq' ? new ZmqTransport(options) : new ZmtpTransport(options);
}

/** A listener and a connected link to it. */
export interface Ends {
  readonly listening: Kinds[Kind]['made'];
  readonly dialling: Kinds[Kind]['made'];
  readonly server: Record;
  readonly client: Record;
  readonly listener: Listener;
  readonly link: Link;
}

export async function connected(
  t: TestContext,
  listens: Kind,
  dials: Kind,
  more: { listening?: TransportOptions; dialling?: TransportOptions; handle?: Record['handle'] } = {},
): Promise<Ends> {
  const listening = transport(t, listens, more.listening);
  const dialling = transport(t, dials, more.dialling);
  const [server, client] = [new Record(), new Record()];
  if (more.handle !== undefined) server.handle = more.handle;
  const listener = await listening.listen(anyPort(listens), server);
  const link = dialling.dial(listener.address, client);
  await until(() => client.up, 'the link is up');
  return { listening, dialling, server, client, listener, link };
}

/** Records link events and received batches. */
export class Record implements LinkEvents {
  readonly batches: Uint8Array[] = [];
  readonly links: Link[] = [];
  readonly eventLog: string[] = [];
  readonly steps: number[] = [];
  suspects = 0;
  /** Called for each batch after it is recorded. */
  handle: (link: Link, batch: Uint8Array) => void = () => {};
  #inStep = 0;

  onBatch(link: Link, batch: Uint8Array): void {
    if (!this.links.includes(link)) this.links.push(link);
    this.batches.push(batch);
    this.#inStep++;
    this.handle(link, batch);
  }

  onUp(): void {
    this.eventLog.push('up');
  }

  onDown(_link: Link, reason: string): void {
    this.eventLog.push(`down: ${reason}`);
  }

  onSuspect(): void {
    this.suspects++;
  }

  onStepEnd(): void {
    this.steps.push(this.#inStep);
    this.#inStep = 0;
  }

  get up(): boolean {
    return this.eventLog.at(-1) === 'up';
  }

  get numbers(): number[] {
    return this.batches.map(numberIn);
  }
}

/** Creates a batch whose first four bytes hold `number`. */
export function numbered(number: number, bytes = 8): Uint8Array {
  const batch = new Uint8Array(bytes);
  new DataView(batch.buffer).setUint32(0, number, true);
  return batch;
}

export function numberIn(batch: Uint8Array): number {
  return new DataView(batch.buffer, batch.byteOffset).getUint32(0, true);
}

export const echo = (link: Link, batch: Uint8Array): void => link.send(batch);
