import { OFFSET, payload, readU32, type Session, sameBytes, TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { FormerPeers } from '../peers/former-peers.js';
import type { Peer } from '../peers/peer.js';
import type { Lane, LaneOptions } from '../streams/lane.js';
import type { StreamMember } from '../streams/member.js';
import type { Registry } from '../streams/registry.js';
import type { Service } from '../streams/services.js';
import type { Stream } from '../streams/stream.js';
import { type Admission, ClientAdmission, type SubscriptionLimits } from './admission.js';
import { aloneIn } from './flow.js';

/** The dispatcher keeps the epoch of a waiting REQUEST, so its length is bounded. Bytes. */
const MAX_EPOCH = 64;
/** The same for the name of a group, characters. */
const MAX_GROUP = 256;

/** Handles REQUEST and CANCEL of subscribers. */
export class Subscriptions {
  private readonly clients: ClientAdmission;

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly formerPeers: FormerPeers,
    limits: SubscriptionLimits,
  ) {
    this.clients = new ClientAdmission(core, limits);
  }

  /**
   * Handles a REQUEST. It is answered once: REFUSED at once, or ACCEPTED when the stream has a provider's answer (rule
   * 2).
   */
  request(peer: Peer, batch: Uint8Array, at: number, admission: Admission = this.clients): void {
    const fields = peer.decodeRequest(payload.keyedRequest, batch, at);
    if (fields === undefined) return;
    this.core.counters.requests++;
    const code = readU32(batch, at + OFFSET.code);
    try {
      this.subscribe(peer, code, fields, admission);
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

  private subscribe(peer: Peer, code: number, fields: payload.KeyedRequest, admission: Admission): void {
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
    this.enter(peer, service, code, fields, admission);
  }

  // The next two methods finish the cleanup of closed sessions and streams until there is capacity, so that a reconnecting
  // client is not refused because of its previous session. They are separate because a closure slows down every request.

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

  private enter(peer: Peer, service: Service, code: number, fields: payload.KeyedRequest, admission: Admission): void {
    const overflow = admission.admit(peer, service, code, fields);
    const options = admission.laneOptions(peer, service, fields);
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
    const member = existing ?? new admission.Member(peer, lane, overflow, request, pending);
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
