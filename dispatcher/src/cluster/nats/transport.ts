import { type Link, type LinkEvents, type Listener, type Transport, TrunklineError } from '@trunkline/proto';
import { SocketStep, settingsOf, type TransportOptions } from '@trunkline/proto/transport';
import { NatsLink, type NatsLinkOwner } from './link.js';

/** Scheme of addresses that name a node of the cluster: `nats:b`. */
export const NATS = 'nats:';

/** What the transport needs of the connection to NATS. */
export interface NatsPort {
  readonly node: string;
  readonly maxPayload: number;
  readonly client: object | undefined;
  subjectOf(node: string, rest: string): string;
  publish(subject: string, data: Uint8Array, reply?: string): boolean;
  receive(kind: string, receiver: (rest: string, message: { readonly data: Uint8Array }) => void): void;
  addUser(user: { connected(): void; disconnected(reason: string): void }): void;
}

/**
 * Links between the nodes of a cluster over subjects of NATS: `…link.<from>.<end>.<id>`, where the end is `d` for the one that dialled
 * and `a` for the other one. A batch is one message; one that is longer than the server takes is sent in parts. The server tells
 * the sender when nobody takes a message, so a link to a node that is gone breaks at once.
 */
export class NatsTransport implements Transport, NatsLinkOwner {
  private readonly links = new Map<string, NatsLink>();
  private listener: LinkEvents | undefined = undefined;
  private readonly touched = new Set<LinkEvents>();
  private readonly step: SocketStep;
  private nextLink = 1;
  /** Links of a node that began anew are other ones. */
  private readonly run = Math.floor(performance.timeOrigin + performance.now()).toString(36);
  readonly maxBatch: number;

  constructor(
    readonly port: NatsPort,
    options: TransportOptions = {},
  ) {
    const settings = settingsOf(options);
    this.maxBatch = settings.maxBatchBytes;
    this.step = new SocketStep(this, settings);
    port.receive('link', (rest, { data }) => this.received(rest, data));
    port.receive('lost', (key) => this.links.get(key)?.lost('no responders'));
    port.addUser({
      connected: () => {
        for (const link of [...this.links.values()]) link.connected();
      },
      disconnected: () => {},
    });
  }

  /** @throws TrunklineError ADDRESS_INVALID, ADDRESS_IN_USE */
  async listen(address: string, events: LinkEvents): Promise<Listener> {
    if (nodeOf(address) !== this.port.node) throw new TrunklineError('ADDRESS_INVALID', `${address} is another node`);
    if (this.listener !== undefined) throw new TrunklineError('ADDRESS_IN_USE', `${address} is in use`);
    this.listener = events;
    const close = async () => {
      this.listener = undefined;
    };
    return { address, close };
  }

  /** @throws TrunklineError ADDRESS_INVALID */
  dial(address: string, events: LinkEvents): Link {
    const link = new NatsLink(this, nodeOf(address), 'd', `${this.run}-${this.nextLink++}`, events);
    this.links.set(link.key, link);
    queueMicrotask(() => link.connected());
    return link;
  }

  forget(link: NatsLink): void {
    if (this.links.get(link.key) === link) this.links.delete(link.key);
  }

  private received(key: string, data: Uint8Array): void {
    let link = this.links.get(key);
    let batch: Uint8Array | undefined = data;
    if (link === undefined) {
      const [from, end, id, number, index, count] = key.split('.');
      if (number !== undefined) {
        link = this.links.get(`${from}.${end}.${id}`);
        batch = link?.joined(Number(number), Number(index), Number(count), data);
      } else if (end === 'd' && this.listener !== undefined) {
        link = new NatsLink(this, from!, 'a', id!, this.listener);
        this.links.set(key, link);
      }
    }
    if (link === undefined || batch === undefined) return;
    link.arrived();
    this.step.begin();
    this.touched.add(link.events);
    // the client hands over a Buffer, whose `slice` is a view
    link.events.onBatch(link, new Uint8Array(batch.buffer, batch.byteOffset, batch.length));
    this.step.took(batch.length);
  }

  stepEnd(): void {
    const touched = [...this.touched];
    this.touched.clear();
    for (const events of touched) events.onStepEnd?.();
  }

  /** Forgets all links, without a word to anybody. */
  close(): void {
    for (const link of [...this.links.values()]) link.close();
  }
}

/** @throws TrunklineError ADDRESS_INVALID */
function nodeOf(address: string): string {
  const node = address.slice(NATS.length);
  if (address.startsWith(NATS) && /^[\w-]+$/.test(node)) return node;
  throw new TrunklineError('ADDRESS_INVALID', `${address} names no node`);
}
