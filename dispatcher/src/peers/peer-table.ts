import { PEER_TIMED_OUT, type Session, type TrunklineError, TurnoverMap } from '@trunkline/proto/internal';
import { NODE, type Principal } from '../access/access.js';
import type { LivePrincipal } from '../access/live-principals.js';
import type { Core } from '../core/core.js';
import { FormerPeers } from './former-peers.js';
import type { CreditHold } from './outbox/credit-hold.js';
import { Peer } from './peer.js';

/** Every plain HTTP request is a session, which would flood the log at the level `info`. */
const levelOf = ({ link }: Session) => (link.http === undefined ? 'info' : 'debug');

const SILENT_CONSUMER =
  'a silent consumer was disconnected, so its running jobs fail regardless of ackTimeout: if a job blocks its process, move it to a thread or raise session.patience';

/** Tracks all open sessions and recently lost sessions. */
export class PeerTable {
  /** Open sessions by the session ID used in views, logs and admin calls. */
  readonly present = new TurnoverMap<number, Peer>();
  readonly former: FormerPeers;
  private next = 1;

  constructor(
    private readonly core: Core,
    maxFilters: number | undefined,
    private readonly currentHold: () => CreditHold | undefined,
    /** Keeps the principal of a session current. */
    private readonly track: (peer: Peer, principal: Principal) => LivePrincipal,
  ) {
    this.former = new FormerPeers(core, maxFilters);
  }

  opened(session: Session): Peer {
    const { core } = this;
    const peer = new Peer(session, this.next++, core, this.currentHold);
    session.owner = peer;
    // A session that the dispatcher opened itself, such as one to a static provider, has no admission and is trusted.
    if (session.admission !== undefined) peer.login = this.track(peer, session.admission as Principal);
    // Cluster nodes are exempt from rate limits, because a node sends requests on behalf of all its subscribers.
    if (peer.principal.unlimited !== true) {
      const address = session.link.remoteAddress ?? '';
      if (session.link.http?.isCall !== true) peer.setQuotas(core.limits.quotasFor(address, peer.principal.name));
      if (peer.login !== undefined) peer.joinUser(core.users.find(peer.principal, address));
    }
    this.present.set(peer.id, peer);
    this.former.opened(peer);
    const fields = { session: peer.id, peer: peer.name, user: peer.principal.name, link: session.link.label };
    core.log[levelOf(session)](fields, 'session open');
    return peer;
  }

  closed(peer: Peer, reason: TrunklineError): void {
    const { endedSessions, log, stopping } = this.core;
    this.present.delete(peer.id);
    log[levelOf(peer.session)]({ session: peer.id, peer: peer.name, reason: reason.message }, 'session closed');
    if (peer.principal !== NODE && reason.message.startsWith(PEER_TIMED_OUT) && peer.hasUnacknowledged)
      log.warn({ session: peer.id, peer: peer.name, reason: reason.message }, SILENT_CONSUMER);
    endedSessions.set(reason.code, (endedSessions.get(reason.code) ?? 0) + 1);
    if (reason.code === 'SLOW_CONSUMER') this.core.failures.note('slow_subscriber', peer.name);
    else if (reason.code === 'LIMIT_EXCEEDED') this.core.failures.note('limit', reason.message);
    const returns = reason.retryable && !stopping;
    peer.isInterrupted ||= reason.code === 'SHUTTING_DOWN' && (stopping || peer.principal === NODE);
    peer.isInterrupted ||= peer.mayMoveUntil !== undefined && this.core.now() < peer.mayMoveUntil;
    if (reason.code === 'SESSION_LOST') {
      // A node reports a lost client with a BYE that is not retryable. Otherwise the node itself was lost.
      peer.isInterrupted ||= peer.principal === NODE ? reason.retryable : this.core.stalls.isRecent;
    }
    peer.close(reason.code === 'SESSION_LOST', returns);
    this.former.closed(peer, returns);
    // The user stays in the table until the session's subscriptions have been removed or remembered.
    this.core.bulkTasks.after(() => peer.user?.release());
  }
}
