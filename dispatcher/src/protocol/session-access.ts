import type { Principal } from '../access/access.js';
import type { PrincipalHolder } from '../access/live-principals.js';
import type { AccessRole } from '../access/role.js';
import type { Peer } from '../peers/peer.js';
import { endOne } from '../streams/delivery/announcements.js';
import { groupOf } from '../streams/delivery/lane.js';
import { StreamMember } from '../streams/delivery/member.js';

/** Applies changed permissions to an open session. */
export class SessionAccess implements PrincipalHolder {
  constructor(private readonly peer: Peer) {}

  accessRevoked(reason: string): void {
    this.peer.revoke(reason);
  }

  /** Ends the subscriptions that are no longer permitted. A change that affects anything else closes the session. */
  permissionsChanged({ role: before }: Principal): void {
    const { peer } = this;
    const { role } = peer.principal;
    const members = new Set([...peer.requests.values()].filter((each) => each instanceof StreamMember));
    const gone = [...members].filter((member) => !role.allowsStream(member.code, member.params, groupIn(member)));
    for (const member of gone) members.delete(member);
    const isRefiltered = [...members].some((member) => streamFilter(before, member) !== streamFilter(role, member));
    if (isRefiltered || this.affectsProvider(before, role) || this.affectsConsumers(before, role)) {
      this.accessRevoked('the role has changed');
      return;
    }
    peer.core.bulkTasks.each(gone.values(), (member) => {
      if (member.left || peer.session.state !== 'open') return;
      const { code, message } = role.allowsStream(member.code, member.params)
        ? peer.forbiddenGroup('subscribe', member.code, member.lane.options.group)
        : peer.forbidden('subscribe', member.code);
      endOne(member, { code, message });
    });
  }

  private affectsProvider(before: AccessRole, now: AccessRole): boolean {
    if (this.peer.provider === undefined) return false;
    return JSON.stringify(before.codes('provide')) !== JSON.stringify(now.codes('provide'));
  }

  /** A consumer of code 0 is a live admin view, which was set up for the previous role. */
  private affectsConsumers(before: AccessRole, now: AccessRole): boolean {
    return [...this.peer.consumers.values()].some(
      ({ code, groupName }) =>
        code === 0 ||
        !now.allowsQueue(code, groupName) ||
        before.filterFor('consume', code, '', groupName) !== now.filterFor('consume', code, '', groupName),
    );
  }
}

const groupIn = ({ lane }: StreamMember) => groupOf(lane.options, lane.isGroup);

/** Returns the filter that a role imposes on a subscription. */
function streamFilter(role: AccessRole, member: StreamMember): string {
  return role.filterFor('subscribe', member.code, member.params, groupIn(member));
}
