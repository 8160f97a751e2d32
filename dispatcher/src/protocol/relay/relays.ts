import { HEADER_BYTES, keyBytes, type Log, NO_LINE, paramsKey, payload, Type } from '@trunkline/proto/internal';
import { NODE } from '../../access/access.js';
import type { Core } from '../../core/core.js';
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import type { Ending } from '../../providers/upstream.js';
import { overlaid, rangeAt } from '../../routing/code-ranges.js';
import { parseProviderName } from '../../routing/relay-name.js';
import type { ServiceFacts } from '../../streams/inheritance.js';
import type { Registry } from '../../streams/registry.js';
import type { ProviderMessages } from '../provider-messages.js';
import { EdgeWarnings } from './edge-warnings.js';
import { Relay, type RelayRouting } from './relay.js';
import {
  type CodeRoute,
  findRoutes,
  ID_BYTES,
  isLoop,
  type KnownRoutes,
  MAX_ROUTES,
  type Piece,
} from './relay-routes.js';
import { describeServices, factsFor, fitting, readFacts, relayedFacts } from './service-facts.js';

const TOO_MANY_SERVICES =
  'the list of services is too large for an edge, which cannot inherit "keep" from this code on: raise session.maxMessage at the edge';

interface Downstream {
  readonly takesFacts: boolean;
  /** The last ROUTES payload that was sent. */
  sent: string;
}

/**
 * Manages relays to upstream dispatchers and exchanges routes and service facts with downstream dispatchers. Because routes propagate
 * along the chain, every dispatcher in a loop detects the loop as soon as it forms (PROTOCOL.md §22).
 */
export class Relays implements RelayRouting {
  private ownId = '';
  private readonly known = new Map<string, KnownRoutes>();
  /** Routes that loop back to this dispatcher, by relay name. */
  private loops = new Map<string, readonly CodeRoute[]>();
  private readonly relays = new Map<string, Relay>();
  private readonly downstream = new Map<Peer, Downstream>();
  private routes: readonly CodeRoute[] = [];
  /** Undefined until a downstream dispatcher needs them. */
  private facts: readonly ServiceFacts[] | undefined = undefined;
  /** What the connected upstream dispatchers report. The other nodes of a cluster are told, because their links may be down. */
  private firstHand: readonly ServiceFacts[] = [];
  /** The links over which other nodes have sent such a report. */
  private readonly nodes = new Set<Relay>();
  private readonly log: Log;
  private readonly warnings: EdgeWarnings;
  private readonly reportedBy = (provider: string) => this.relays.get(provider)?.services;

  constructor(
    private readonly core: Core,
    private readonly messages: ProviderMessages,
    private readonly registry: Registry,
  ) {
    this.log = core.log;
    this.warnings = new EdgeWarnings(core.log);
  }

  /** Random ID of this dispatcher. A process can run several dispatchers, so the process's instance ID is not used. */
  private get id(): string {
    if (this.ownId === '') this.ownId = paramsKey(this.core.context.random.bytes(ID_BYTES));
    return this.ownId;
  }

  /** Creates the relay for a static provider, or returns undefined if the provider is not a dispatcher. */
  at(provider: Provider): Relay | undefined {
    if (!parseProviderName(provider.id).isRelay) return undefined;
    const relay = new Relay(this.core, this.messages, this, provider.id, provider.label);
    provider.relay = relay;
    provider.pacer.unlimited = true;
    this.relays.set(provider.id, relay);
    return relay;
  }

  /** Called when a relay's session is lost. If `final` is true, there will be no reconnect. */
  lost(relay: Relay, final: boolean): void {
    relay.lost();
    if (final && this.relays.get(relay.name) === relay) this.relays.delete(relay.name);
    if (this.known.delete(relay.name)) this.update();
  }

  /** Recomputes the routes after a configuration reload. */
  reloaded(): void {
    this.facts = undefined;
    if (this.relays.size > 0) this.update();
  }

  /** Handles ROUTES from a downstream dispatcher, which subscribes to route updates. */
  addDownstream(peer: Peer, takesFacts = false): void {
    peer.isDownstream = true;
    this.downstream.set(peer, { takesFacts, sent: '' });
    this.announce([peer]);
  }

  closed(peer: Peer): void {
    this.downstream.delete(peer);
  }

  received(relay: Relay, { dispatcher, routes, services = [] }: payload.Routes): void {
    if (dispatcher.length !== ID_BYTES) return;
    // The account of a source may have changed while the link was down.
    if (!this.known.has(relay.name)) {
      const isKept = (code: number) => rangeAt(relay.services, code) === undefined;
      for (const { answers } of this.registry.allServices()) answers?.keepCodes(isKept);
    }
    relay.services = readFacts(services);
    const found = routes
      .filter(({ from, to, path }) => from <= to && path.length > 0 && path.length % ID_BYTES === 0)
      .slice(0, MAX_ROUTES)
      .map(({ from, to, path }) => ({ from, to, path: paramsKey(path) }));
    this.known.set(relay.name, { dispatcher: paramsKey(dispatcher), routes: found });
    this.update();
  }

  /**
   * Drops the data that a source has sent with its former credentials, here and at the edges (PROTOCOL.md §33.3).
   * @param from The relay that reports it.
   */
  accountChanged(code: number, from?: Relay): void {
    if (from !== undefined && !this.serves(from, code)) return;
    this.registry.dropFormerAccount(code);
    for (const peer of this.downstream.keys()) {
      const isEdge = peer.principal !== NODE && peer.session.peerHas('detach');
      if (isEdge && rangeAt(this.factsOf(peer), code)) peer.session.send({ type: Type.DETACH, code, line: NO_LINE });
    }
  }

  private serves(relay: Relay, code: number): boolean {
    const providers = this.registry.service(code)?.definition.providers ?? 'dynamic';
    return providers !== 'dynamic' && providers.includes(relay.name) && this.refusalOf(relay, code) === undefined;
  }

  receivedFromNode(node: Relay, { services = [] }: payload.Routes): void {
    node.services = readFacts(services);
    if (services.length === 0) return;
    this.nodes.add(node);
    this.update();
  }

  private get pieces() {
    return this.registry.table.pieces();
  }

  private update(): void {
    const { pieces } = this;
    this.facts = undefined;
    this.warnings.review(pieces, this.reportedBy);
    const found = findRoutes(this.id, pieces, (provider) => this.known.get(provider));
    this.routes = [...found.values()].flat().slice(0, MAX_ROUTES);
    const before = this.loops;
    this.loops = new Map();
    for (const [name, routes] of found) {
      const loops = routes.filter((route) => isLoop(this.id, route));
      if (loops.length === 0) continue;
      this.loops.set(name, loops);
      const codes = codesOf(loops);
      if (before.has(name) && codesOf(before.get(name)!) === codes) continue;
      const relay = this.relays.get(name)!;
      this.log.error(
        { failure: 'cluster', relay: relay.label, codes },
        'relays form a loop: these service codes are routed back to this dispatcher',
      );
      this.core.bulkTasks.each(relay.upstreams().values(), (upstream) => {
        const ending = this.refusalOf(relay, upstream.stream.code);
        if (ending !== undefined) relay.refuse(upstream, ending);
      });
    }
    this.inheritFacts(pieces);
    this.announce();
  }

  /** A code that nobody reports keeps its last facts, so that an outage does not discard what its streams retain. */
  private inheritFacts(pieces: readonly Piece[]): void {
    const relayed = pieces.filter(({ service }) => service.inherits !== undefined);
    this.firstHand = relayedFacts(relayed, (provider) => this.currentFacts(provider));
    for (const node of this.nodes) if (!node.isConnected) this.nodes.delete(node);
    const lists = [this.firstHand, ...[...this.nodes].map(({ services }) => services), this.registry.facts];
    this.registry.inherit(relayed.flatMap((piece) => [...overlaid(lists, piece)]));
  }

  /** The facts about codes in a loop are this dispatcher's own, and could circulate forever. */
  private currentFacts(provider: string): readonly ServiceFacts[] | undefined {
    if (!this.known.has(provider)) return undefined;
    const loops = this.loops.get(provider) ?? [];
    const facts = this.reportedBy(provider);
    return loops.length === 0
      ? facts
      : facts?.filter(({ from, to }) => !loops.some((loop) => loop.from <= to && from <= loop.to));
  }

  refusalOf({ name, label }: Relay, code: number): Ending | undefined {
    if (this.loops.size === 0) return undefined;
    if (!this.loops.get(name)?.some(({ from, to }) => code >= from && code <= to)) return undefined;
    const message = `relays form a loop: ${code} comes from ${label}, which gets it from this dispatcher`;
    return { code: 'CONFIG_INVALID', message };
  }

  /** Sends ROUTES to the downstream dispatchers that do not have the current routes and facts. */
  announce(peers: Iterable<Peer> = this.downstream.keys()): void {
    if (this.downstream.size === 0) return;
    const routes = this.routes.map(({ from, to, path }) => ({ from, to, path: keyBytes(path) }));
    const fields = { dispatcher: keyBytes(this.id), routes };
    const plain = payload.routes.encode(fields);
    for (const peer of peers) {
      const downstream = this.downstream.get(peer)!;
      const facts = downstream.takesFacts ? this.factsOf(peer) : [];
      const services = fitting(facts, peer.session.peerMaxMessage - HEADER_BYTES - plain.length);
      const bytes = services.length === 0 ? plain : payload.routes.encode({ ...fields, services });
      const text = paramsKey(bytes);
      if (downstream.sent === text) continue;
      downstream.sent = text;
      const omitted = facts[services.length];
      if (omitted !== undefined) this.log.error({ failure: 'limit', code: omitted.from }, TOO_MANY_SERVICES);
      peer.session.send({ type: Type.ROUTES }, bytes);
    }
  }

  private factsOf({ principal }: Peer): readonly ServiceFacts[] {
    if (principal === NODE) return this.firstHand;
    this.facts ??= describeServices(this.pieces, this.registry.facts);
    return factsFor(principal.role, this.facts);
  }
}

/** Formats up to ten code ranges for the log, as in `1000-1999, 2001`. */
function codesOf(routes: readonly CodeRoute[]): string {
  const texts = [...new Set(routes.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`)))];
  return texts.length > 10 ? `${texts.slice(0, 10).join(', ')} and ${texts.length - 10} more` : texts.join(', ');
}
