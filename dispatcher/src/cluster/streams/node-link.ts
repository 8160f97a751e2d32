import { Connection, type SessionContext, silentLog, type Transport } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { ProviderMessages } from '../../protocol/provider-messages.js';
import type { ProviderSessions } from '../../protocol/provider-sessions.js';
import type { RelayRouting } from '../../protocol/relay/relay.js';
import type { Lease, NodeRoute } from '../ports.js';
import { NodeProvider } from './node-provider.js';
import { NodeRelay } from './node-relay.js';

/** What the links to all other nodes have in common. */
export interface NodeLinking {
  readonly core: Core;
  readonly messages: ProviderMessages;
  readonly sessions: ProviderSessions;
  readonly ways: RelayRouting;
  readonly transport: Transport;
  /** Name of this node. */
  readonly self: string;
  onUp(): void;
}

/** Another node, as a provider of what it owns. */
export class NodeLink {
  readonly provider: NodeProvider;
  readonly relay: NodeRelay;
  private readonly context: SessionContext;
  private connection: Connection;
  /** Tries the direct address while the link goes by way of NATS. */
  private trial: Connection | undefined = undefined;

  constructor(
    readonly lease: Lease,
    private readonly linking: NodeLinking,
  ) {
    const { core, messages, ways, self } = linking;
    const { identity, limits } = core.context;
    const name = `node ${lease.node}`;
    // a dispatcher that is silent is not busy
    this.context = {
      ...core.context,
      identity: { ...identity, name: `node ${self}` },
      limits: { ...limits, patience: 0 },
    };
    this.provider = new NodeProvider(core, name, name, lease.addresses[0]);
    this.relay = new NodeRelay(core, messages, ways, name, name);
    this.provider.relay = this.relay;
    this.provider.pacer.unlimited = true;
    this.connection = this.connect();
  }

  /** Undefined without a session. */
  get way(): NodeRoute | undefined {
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

  /** Called now and then. A member is dialled again whatever it has said, and at its best address as soon as that works. */
  tick(): void {
    const { lease, context, linking, way } = this;
    const [best = ''] = lease.addresses;
    const isDetour = way !== undefined && way.address !== best;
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
