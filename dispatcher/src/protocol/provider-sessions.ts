import {
  Connection,
  type ConnectionOptions,
  type Session,
  type SessionEvents,
  type Transport,
  type TrunklineError,
} from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { Peer } from '../peers/peer.js';
import type { Provider } from '../providers/provider.js';
import type { Registry } from '../streams/registry.js';
import type { Configuration } from '../table/configuration.js';
import type { Relay } from './relay/relay.js';
import type { Relays } from './relay/relays.js';

/** What dialling a provider needs. */
export interface Dialling {
  readonly transport: Transport;
  /** Shows another dispatcher which key this one has. */
  readonly prove?: ConnectionOptions['prove'];
  /** What its sessions cause, as those of everybody else. */
  readonly events: SessionEvents;
  configuration(): Configuration;
}

/** Whom to dial, and how. */
export interface DialledPeer {
  readonly addresses: readonly string[];
  readonly order?: 'ways';
  token(): string;
  /** Set if it is another dispatcher. */
  readonly relay: Relay | undefined;
  readonly prove?: NonNullable<ConnectionOptions['prove']>;
  readonly seeks: string;
  /** What this end says of itself, if not the same as to everybody. */
  readonly context?: ConnectionOptions['context'];
  /** Its streams have lost their upstreams of the session before, and may ask. */
  onUp(): void;
  /** With `final` it is not dialled any more. */
  onLost(final: boolean, reason: TrunklineError): void;
}

/** Sessions of those who answer: they are dialled, and their streams follow when one comes, is silent or goes. */
export class ProviderSessions {
  /** Those that are up. */
  readonly providers = new Set<Provider>();

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly relays: Relays,
    readonly dialling: Dialling,
  ) {}

  /**
   * A static provider, or another dispatcher: this one is the dialling end, and the peer is a provider from the start.
   */
  dial(provider: Provider): Connection {
    const { prove, configuration } = this.dialling;
    const relay = this.relays.at(provider);
    const address = provider.address!;
    return this.connect(provider, {
      addresses: [address],
      token: () => (relay && configuration().relayTokens?.[address]) ?? configuration().token,
      relay,
      seeks: relay === undefined ? 'provider' : 'dispatcher',
      ...(relay === undefined || prove === undefined ? {} : { prove }),
      onUp: () => this.registry.providerUp(provider),
      onLost: (final, reason) => {
        if (final && !this.core.stopping) {
          // A non-retryable BYE stops reconnection until the next reload.
          this.core.log.warn({ provider: provider.label, reason: reason.message }, 'provider is not dialled any more');
        }
        if (relay !== undefined) this.relays.lost(relay, final);
      },
    });
  }

  connect(provider: Provider, { relay, onUp, onLost, ...how }: DialledPeer): Connection {
    const { context, log } = this.core;
    const { transport, events } = this.dialling;
    let current: Session | undefined;
    const connection = new Connection({ context, transport, log, ...how });
    connection.addRole({
      onOpen: (session) => {
        current = session;
        events.onOpen(session);
        const peer = session.owner as Peer;
        peer.provider = provider;
        relay?.opened(peer);
        // it is down until all of its streams have lost their upstreams of the session before
        this.core.massEvents.after(() => {
          if (session.state !== 'open') return;
          this.up(provider, session);
          onUp();
        });
      },
      onControl: (session, type, batch, at) => {
        if (relay === undefined) events.onControl(session, type, batch, at);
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
      onRefused: (error) => log.error({ provider: provider.label, error: error.message }, 'provider refuses us'),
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
    this.providers.add(provider);
    // a dispatcher that stands still for a moment does not lose it, and with it the answers to all its streams
    session.beatOften();
    provider.starts++;
    provider.pacer.paused = this.core.stopping;
    this.core.log.info({ provider: provider.label }, 'provider up');
  }

  /** A busy provider keeps its session and what it finishes; what others can do goes to them meanwhile. */
  busyChanged(provider: Provider, busy: boolean): void {
    provider.pacer.paused = busy;
    // others may come and go while there are turns, and the provider may be heard again
    this.core.massEvents.each([...provider.upstreams].values(), (upstream) => {
      if (provider.busy !== busy) return;
      if (busy) upstream.providerBusy();
      else upstream.providerBack();
    });
    if (!busy) provider.pacer.providerResumed();
  }

  down(provider: Provider, reason: string): void {
    this.registry.offers.forget(provider);
    provider.session = undefined;
    this.providers.delete(provider);
    provider.pacer.paused = true;
    provider.prober.close();
    // its streams end with the others
    if (this.core.stopping) return;
    this.core.log.warn({ provider: provider.label, streams: provider.upstreams.size, reason }, 'provider down');
    this.core.massEvents.each(provider.upstreams.untilEmpty(), (upstream) => {
      try {
        upstream.stream.upstreamLost(upstream, reason);
      } finally {
        upstream.close(false);
      }
    });
  }
}
