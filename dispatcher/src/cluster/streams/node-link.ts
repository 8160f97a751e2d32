import { Connection, type SessionContext, silentLog, type Transport } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { ProviderMessages } from '../../protocol/provider-messages.js';
import type { ProviderSessions } from '../../protocol/provider-sessions.js';
import type { RelayRouting } from '../../protocol/relay/relay.js';
import type { Lease, NodeRoute } from '../ports.js';
import { NodeProvider } from './node-provider.js';
import { NodeRelay } from './node-relay.js';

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

/** The connection to another node, which acts as the provider of the streams that it owns. */
export class NodeLink {
  readonly provider: NodeProvider;
  readonly relay: NodeRelay;
  private readonly context: SessionContext;
  private connection: Connection;
  /** Test connection to the node's direct address, used while the link is routed through NATS. */
  private trial: Connection | undefined = undefined;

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
      identity: { ...identity, name: `node ${self}` },
      limits: { ...limits, patience: 0 },
    };
    this.provider = new NodeProvider(core, name, name, lease.addresses[0]);
    this.relay = new NodeRelay(core, messages, routing, name, name);
    this.provider.relay = this.relay;
    this.provider.pacer.unlimited = true;
    this.connection = this.connect();
  }

  /** The address and token of the current session, or undefined while disconnected. */
  get route(): NodeRoute | undefined {
    return this.provider.up ? { address: this.connection.address, token: this.lease.key } : undefined;
  }

  private connect(): Connection {
    const { lease, provider, relay, context, linking } = this;
    return linking.sessions.connect(provider, {
      addresses: lease.addresses,
      order: 'ways',
      token: () => lease.key,
      relay,
      seeks: 'node',
      context,
      onUp: linking.onUp,
      onLost: () => relay.lost(),
    });
  }

  /**
   * Runs periodically. Reconnects a closed link, and switches to the preferred address once that address is reachable.
   */
  tick(): void {
    const { lease, context, linking, route } = this;
    const [best = ''] = lease.addresses;
    const isDetour = route !== undefined && route.address !== best;
    if (this.connection.state === 'closed' || (isDetour && this.trial?.state === 'open')) {
      this.close();
      this.connection = this.connect();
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

  private endTrial(): void {
    void this.trial?.close();
    this.trial = undefined;
  }

  close(): void {
    this.endTrial();
    void this.connection.close();
  }
}
