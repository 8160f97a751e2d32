import type { Link, payload, TrunklineError } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import type { AuditSubject } from '../access/audit.js';
import type { AccessRole, RoleLimit } from '../access/role.js';
import type { Core } from '../core/core.js';
import { StreamUsage, type User } from '../core/users.js';
import type { Filter } from '../filters/index.js';
import type { FormerPeers } from '../peers/former-peers.js';
import { Peer } from '../peers/peer.js';
import { StreamMember } from '../streams/delivery/member.js';
import { dropIdle } from '../streams/linger.js';
import type { Stream } from '../streams/stream.js';
import { hasRoomForFilter, ownFiltersOf } from './own-filters.js';
import { ResumedStreams } from './resumed-streams.js';

const LIMITED = {
  maxSessions: 'sessions',
  maxSubscriptions: 'subscriptions',
  maxStreams: 'streams',
  maxFilters: 'filters',
} as const;
type CountedLimit = keyof typeof LIMITED;

function describe({ name }: Principal, setting: CountedLimit, { max, role }: RoleLimit): string {
  const who = name === '' ? 'this address' : `the user ${JSON.stringify(name)}`;
  const source = `"limits.${setting}" of the role ${JSON.stringify(role)}`;
  return `${who} has reached the limit of ${max} ${LIMITED[setting]} (${source})`;
}

/** Closes the user's unresponsive sessions that `counts` selects, until `hasRoom` returns true. */
function closeUnresponsive(user: User, hasRoom: () => boolean, counts: (peer: Peer) => boolean): void {
  for (const peer of user.unresponsive ?? []) {
    if (hasRoom()) return;
    if (!(peer instanceof Peer) || !counts(peer)) continue;
    peer.session.close('SESSION_LOST', 'the session is unresponsive, and its user has reached a limit', true);
  }
}

/**
 * Returns an error if the client's role allows no further session or AMQP connection. The caller must count an admitted
 * session in the same synchronous step.
 * @param closeReplaced Closes the sessions that the new one replaces.
 */
export function refuseSession(
  core: Core,
  principal: Principal,
  client: { readonly address: string; readonly label: string; readonly closeReplaced?: (user: User) => void },
): TrunklineError | undefined {
  const { name, role } = principal;
  const limit = role.limit('maxSessions');
  if (limit === undefined) return undefined;
  const user = core.users.find(principal, client.address);
  const hasRoom = () => user.sessions.size < limit.max;
  if (!hasRoom()) client.closeReplaced?.(user);
  closeUnresponsive(user, hasRoom, () => true);
  if (hasRoom()) return undefined;
  const subject: AuditSubject = { session: 0, name, role: role.name, address: client.label };
  return core.limits.exceeded('sessions', subject, describe(principal, 'maxSessions', limit));
}

interface SubscriptionTerms {
  readonly code: number;
  readonly params: string;
  readonly group: string | undefined;
  /** The filters of the role and the client together, and whether the client has given one. */
  readonly filter: Filter | undefined;
  readonly isOwnFilter: boolean;
}

/** Enforces the limits that roles set per user. A user's own dead sessions and idle subscriptions yield first. */
export class UserLimits {
  private readonly resumed: ResumedStreams;

  constructor(
    private readonly core: Core,
    private readonly formerPeers: FormerPeers,
  ) {
    this.resumed = new ResumedStreams(core);
  }

  refuseHello({ previous }: payload.Hello, link: Link, principal: Principal): TrunklineError | undefined {
    if (!principal.role.hasLimits) return undefined;
    const closeReplaced = (user: User) => {
      this.formerPeers.closeNamed(link.http?.resumes?.nonce ?? previous, principal);
      this.resumed.replace(user, link);
    };
    return refuseSession(this.core, principal, { address: link.remoteAddress ?? '', label: link.label, closeReplaced });
  }

  /** @throws TrunklineError LIMIT_EXCEEDED */
  admitConsumer(peer: Peer, code: number, { request, group, filter, selector = '' }: payload.Request): void {
    const { role } = peer.principal;
    if (!role.hasLimits) return;
    const granting = role.granting('consume', code, '', group || undefined);
    this.admitOne(peer, role.limit('maxSubscriptions', granting));
    const text = [filter, selector].filter((each) => each.trim() !== '').join('\n');
    if (text !== '') this.admitFilter(peer, text, granting);
    ownFiltersOf(peer).consumerJoins(request, text);
  }

  /**
   * @param find Returns the requested stream, if it is open.
   * @throws TrunklineError LIMIT_EXCEEDED
   */
  admitSubscription(
    peer: Peer,
    { code, params, group, filter, isOwnFilter }: SubscriptionTerms,
    find: () => Stream | undefined,
  ): void {
    const { role } = peer.principal;
    const granting = role.granting('subscribe', code, params, group);
    this.admitOne(peer, role.limit('maxSubscriptions', granting));
    if (filter !== undefined && isOwnFilter) this.admitFilter(peer, filter.text, granting);
    else if (filter !== undefined) ownFiltersOf(peer).exempt(filter.text);
    const limit = role.limit('maxStreams', granting);
    if (limit === undefined) return;
    const usage = streamUsage(peer.user!);
    const needed = () => usage.active.size + (usage.active.has(find()!) ? 0 : 1);
    if (!usage.active.has(find()!)) this.require(peer, 'maxStreams', limit, () => needed() <= limit.max);
    usage.keepLingering(limit.max - needed(), find()?.linger);
  }

  private admitFilter(peer: Peer, text: string, granting: readonly AccessRole[]): void {
    const { role } = peer.principal;
    const limit = role.limit('maxFilters', granting);
    if (limit === undefined) return;
    // A retry could never succeed.
    if (limit.max === 0) throw role.refusal('may not use filters, because its "limits.maxFilters" is 0');
    this.require(peer, 'maxFilters', limit, () => hasRoomForFilter(peer.user!, text, limit.max));
  }

  private admitOne(peer: Peer, limit: RoleLimit | undefined): void {
    if (limit !== undefined) this.require(peer, 'maxSubscriptions', limit, () => peer.user!.subscriptions < limit.max);
  }

  private require(peer: Peer, setting: CountedLimit, limit: RoleLimit, hasRoom: () => boolean): void {
    if (hasRoom()) return;
    const user = peer.user!;
    const isCleanedUp = () => {
      if (!hasRoom()) this.core.bulkTasks.runUntil(hasRoom);
      return hasRoom();
    };
    this.formerPeers.closeReplaced(peer);
    // Another session on the same stream does not count toward `maxStreams`.
    if (setting === 'maxSubscriptions') this.resumed.replace(user, peer.session.link);
    for (const member of user.idle ?? []) {
      if (isCleanedUp()) return;
      if (member instanceof StreamMember) dropIdle(member);
    }
    closeUnresponsive(user, isCleanedUp, (other) => other !== peer && other.subscriptions > 0);
    if (!isCleanedUp()) throw peer.exceeded(LIMITED[setting], describe(peer.principal, setting, limit));
  }
}

/**
 * Whether a read without a session stays within the user's limits, as if it opened a session and subscribed. If so, the
 * user's oldest lingering streams make room for it.
 */
export function admitRead(
  core: Core,
  { principal, address }: { readonly principal: Principal; readonly address: string },
  { code, params }: { readonly code: number; readonly params: string },
  stream: Stream | undefined,
): boolean {
  const { role } = principal;
  if (!role.hasLimits) return true;
  const user = core.users.find(principal, address);
  const granting = role.granting('subscribe', code, params);
  const isBelow = (count: number, limit: RoleLimit | undefined) => limit === undefined || count < limit.max;
  if (!isBelow(user.sessions.size, role.limit('maxSessions'))) return false;
  if (!isBelow(user.subscriptions, role.limit('maxSubscriptions', granting))) return false;
  const limit = role.limit('maxStreams', granting);
  if (limit === undefined) return true;
  const usage = streamUsage(user);
  const needed = usage.active.size + (usage.active.has(stream!) ? 0 : 1);
  if (needed > limit.max) return false;
  usage.keepLingering(limit.max - needed, stream?.linger);
  if (stream?.members === 0 && !stream.pinned) stream.linger?.charge(usage);
  return true;
}

/** Returns the user's streams. Counting starts at the first request that has a limit, so other users pay nothing. */
function streamUsage(user: User): StreamUsage {
  if (user.streams !== undefined) return user.streams;
  const usage = new StreamUsage(user);
  user.streams = usage;
  for (const peer of user.sessions) {
    if (!(peer instanceof Peer)) continue;
    peer.streams = usage;
    for (const member of new Set(peer.requests.values())) {
      if (member instanceof StreamMember) usage.count(member.lane.stream, 1);
    }
  }
  return usage;
}
