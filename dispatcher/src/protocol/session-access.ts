import { payload, Type } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import type { Revocation } from '../access/audit.js';
import type { PrincipalHolder } from '../access/live-principals.js';
import type { AccessRole } from '../access/role.js';
import { reportedUser } from '../access/user-name.js';
import type { Peer } from '../peers/peer.js';
import { needsUser } from '../routing/service.js';
import { unknownOutcome } from '../streams/commands/command.js';
import { revoke } from '../streams/delivery/announcements.js';
import { groupOf } from '../streams/delivery/lane.js';
import { StreamMember } from '../streams/delivery/member.js';

/** Applies changed permissions to an open session. */
export class SessionAccess implements PrincipalHolder {
  constructor(private readonly peer: Peer) {}

  accessRevoked(revocation: Revocation): void {
    this.peer.revoke(revocation);
  }

  kick(reason: string): boolean {
    this.peer.session.close('KICKED', reason);
    return true;
  }

  userChanged(): void {
    const { session, principal } = this.peer;
    // The client would otherwise close at its next reconnect, long after the reload that has caused it.
    if (session.state === 'open' && session.peerHas('identity'))
      session.send({ type: Type.EXPIRY }, payload.expiry.encode({ user: reportedUser(principal) }));
    const message = 'the service depends on the user, and a reload has changed the name of the client: subscribe again';
    for (const member of subscriptionsOf(this.peer)) {
      if (dependsOnUser(member)) forbid(member, message);
    }
  }

  /** Ends the subscriptions that are no longer permitted. A change that affects anything else closes the session. */
  permissionsChanged({ role: before }: Principal): void {
    const { peer } = this;
    const { role } = peer.principal;
    const { forbidden, closes } = judgeRole(peer, before, role, ({ lane }) => lane.stream.state.hasOlderParams);
    if (closes) {
      this.accessRevoked({ reason: 'the role has changed' });
      return;
    }
    peer.core.bulkTasks.each(forbidden.values(), (member) => {
      if (member.left || peer.session.state !== 'open') return;
      peer.core.claimWarnings.check(peer.principal, member);
      const { message } = role.allowsStream(member.code, member.params)
        ? peer.forbiddenGroup('subscribe', member.code, member.lane.options.group)
        : peer.forbidden('subscribe', member.code);
      forbid(member, message);
    });
  }
}

export const dependsOnUser = ({ lane }: StreamMember): boolean => needsUser(lane.stream.service.definition);

function forbid(member: StreamMember, message: string): void {
  revoke(member, member.lane.stream.command === undefined ? { code: 'FORBIDDEN', message } : unknownOutcome(message));
}

/** What another role means for a session. */
interface Verdict {
  readonly permitted: readonly StreamMember[];
  /** The subscriptions that the role does not permit. */
  readonly forbidden: readonly StreamMember[];
  /**
   * The subscriptions that fail a `restrict` rule with the defaults of an earlier params schema. Only the client knows
   * which params it gave, so it has to request them again.
   */
  readonly undecided: readonly StreamMember[];
  /** Whether the session must close, so that the client resumes what is still permitted. */
  readonly closes: boolean;
}

/** Decides for both a reload and its plan. */
export function judgeRole(
  peer: Peer,
  before: AccessRole,
  role: AccessRole,
  hasOlderParams: (member: StreamMember) => boolean,
): Verdict {
  const forbidden: StreamMember[] = [];
  const undecided: StreamMember[] = [];
  const permitted: StreamMember[] = [];
  for (const member of subscriptionsOf(peer)) {
    const { code, params } = member;
    if (role.allowsStream(code, params, groupIn(member))) permitted.push(member);
    else if (hasOlderParams(member) && role.allows('subscribe', code) && !role.allowsStream(code, params))
      undecided.push(member);
    else forbidden.push(member);
  }
  const isRefiltered = permitted.some((member) => streamFilter(before, member) !== streamFilter(role, member));
  const closes =
    isRefiltered || undecided.length > 0 || affectsProvider(peer, before, role) || affectsConsumers(peer, before, role);
  return { permitted, forbidden, undecided, closes };
}

export const subscriptionsOf = ({ requests }: Peer): Set<StreamMember> =>
  new Set([...requests.values()].filter((each) => each instanceof StreamMember));

function affectsProvider({ provider }: Peer, before: AccessRole, now: AccessRole): boolean {
  return provider !== undefined && JSON.stringify(before.codes('provide')) !== JSON.stringify(now.codes('provide'));
}

/** A consumer of code 0 is a live admin view, which was set up for the previous role. */
function affectsConsumers({ consumers }: Peer, before: AccessRole, now: AccessRole): boolean {
  return [...consumers.values()].some(
    ({ code, groupName }) =>
      code === 0 ||
      !now.allowsQueue(code, groupName) ||
      before.filterFor('consume', code, '', groupName) !== now.filterFor('consume', code, '', groupName),
  );
}

const groupIn = ({ lane }: StreamMember) => groupOf(lane.options, lane.isGroup);

/** Returns the filter that a role imposes on a subscription. */
function streamFilter(role: AccessRole, member: StreamMember): string {
  return role.filterFor('subscribe', member.code, member.params, groupIn(member));
}
