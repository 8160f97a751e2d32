import type { Principal } from '../access/access.js';
import type { PrincipalHolder } from '../access/live-principals.js';
import type { AccessRole } from '../access/role.js';
import type { Peer } from '../peers/peer.js';
import { endOne } from '../streams/announcements.js';
import { StreamMember } from '../streams/member.js';

/** Applies changed permissions to an open session. */
export class SessionAccess implements PrincipalHolder {
  constructor(private readonly peer: Peer) {}

  /** The close is retryable, so that the client reconnects with its current credentials and resumes. */
  accessRevoked(reason: string): void {
    const { session, core, subject } = this.peer;
    // Do not close a session that is already shutting down, so that its last messages are still processed.
    if (session.state !== 'open') return;
    core.audit.note(subject, 'revoke', reason, 'UNAUTHENTICATED');
    session.close('UNAUTHENTICATED', reason, true);
  }

  /** Ends the subscriptions that are no longer permitted. A change that affects anything else closes the session. */
  permissionsChanged({ role: before }: Principal): void {
    const { peer } = this;
    const { role } = peer.principal;
    const members = new Set([...peer.requests.values()].filter((each) => each instanceof StreamMember));
    const gone = [...members].filter(({ code, params }) => !role.allowsStream(code, params));
    for (const member of gone) members.delete(member);
    const isRefiltered = [...members].some(({ code, params }) =>
      changesFilter(before, role, 'subscribe', code, params),
    );
    if (isRefiltered || this.affectsProvider(before, role) || this.affectsConsumers(before, role)) {
      this.accessRevoked('the role has changed');
      return;
    }
    peer.core.bulkTasks.each(gone.values(), (member) => {
      if (member.left || peer.session.state !== 'open') return;
      const { code, message } = peer.forbidden('subscribe', member.code);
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
      ({ code }) => code === 0 || !now.allows('consume', code) || changesFilter(before, now, 'consume', code),
    );
  }
}

function changesFilter(
  before: AccessRole,
  now: AccessRole,
  verb: 'subscribe' | 'consume',
  code: number,
  params = '',
): boolean {
  return before.filterFor(verb, code, params) !== now.filterFor(verb, code, params);
}
