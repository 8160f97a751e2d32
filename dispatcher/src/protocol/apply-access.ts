import type { Authenticator } from '../access/authenticator.js';
import type { AccessRole } from '../access/role.js';
import type { Peer } from '../peers/peer.js';
import { StreamMember } from '../streams/member.js';

/**
 * Rechecks a session's permissions after a reload, and ends the subscriptions that are no longer permitted. Some
 * changes close the session instead, so that the client authenticates again: an invalid token, a changed mandatory
 * filter, or a changed access role of a provider or consumer.
 */
export function applyAccess(peer: Peer, authenticator: Authenticator): void {
  // Static providers come from the configuration and are trusted.
  if (peer.provider?.address !== undefined) return;
  const before = peer.principal.role;
  const now = authenticator.identifyAgain(peer.principal);
  if (now === undefined) {
    peer.session.close('UNAUTHENTICATED', 'the configuration has changed', true);
    return;
  }
  peer.principal = now;
  if (sameRole(before, now.role)) return;
  if (peer.provider !== undefined || peer.consumers.size > 0 || before.filter !== now.role.filter) {
    peer.session.close('UNAUTHENTICATED', 'the role has changed', true);
    return;
  }
  const gone = new Set<StreamMember>();
  for (const subscriber of peer.requests.values()) {
    if (subscriber instanceof StreamMember && !now.role.allows('subscribe', subscriber.code)) gone.add(subscriber);
  }
  peer.core.bulkTasks.each(gone.values(), (member) => {
    if (member.left || peer.session.state !== 'open') return;
    const { code, message } = peer.forbidden('subscribe', member.code);
    member.lane.stream.endFor(member, { code, message });
  });
}

function sameRole(a: AccessRole, b: AccessRole): boolean {
  return a === b || JSON.stringify(a.definition) === JSON.stringify(b.definition);
}
