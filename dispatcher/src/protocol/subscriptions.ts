import { OFFSET, payload, readU32, readU53, type Session, sameBytes, TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import { type Filter, joinFilters } from '../filters/index.js';
import type { FormerPeers } from '../peers/former-peers.js';
import type { Peer } from '../peers/peer.js';
import { BROADCAST, type Lane, type LaneOptions, PLAIN } from '../streams/lane.js';
import { StreamMember } from '../streams/member.js';
import type { Registry } from '../streams/registry.js';
import type { Service } from '../streams/services.js';
import type { Stream } from '../streams/stream.js';
import type { Overflow } from '../table/service.js';
import { aloneIn } from './flow.js';

export interface SubscriptionLimits {
  /** Bound of the requests of one session. */
  readonly maxSubscriptions: number;
  /** Bound of their different filters. */
  readonly maxFilters?: number;
}

/** The dispatcher keeps the epoch of a waiting REQUEST, so its length is bounded. Bytes. */
const MAX_EPOCH = 64;
/** The same for the name of a group, characters. */
const MAX_GROUP = 256;

/** Handles REQUEST and CANCEL of subscribers. */
export class Subscriptions {
  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly formerPeers: FormerPeers,
    private readonly limits: SubscriptionLimits,
  ) {}

  /**
   * Handles a REQUEST. It is answered once: REFUSED at once, or ACCEPTED when the stream has a provider's answer (rule
   * 2).
   */
  request(peer: Peer, batch: Uint8Array, at: number): void {
    const fields = peer.decodeRequest(payload.keyedRequest, batch, at);
    if (fields === undefined) return;
    this.core.counters.requests++;
    const code = readU32(batch, at + OFFSET.code);
    try {
      this.subscribe(peer, code, fields);
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      const { message, retryable, position } = error;
      const service = this.registry.service(code);
      if (service !== undefined) service.totals.refused++;
      peer.refuse(code, fields.request, { code: error.code, message, retryable, position });
    }
  }

  cancel(peer: Peer, session: Session, batch: Uint8Array, at: number): void {
    const fields = session.decode(payload.cancel, batch, at);
    if (fields !== undefined) peer.cancel(fields.request);
  }

  /** Handles SHARE: another node says how many members of a group it has. */
  share({ session, requests, isNode }: Peer, batch: Uint8Array, at: number): void {
    if (!isNode) {
      session.countFault('unexpected');
      return;
    }
    const { request = 0, lane = '', members = 0 } = session.decode(payload.share, batch, at) ?? {};
    const node = requests.get(request);
    if (node instanceof StreamMember) node.lane.stream.shares.count(node, lane, members);
  }

  /** Handles POSITION: another node says how far a subscriber has come elsewhere. */
  position({ session, requests, isNode }: Peer, batch: Uint8Array, at: number): void {
    const node = requests.get(readU32(batch, at + OFFSET.line));
    if (!isNode) session.countFault('unexpected');
    else if (node instanceof StreamMember) {
      const { stream } = node.lane;
      stream.service.placement?.history.reached(stream, readU53(batch, at + OFFSET.sequence));
    }
  }

  private subscribe(peer: Peer, code: number, fields: payload.KeyedRequest): void {
    const { request, start } = fields;
    if (request === 0) throw new TrunklineError('REQUEST_INVALID', 'a request id must not be 0');
    if (start.epoch.length > MAX_EPOCH) throw new TrunklineError('REQUEST_INVALID', 'no epoch is that long');
    if (fields.group.length > MAX_GROUP)
      throw new TrunklineError('REQUEST_INVALID', 'the name of the group is too long');
    const known = peer.requests.get(request);
    if (known?.repeat(request, code, fields.key)) return;
    if (known !== undefined || peer.consumers.has(request)) {
      throw new TrunklineError('REQUEST_INVALID', `request id ${request} is in use`);
    }
    peer.demand('subscribe', code);
    const service = this.registry.service(code);
    if (service === undefined) throw new TrunklineError('UNKNOWN_SERVICE', `no service has the code ${code}`);
    // A consumer would wait for deliveries here that never come.
    if (fields.window > 0 && peer.session.peerFeatures.includes('verbs')) {
      throw new TrunklineError(
        'OPTION_INVALID',
        `${code} is a live service: read it with subscribe() or trunkline sub`,
      );
    }
    // a node asks the owner, who asks providers alone: so requests never go round
    if (peer.isNode && service.placement?.isHere(code, fields.key) !== true) {
      throw new TrunklineError('NOT_PROVIDED', 'another node owns the request', { retryable: true });
    }
    if (peer.isNode && !service.placement!.history.isEpochOf({ code, params: fields.key }, start.epoch)) {
      throw new TrunklineError('NOT_PROVIDED', 'the cluster has begun anew', { retryable: true });
    }
    const overflow = this.checkLimits(peer, service, fields);
    const options = this.laneOptions(peer, service, fields);
    this.enter(peer, service, code, fields, options, overflow);
  }

  private checkLimits(peer: Peer, service: Service, fields: payload.KeyedRequest): Overflow {
    const { limits, overflow, name } = service.definition;
    if (fields.key.length > limits.maxParams) {
      throw new TrunklineError('LIMIT_EXCEEDED', `params have ${fields.key.length} bytes, at most ${limits.maxParams}`);
    }
    if (service.subscribers >= limits.maxSubscribers && !peer.isNode && !this.subscriberLeaves(service)) {
      throw new TrunklineError('LIMIT_EXCEEDED', `service ${name} has ${limits.maxSubscribers} subscribers`, {
        retryable: true,
      });
    }
    if (peer.requests.size >= this.limits.maxSubscriptions && !peer.isNode) {
      throw peer.exceeded('subscriptions', `the session has ${this.limits.maxSubscriptions} subscriptions`);
    }
    const wanted = fields.overflow === '' ? overflow[0]! : fields.overflow;
    if (!overflow.includes(wanted as Overflow) && !(peer.isNode && wanted === 'dropOldest')) {
      throw new TrunklineError('OVERFLOW_NOT_ALLOWED', `overflow must be one of ${overflow.join(', ')}`);
    }
    return wanted as Overflow;
  }

  // The next three finish what is half done of ended sessions and streams, until there is room: a client that is back must
  // not be refused because of what its last session still has. They stand apart, as closures cost every request of the
  // method that has them.

  private subscriberLeaves(service: Service): boolean {
    const { maxSubscribers } = service.definition.limits;
    return this.hurry(() => service.subscribers < maxSubscribers);
  }

  private streamEnds(service: Service): boolean {
    const { maxStreams } = service.definition.limits;
    return this.hurry(() => service.streams < maxStreams);
  }

  private lineComesFree(): boolean {
    return this.hurry(() => !this.core.lines.full);
  }

  private hurry(hasRoom: () => boolean): boolean {
    this.core.massEvents.runUntil(hasRoom);
    return hasRoom();
  }

  private laneOptions(peer: Peer, service: Service, fields: payload.Request): LaneOptions {
    // it filters and chooses subscribers itself, whatever return handlers the service has
    if (peer.isNode) return PLAIN;
    const required = peer.principal.role.filter;
    const { returnHandlers, latestRate } = service.definition;
    const returnHandler = fields.returnHandler === '' ? returnHandlers[0]! : fields.returnHandler;
    if (!returnHandlers.includes(returnHandler)) {
      throw new TrunklineError('RETURN_HANDLER_NOT_ALLOWED', `return must be one of ${returnHandlers.join(', ')}`);
    }
    if (returnHandler === BROADCAST && fields.filter === '' && required === '') return PLAIN;
    const handler = service.returnHandler(returnHandler)!;
    // options that the return handler ignores must not split its lane
    const options = {
      group: returnHandler === 'broadcast' || returnHandler === 'latest' ? '' : fields.group,
      rate: returnHandler === 'broadcast' || returnHandler === 'group' ? 0 : fields.rate || latestRate,
    };
    const wrong = this.core.guard('return handler', () => handler.check?.(options), 'the return handler failed');
    if (wrong !== undefined) throw new TrunklineError('RETURN_HANDLER_NOT_ALLOWED', wrong);
    return { filter: this.filter(peer, fields.filter, required), returnHandler, variant: '', ...options };
  }

  /** @param required filter of the subscriber's role; empty: none */
  private filter(peer: Peer, text: string, required: string): Filter | undefined {
    const { filters } = this.core;
    const whole = joinFilters(filters, required, text);
    if (whole === '') return undefined;
    const filter = filters.acquire(whole);
    const { maxFilters = Number.POSITIVE_INFINITY } = this.limits;
    if (peer.hasRoomFor(filter, maxFilters)) return filter;
    filters.release(filter);
    throw peer.exceeded('filters', `the session has ${maxFilters} different filters`);
  }

  private enter(
    peer: Peer,
    service: Service,
    code: number,
    fields: payload.KeyedRequest,
    options: LaneOptions,
    overflow: Overflow,
  ): void {
    const stream = this.stream(service, code, fields.key, options);
    const other = stream.findLane(options)?.find(peer);
    // a lane sends each response once to a session, so a second overflow policy of the session needs a second lane
    const clash = other !== undefined && other.overflow !== overflow;
    const isGroup = service.returnHandler(options.returnHandler)?.snapshots === false;
    if (clash && isGroup) {
      // a second lane would be a second group, and responses would go to two of its members
      if (options.filter) this.core.filters.release(options.filter);
      const message = `the session is in the group ${options.group} with overflow ${other.overflow}`;
      throw new TrunklineError('OVERFLOW_NOT_ALLOWED', message);
    }
    const { request, start } = fields;
    if (service.placement !== undefined && start.sequence > stream.sequence && sameBytes(start.epoch, stream.epoch)) {
      service.placement.history.reached(stream, start.sequence);
    }
    // a request for which another node is asked counts there: the owner knows whether it shares
    if (stream.members > 0 || stream.served) service.totals.shared++;
    else if (service.placement?.isHere(code, fields.key) !== false) service.totals.opened++;
    // one whose handlers are behind must not hold up its equal
    const isSlow = other !== undefined && !isGroup && peer.slow?.get(other) !== undefined;
    const variant = isSlow ? aloneIn(request) : clash ? overflow : '';
    const lane = this.lane(stream, variant === '' ? options : { ...options, variant });
    const waits = stream.status === 'pending';
    const pending = waits ? lasting(start) : undefined;
    const existing = lane.find(peer);
    const member = existing ?? new StreamMember(peer, lane, overflow, request, pending);
    if (existing === undefined) {
      stream.join(member);
      if (lane.counts && member.takesPositions) this.follow(member);
    } else existing.addRequest(request, pending);
    peer.requests.set(request, member);
    if (stream.members === 1 && !stream.served) stream.assign();
    if (!waits) stream.answer(member, request, start);
    else if (stream.lastNotice !== '') this.registry.notices.join(stream, member, request);
  }

  /** The member goes on where its process was in the lane before. That session may not be known to be lost yet. */
  private follow(member: StreamMember): void {
    const { peer, lane } = member;
    for (const former of this.formerPeers.allBefore(peer)) {
      const place = lane.find(former);
      if (place === undefined) continue;
      member.follow(place);
      return;
    }
  }

  private lane(stream: Stream, options: LaneOptions): Lane {
    try {
      return stream.lane(options);
    } catch (error) {
      // the stream was opened for this request alone
      if (stream.members === 0 && !stream.served) stream.close();
      throw error;
    }
  }

  private stream(service: Service, code: number, params: string, options: LaneOptions): Stream {
    // A stream whose turn is still to come gets responses of the owner before, which the one who asks may have had elsewhere.
    if (service.placement !== undefined && this.core.massEvents.behind) {
      const late = this.registry.find(code, params);
      if (late !== undefined) service.placement.follow(late);
    }
    const lineFree = !this.core.lines.full || this.lineComesFree();
    const existing = this.registry.find(code, params);
    if (existing !== undefined && lineFree) return existing;
    const full = service.streams >= service.definition.limits.maxStreams && !this.streamEnds(service);
    if (full || !lineFree) {
      if (options.filter) this.core.filters.release(options.filter);
      throw new TrunklineError('LIMIT_EXCEEDED', `service ${service.definition.name} has too many streams`, {
        retryable: true,
      });
    }
    return this.registry.open(service, code, params);
  }
}

/** Copies the epoch, which is a view of a batch that is not kept. */
function lasting(start: payload.Start): payload.Start {
  return start.epoch.length === 0 ? start : { ...start, epoch: start.epoch.slice() };
}
