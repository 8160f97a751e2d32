import { type Link, type LinkEvents, type Listener, type Transport, TrunklineError } from '@trunkline/proto';
import { SocketStep, settingsOf, type TransportOptions } from '@trunkline/proto/internal/node';
import { NatsLink, type NatsLinkOwner } from './link.js';

/** Scheme of addresses that name a cluster node, as in `nats:b`. */
export const NATS = 'nats:';

/** The part of the NATS connection that the transport uses. */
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
 * Transport between cluster nodes over NATS subjects of the form `…link.<from>.<end>.<id>`. The end is `d` for the
 * connecting side and `a` for the accepting side. Each batch is one NATS message, or several if it is
 * large. A "no responders" reply breaks the link to a dead node immediately.
 */
export class NatsTransport implements Transport, NatsLinkOwner {
  private readonly links = new Map<string, NatsLink>();
  private listener: LinkEvents | undefined = undefined;
  private readonly touched = new Set<LinkEvents>();
  private readonly step: SocketStep;
  private nextLink = 1;
  /** Prefix that keeps link IDs unique across restarts of the node. */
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
    port.receive('ack', (rest) => {
      const dot = rest.lastIndexOf('.');
      this.links.get(rest.slice(0, dot))?.acknowledged(Number(rest.slice(dot + 1)) || 0);
    });
    port.addUser({
      connected: () => {
        for (const link of [...this.links.values()]) link.connected();
      },
      disconnected: () => {},
    });
  }

  /** @throws TrunklineError ADDRESS_INVALID if the address names another node, ADDRESS_IN_USE if already listening. */
  async listen(address: string, events: LinkEvents): Promise<Listener> {
    if (nodeOf(address) !== this.port.node)
      throw new TrunklineError('ADDRESS_INVALID', `cannot listen on ${address}: the address names another node`);
    if (this.listener !== undefined) throw new TrunklineError('ADDRESS_IN_USE', `${address} is in use`);
    this.listener = events;
    const close = async () => {
      this.listener = undefined;
    };
    return { address, close };
  }

  /** @throws TrunklineError ADDRESS_INVALID if the address does not name a node. */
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
    // Convert the client's Buffer to a plain Uint8Array, because `Buffer.slice` returns a view instead of a copy.
    link.events.onBatch(link, new Uint8Array(batch.buffer, batch.byteOffset, batch.length));
    this.step.took(batch.length);
  }

  stepEnd(): void {
    const touched = [...this.touched];
    this.touched.clear();
    for (const events of touched) events.onStepEnd?.();
  }

  /** Closes all links without notifying the peers. */
  close(): void {
    for (const link of [...this.links.values()]) link.close();
  }
}

/**
 * Returns the node name in a `nats:` address.
 * @throws TrunklineError ADDRESS_INVALID if the address is malformed.
 */
function nodeOf(address: string): string {
  const node = address.slice(NATS.length);
  if (address.startsWith(NATS) && /^[\w-]+$/.test(node)) return node;
  throw new TrunklineError('ADDRESS_INVALID', `${address} is not a node address: expected nats:<node>`);
}
