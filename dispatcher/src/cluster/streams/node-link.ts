import { Connection, type SessionContext, silentLog, type Transport } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { ProviderMessages } from '../../protocol/provider-messages.js';
import type { ProviderSessions } from '../../protocol/provider-sessions.js';
import type { RelayRouting } from '../../protocol/relay/relay.js';
import type { Lease, NodeRoute } from '../ports.js';
import { NodeProvider } from './node-provider.js';
import { NodeRelay } from './node-relay.js';
import { NodeRoutes } from './node-routes.js';

/** Dependencies shared by the links to all other nodes. */
export interface NodeLinkContext {
  readonly core: Core;
  readonly messages: ProviderMessages;
  readonly sessions: ProviderSessions;
  readonly routing: RelayRouting;
  readonly transport: Transport;
  /** Name of this node. */
  readonly self: string;
  onUp(): void;
}

/** Number of ticks before a direct address that led to the wrong dispatcher is tried again. */
const WRONG_ADDRESS_TICKS = 30;

/** The connection to another node, which acts as the provider of the streams that it owns. */
export class NodeLink {
  readonly provider: NodeProvider;
  readonly relay: NodeRelay;
  private readonly context: SessionContext;
  private readonly routes: NodeRoutes;
  private connection: Connection;
  /** Test connection to the node's direct address, used while the link is routed through NATS. */
  private trial: Connection | undefined = undefined;
  /** The last trial that has become the link's connection. */
  private adopted: Connection | undefined = undefined;
  /** Remaining ticks during which the node's direct address is avoided. */
  private avoidsFor = 0;

  constructor(
    readonly lease: Lease,
    private readonly linking: NodeLinkContext,
  ) {
    const { core, messages, routing, self } = linking;
    const { identity, limits } = core.context;
    const name = `node ${lease.node}`;
    // Close the session as soon as the node stops responding, without the extra time that a busy client gets.
    this.context = {
      ...core.context,
      isNodeLink: true,
      identity: { ...identity, name: `node ${self}` },
      limits: { ...limits, patience: 0 },
    };
    this.provider = new NodeProvider(core, name, name, lease.addresses[0]);
    this.relay = new NodeRelay(core, messages, routing, name, name);
    this.provider.relay = this.relay;
    this.provider.pacer.unlimited = true;
    this.routes = new NodeRoutes(core, linking.transport, lease);
    this.connection = this.connect();
  }

  /** The route for additional sessions, or undefined while disconnected. */
  get route(): NodeRoute | undefined {
    return this.provider.up ? this.routes.choose(this.connection.address) : undefined;
  }

  /** The address of the link's own session, or undefined while disconnected. */
  get address(): string | undefined {
    return this.provider.up ? this.connection.address : undefined;
  }

  /** Whether any stream is subscribed through this link. */
  get isInUse(): boolean {
    return this.provider.up && this.provider.upstreams.size > 0;
  }

  /** @param opened A successful trial. Dialing again could fail, because a list of addresses has a shorter timeout. */
  private connect(opened?: Connection): Connection {
    const { lease, provider, relay, context, linking } = this;
    return linking.sessions.connect(provider, {
      addresses: this.avoidsFor > 0 ? lease.addresses.slice(1) : lease.addresses,
      order: 'ways',
      token: () => lease.key,
      relay,
      seeks: 'node',
      context,
      opened,
      onUp: () => (this.isMisdirected(this.connection) ? this.tick() : linking.onUp()),
      onLost: () => relay.lost(),
    });
  }

  /**
   * Runs periodically. Reconnects a closed link, and switches to the preferred address once that address is reachable.
   */
  tick(): void {
    const { lease, context, linking, address } = this;
    const [best = ''] = lease.addresses;
    if (address === best) this.routes.tick();
    const isWrong = this.isMisdirected(this.connection);
    if (isWrong || (this.trial !== undefined && this.isMisdirected(this.trial))) {
      linking.core.log.warn(
        { failure: 'cluster', node: lease.node, address: best },
        "the node's address leads to another dispatcher: using NATS",
      );
      this.avoidsFor = WRONG_ADDRESS_TICKS;
    } else if (this.avoidsFor > 0) this.avoidsFor--;
    const isDetour = address !== undefined && address !== best && this.avoidsFor === 0;
    // A former trial knows only the direct address, so it cannot fall back to NATS.
    const isLost =
      this.connection === this.adopted ? this.adopted.state !== 'open' : this.connection.state === 'closed';
    if (isWrong || isLost) {
      this.close();
      this.connection = this.connect();
    } else if (isDetour && this.trial?.state === 'open') {
      void this.connection.close();
      this.connection = this.trial;
      this.adopted = this.trial;
      this.trial = undefined;
      this.connect(this.adopted);
    } else if (isDetour) {
      this.trial ??= new Connection({
        context,
        transport: linking.transport,
        addresses: [best],
        token: lease.key,
        log: silentLog,
      });
    } else this.endTrial();
  }

  /** Whether the connection uses the node's direct address, and something other than the node has answered there. */
  private isMisdirected({ address, closedBy, session, state }: Connection): boolean {
    const { addresses } = this.lease;
    if (addresses.length < 2 || address !== addresses[0]) return false;
    return state === 'open' ? session?.peerHas('node') === false : closedBy?.code === 'UNAUTHENTICATED';
  }

  private endTrial(): void {
    void this.trial?.close();
    this.trial = undefined;
  }

  close(): void {
    this.routes.close();
    this.endTrial();
    void this.connection.close();
  }
}
