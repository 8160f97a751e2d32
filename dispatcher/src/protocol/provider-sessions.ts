import {
  Connection,
  type ConnectionOptions,
  type Session,
  type SessionEvents,
  type Transport,
  type TrunklineError,
} from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { Severity } from '../core/timeline.js';
import type { Peer } from '../peers/peer.js';
import { LostProviders } from '../providers/lost-providers.js';
import type { Provider } from '../providers/provider.js';
import { answersReturnCheck } from '../providers/return-check.js';
import { PROVIDER_REMOVED } from '../providers/static-providers.js';
import type { Configuration } from '../routing/configuration.js';
import type { ServiceDefinition } from '../routing/service.js';
import { SOURCES_PROVIDER } from '../sources/definitions.js';
import type { Registry } from '../streams/registry.js';
import { ANSWERED, updateStatus } from '../streams/status/stream-status.js';
import { streamOf } from '../streams/status/upstream-events.js';
import type { Relay } from './relay/relay.js';
import type { Relays } from './relay/relays.js';

/** Dependencies for connecting to providers. */
export interface ConnectContext {
  readonly transport: Transport;
  /** Proves to another dispatcher that this dispatcher holds its private key. */
  readonly prove?: ConnectionOptions['prove'];
  /** The session event handlers, which are the same as for incoming sessions. */
  readonly events: SessionEvents;
  configuration(): Configuration;
  /** Returns the address of the sources process. */
  readonly sourcesAddress?: (() => string) | undefined;
}

/** Options for an outgoing connection to a provider, relay or cluster node. */
export interface OutgoingPeer {
  readonly addresses: readonly string[];
  readonly order?: 'ways';
  token(): string;
  /** Set if the peer is another dispatcher. */
  readonly relay: Relay | undefined;
  readonly prove?: NonNullable<ConnectionOptions['prove']>;
  readonly seeks: NonNullable<ConnectionOptions['seeks']>;
  /** Overrides the dispatcher's identity and limits for this connection. */
  readonly context?: ConnectionOptions['context'];
  /** An open connection to use instead of dialing. */
  readonly opened?: Connection | undefined;
  /** Called when the provider is connected and the upstream subscriptions of its previous session have been closed. */
  onUp(): void;
  /** Called when the session is lost. If `final` is true, there will be no reconnect. */
  onLost(final: boolean, reason: TrunklineError): void;
}

/** Connects to providers, and updates their streams when a provider connects, stops responding or disconnects. */
export class ProviderSessions {
  /** The connected providers. */
  readonly providers = new Set<Provider>();
  readonly lost: LostProviders;

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly relays: Relays,
    readonly connectContext: ConnectContext,
  ) {
    this.lost = new LostProviders(core.context.clock);
  }

  /** Connects to a static provider or relay. The peer counts as a provider without sending OFFER. */
  dial(provider: Provider): Connection {
    const { prove, configuration, sourcesAddress } = this.connectContext;
    const relay = this.relays.at(provider);
    const address = (provider.address === SOURCES_PROVIDER ? sourcesAddress?.() : undefined) ?? provider.address!;
    return this.connect(provider, {
      addresses: [address],
      token: () => (relay && configuration().relayTokens?.[address]) ?? configuration().token,
      relay,
      seeks: relay === undefined ? 'provider' : 'dispatcher',
      ...(relay === undefined || prove === undefined ? {} : { prove }),
      onUp: () => this.registry.providerUp(provider),
      onLost: (final, reason) => {
        if (final && !this.core.stopping && reason !== PROVIDER_REMOVED) {
          // A non-retryable BYE stops reconnection until the next reload.
          this.core.log.warn(
            { provider: provider.label, reason: reason.message },
            'provider disconnected permanently: not reconnecting until the next reload',
          );
        }
        if (relay !== undefined) this.relays.lost(relay, final);
      },
    });
  }

  connect(provider: Provider, { relay, onUp, onLost, opened, ...how }: OutgoingPeer): Connection {
    const { log } = this.core;
    const context = { ...this.core.context, isRelay: relay !== undefined };
    const { transport, events } = this.connectContext;
    let current: Session | undefined;
    const connection = opened ?? new Connection({ context, transport, log, hasFixedToken: true, ...how });
    connection.addRole({
      onOpen: (session) => {
        current = session;
        events.onOpen(session);
        const peer = session.owner as Peer;
        peer.provider = provider;
        relay?.opened(peer);
        // Treat the reconnected provider as down until the upstream subscriptions of its previous session have been
        // closed.
        this.core.bulkTasks.after(() => {
          if (session.state !== 'open') return;
          this.up(provider, session);
          onUp();
        });
      },
      onControl: (session, type, batch, at) => {
        if (relay === undefined || answersReturnCheck(type, batch, at)) events.onControl(session, type, batch, at);
        else relay.control(session, type, batch, at);
        return true;
      },
      onData: (session, batch, start, end, count) => {
        if (relay === undefined) events.onData(session, batch, start, end, count);
        else relay.data(session, batch, start, end, count);
        return true;
      },
      onCredit: (session) => events.onCredit(session),
      onBusy: (session) => events.onBusy?.(session),
      onRefused: ({ code, message }) => {
        const isTooOld = code === 'VERSION_UNSUPPORTED';
        provider.versionConflict = isTooOld ? message : '';
        const text = isTooOld ? 'the upstream dispatcher is too old' : 'provider rejected the connection';
        log.error({ provider: provider.label, error: message }, text);
      },
      onLost: (reason, final) => {
        const session = current;
        current = undefined;
        onLost(final, reason);
        if (session !== undefined) events.onClosed(session, reason);
        if (this.core.stopping && !final) void connection.close();
      },
    });
    return connection;
  }

  up(provider: Provider, session: Session): void {
    provider.session = session;
    provider.versionConflict = '';
    this.providers.add(provider);
    // Send heartbeats to providers more often than to other peers, so that a provider does not drop all its streams
    // when the dispatcher pauses briefly.
    session.beatOften();
    provider.starts++;
    provider.pacer.paused = this.core.stopping;
    this.core.log.info({ provider: provider.label }, 'provider up');
    this.lost.returned(provider);
    this.note(provider, 'info', 'connected');
  }

  /**
   * Fails over the streams of an unresponsive provider, or resumes them when the provider recovers. The provider's
   * session stays open.
   */
  busyChanged(provider: Provider, busy: boolean): void {
    if (!busy && provider.session !== undefined) provider.returnCheck.begin(provider.session, this.core.now());
    provider.pacer.paused = busy;
    this.note(provider, busy ? 'warning' : 'info', busy ? 'is not responding' : 'responds again');
    if (busy && provider.relay !== undefined) {
      const fields = { provider: provider.label, streams: provider.upstreams.size };
      this.core.log.warn(fields, 'the upstream dispatcher is not responding: its streams are stale or fail over');
    }
    // Iterate over a copy and recheck the state, because both can change between time slices.
    this.core.bulkTasks.each([...provider.upstreams].values(), (upstream) => {
      if (provider.busy !== busy) return;
      if (busy) upstream.providerBusy();
      else upstream.providerRecovered();
      streamOf(upstream).reviewNotice();
    });
    if (busy) return;
    provider.pacer.providerResumed();
    this.registry.providerAvailable(provider);
  }

  /** Handles the answer to a return check. The streams that have had messages since the silence become live. */
  returnConfirmed({ provider, session }: Peer): void {
    if (provider?.session !== session || !provider.returnCheck.answered()) return;
    this.core.bulkTasks.each([...provider.upstreams].values(), (upstream) => {
      if (upstream.state === 'live') updateStatus(streamOf(upstream), ANSWERED);
    });
  }

  private note(provider: Provider, severity: Severity, what: string): void {
    if (provider.isNode) return;
    const services = new Set<ServiceDefinition>();
    for (const { stream } of provider.upstreams) services.add(stream.service.definition);
    this.core.timeline.add(severity, 'provider', `provider ${provider.label} ${what}`, services);
  }

  down(provider: Provider, cause: 'left' | 'lost'): void {
    this.registry.offers.forget(provider);
    this.registry.staticOffers.forget(provider);
    provider.stop?.close();
    provider.session = undefined;
    provider.takesDeclarations = false;
    provider.updateSources([]);
    this.providers.delete(provider);
    provider.pacer.paused = true;
    provider.prober.close();
    provider.returnCheck.reset();
    // During shutdown, skip closing this provider's streams, because all streams are closed together later.
    if (this.core.stopping) return;
    const [hasLeft, reason] = [cause === 'left', `provider ${cause}`];
    const { size } = provider.upstreams;
    const level = hasLeft && size === 0 ? 'info' : 'warn';
    this.core.log[level]({ provider: provider.label, streams: size, reason }, 'provider down');
    if (provider.address === undefined && provider.relay === undefined) this.lost.add(provider, hasLeft);
    const severity = hasLeft ? (size > 0 ? 'warning' : 'info') : size > 0 ? 'critical' : 'warning';
    const affected = size === 0 ? '' : `, serving ${size} ${size === 1 ? 'stream' : 'streams'}`;
    this.note(provider, severity, `${hasLeft ? 'disconnected' : 'lost'}${affected}`);
    this.core.bulkTasks.each(provider.upstreams.untilEmpty(), (upstream) => {
      try {
        upstream.lose(reason);
      } finally {
        upstream.close(false);
      }
    });
  }
}
