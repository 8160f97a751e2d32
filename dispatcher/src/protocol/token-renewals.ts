import { payload, reportFault, TrunklineError, Type } from '@trunkline/proto/internal';
import type { Authenticator, AuthResult } from '../access/authenticator.js';
import { reportedUser } from '../access/user-name.js';
import type { Peer } from '../peers/peer.js';

const MAX_U32 = 2 ** 32 - 1;

/** Tells clients when their token expires, and replaces the token of an open session (PROTOCOL.md §25). */
export class TokenRenewals {
  /** The peers whose new token is being verified. */
  private readonly verifying = new WeakSet<Peer>();

  /** @param date Returns the time in milliseconds since the Unix epoch. */
  constructor(
    private readonly authenticator: Authenticator,
    private readonly date: () => number,
  ) {}

  opened(peer: Peer): void {
    if (peer.principal.expires !== undefined && peer.session.peerHas('renew')) this.sendExpiry(peer);
  }

  /** Handles RENEW. A renewal counts as a new session for the rate limits, because it costs as much to verify. */
  receive(peer: Peer, batch: Uint8Array, at: number): void {
    const { session, core, principal } = peer;
    if (peer.login === undefined) {
      session.countFault('unexpected');
      return;
    }
    const renew = session.decode(payload.renew, batch, at);
    // A RENEW that arrives during a verification is a duplicate, because clients wait for the reply.
    if (renew === undefined || this.verifying.has(peer)) return;
    const quotas = core.limits.quotasFor(session.link.remoteAddress ?? '', principal.name);
    const found =
      core.limits.count('sessions', quotas, peer) ??
      this.authenticator.identify(renew.token, peer.name, session.link.label);
    this.verifying.add(peer);
    Promise.resolve(found)
      .then((result) => this.verified(peer, result))
      .catch((error) => reportFault(core.context.onFault, error));
  }

  private verified(peer: Peer, found: AuthResult): void {
    this.verifying.delete(peer);
    if (peer.session.state !== 'open') return;
    if (found instanceof TrunklineError) {
      this.sendExpiry(peer, found);
      return;
    }
    const user = reportedUser(found);
    const isOtherUser = peer.session.peerHas('identity') && user !== reportedUser(peer.principal);
    if (!isOtherUser && peer.login!.renew(found)) this.sendExpiry(peer);
    else {
      peer.core.audit.note(peer.subject, 'renew', found.name, 'FORBIDDEN');
      const advice = user.startsWith('claims-') ? ', or "access.jwt.user" must name the claim that has the user' : '';
      const refusal = new TrunklineError('FORBIDDEN', `the new token belongs to a different user${advice}`);
      this.sendExpiry(peer, refusal, isOtherUser ? user : '');
    }
  }

  private sendExpiry({ session, principal: { expires } }: Peer, refusal?: TrunklineError, user = ''): void {
    // A renewal that reduces the client's permissions may have closed the session.
    if (session.state !== 'open') return;
    const remainingMs = expires === undefined ? 0 : Math.min(MAX_U32, Math.max(1, Math.floor(expires - this.date())));
    const fields = { remainingMs, code: refusal?.code ?? '', message: refusal?.message ?? '', user };
    session.send({ type: Type.EXPIRY }, payload.expiry.encode(fields));
  }
}
