import type { Session, TrunklineError } from '@trunkline/proto';
import { ANYBODY, type Principal } from '../access/access.js';
import type { Core } from '../core/core.js';
import { Expiry } from './expiry.js';
import { FormerPeers } from './former-peers.js';
import type { CreditHold } from './outbox/credit-hold.js';
import { Peer } from './peer.js';

/** Tracks all open sessions and recently lost sessions. */
export class PeerTable {
  /** Open sessions by the session ID used in views, logs and admin calls. */
  readonly present = new Map<number, Peer>();
  readonly former: FormerPeers;
  private next = 1;

  constructor(
    private readonly core: Core,
    private readonly currentHold: () => CreditHold | undefined,
    /** Returns the wall-clock time, in ms since the Unix epoch. */
    private readonly date: () => number,
  ) {
    this.former = new FormerPeers(core);
  }

  opened(session: Session): Peer {
    const { core } = this;
    const peer = new Peer(session, this.next++, core, this.currentHold);
    session.owner = peer;
    peer.principal = (session.admission as Principal | undefined) ?? ANYBODY;
    const { expires } = peer.principal;
    // Cluster nodes are exempt from rate limits, because a node sends requests on behalf of all its subscribers.
    if (peer.principal.unlimited !== true) {
      peer.setQuotas(core.limits.quotasFor(session.link.remoteAddress ?? '', peer.principal.name));
    }
    if (expires !== undefined) peer.expiry = new Expiry(session, core, expires - this.date());
    this.present.set(peer.id, peer);
    this.former.opened(peer);
    core.log.info({ session: peer.id, peer: peer.name, link: session.link.label }, 'session open');
    return peer;
  }

  closed(peer: Peer, reason: TrunklineError): void {
    const { endedSessions, log, stopping } = this.core;
    this.present.delete(peer.id);
    log.info({ session: peer.id, peer: peer.name, reason: reason.message }, 'session closed');
    endedSessions.set(reason.code, (endedSessions.get(reason.code) ?? 0) + 1);
    const returns = reason.retryable && !stopping;
    peer.close(reason.code === 'SESSION_LOST', returns);
    this.former.closed(peer, returns);
  }
}
