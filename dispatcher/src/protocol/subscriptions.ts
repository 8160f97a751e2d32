import { OFFSET, payload, readU32, type Session, sameBytes, TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { FormerPeers } from '../peers/former-peers.js';
import type { Peer } from '../peers/peer.js';
import type { Lane, LaneOptions } from '../streams/lane.js';
import { StreamMember } from '../streams/member.js';
import type { Registry } from '../streams/registry.js';
import type { Service } from '../streams/services.js';
import type { Stream } from '../streams/stream.js';
import { type Admission, ClientAdmission, type SubscriptionLimits } from './admission.js';
import { dedicatedVariant } from './flow.js';

/**
 * Maximum length of the epoch (the ID of a stream's sequence numbering) in a REQUEST, in bytes. The limit bounds the
 * memory of pending requests.
 */
const MAX_EPOCH = 64;
/** Maximum length of a group name, in characters. */
const MAX_GROUP = 256;

/** Handles REQUEST and CANCEL from subscribers. */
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
   * Handles a REQUEST. Replies with REFUSED immediately, or with ACCEPTED once a provider has answered (protocol rule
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
    if (request === 0) throw new TrunklineError('REQUEST_INVALID', 'the request ID must not be 0');
    if (start.epoch.length > MAX_EPOCH) throw new TrunklineError('REQUEST_INVALID', 'the epoch is too long');
    if (fields.group.length > MAX_GROUP) throw new TrunklineError('REQUEST_INVALID', 'the group name is too long');
    const known = peer.requests.get(request);
    if (known?.repeat(request, code, fields.key)) return;
    if (known instanceof StreamMember && known.code === code) {
      if (known.repeat(request, code, admission.streamParams(known.lane.stream.service, fields))) return;
    }
    if (known !== undefined || peer.consumers.has(request)) {
      throw new TrunklineError('REQUEST_INVALID', `request ID ${request} is already in use`);
    }
    peer.authorize('subscribe', code);
    const service = this.registry.service(code);
    if (service === undefined) throw admission.unknownService(code, fields);
    // Reject a queue consumer, which would otherwise wait forever for deliveries from a live service.
    if (fields.window > 0 && peer.session.peerFeatures.includes('verbs')) {
      throw new TrunklineError(
        'OPTION_INVALID',
        `${code} is a live service: read it with subscribe() or trunkline sub`,
      );
    }
    fields.key = admission.streamParams(service, fields);
    this.enter(peer, service, code, fields, admission);
  }

  // The next two methods finish the cleanup of closed sessions and streams until a limit is no longer reached.
  // Otherwise a reconnecting client could be refused because its previous session still counts. They are separate
  // methods because allocating their closures in the caller would slow down every request.

  private reclaimStream(service: Service): boolean {
    const { maxStreams } = service.definition.limits;
    return this.reclaimUntil(() => service.streams < maxStreams);
  }

  private reclaimLine(): boolean {
    return this.reclaimUntil(() => !this.core.lines.full);
  }

  private reclaimUntil(hasCapacity: () => boolean): boolean {
    this.core.bulkTasks.runUntil(hasCapacity);
    return hasCapacity();
  }

  private enter(peer: Peer, service: Service, code: number, fields: payload.KeyedRequest, admission: Admission): void {
    const overflow = admission.admit(peer, service, code, fields);
    const options = admission.laneOptions(peer, service, fields, code);
    const stream = this.stream(service, code, fields.key, options);
    const other = stream.findLane(options)?.find(peer);
    // Identical requests of one session share a subscription. A request with a different overflow policy needs a
    // separate subscription.
    const clash = other !== undefined && other.overflow !== overflow;
    const isGroup = service.returnHandler(options.returnHandler)?.snapshots === false;
    if (clash && isGroup) {
      // The session is already in this subscriber group with another overflow policy, so refuse the request. A separate
      // subscription would form a second group, and each response would be delivered twice.
      if (options.filter) this.core.filters.release(options.filter);
      const message = `the session is already in group ${options.group} with overflow ${other.overflow}`;
      throw new TrunklineError('OVERFLOW_NOT_ALLOWED', message);
    }
    const { request, start } = fields;
    if (service.placement !== undefined && start.sequence > stream.sequence && sameBytes(start.epoch, stream.epoch)) {
      service.placement.history.reached(stream, start.sequence);
    }
    // Count a new stream only if this node owns it. For a stream owned by another cluster node, only that node knows
    // whether the stream is really new.
    if (stream.members > 0 || stream.served || service.answers?.has(stream)) service.totals.shared++;
    else if (service.placement?.isHere(code, fields.key) !== false) service.totals.opened++;
    // Do not join a throttled subscription of the same session, which would slow down the new request.
    const isSlow = other !== undefined && !isGroup && peer.slow?.get(other) !== undefined;
    // Filling in default params can make two different requests of a relay identical, but the relay still needs a
    // separate subscription for each.
    const isSeparate = isSlow || (other !== undefined && !isGroup && admission === this.clients && peer.isDownstream);
    const variant = isSeparate ? dedicatedVariant(request) : clash ? overflow : '';
    const lane = this.lane(stream, variant === '' ? options : { ...options, variant });
    const waits = stream.status === 'pending';
    const pending = waits ? copyStart(start) : undefined;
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

  /**
   * Carries a subscription's delivery count over from the client's previous session, even if the dispatcher has not yet
   * noticed that the previous session is lost.
   */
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
      // Close the stream if it was opened only for this request.
      if (stream.members === 0 && !stream.served) stream.close();
      throw error;
    }
  }

  private stream(service: Service, code: number, params: string, options: LaneOptions): Stream {
    // If streams are still being reassigned between nodes, move this stream to its new owner node before adding the
    // subscriber. Otherwise the subscriber could receive duplicate responses.
    if (service.placement !== undefined && this.core.bulkTasks.behind) {
      const late = this.registry.find(code, params);
      if (late !== undefined) service.placement.follow(late);
    }
    const lineFree = !this.core.lines.full || this.reclaimLine();
    const existing = this.registry.find(code, params);
    if (existing !== undefined && lineFree) return existing;
    const full = service.streams >= service.definition.limits.maxStreams && !this.reclaimStream(service);
    if (full || !lineFree) {
      if (options.filter) this.core.filters.release(options.filter);
      throw new TrunklineError('LIMIT_EXCEEDED', `service ${service.definition.name} has too many streams`, {
        retryable: true,
      });
    }
    return this.registry.open(service, code, params);
  }
}

/** Copies the epoch, so that a pending request does not reference the batch in which it arrived. */
function copyStart(start: payload.Start): payload.Start {
  return start.epoch.length === 0 ? start : { ...start, epoch: start.epoch.slice() };
}
