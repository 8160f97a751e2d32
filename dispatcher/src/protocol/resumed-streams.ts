import type { Link } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { User } from '../core/users.js';
import { Peer } from '../peers/peer.js';
import { StreamMember } from '../streams/delivery/member.js';
import { isEpochOf } from '../streams/retained/ring-origin.js';

/**
 * Times for which a session that has replaced another cannot be replaced itself, in ms. A further step would take
 * longer than TCP needs to detect a dead connection.
 */
const GRACE_MS = [30_000, 120_000, 480_000, Number.POSITIVE_INFINITY];

interface Grace {
  /** Index in `GRACE_MS`. */
  readonly step: number;
  readonly since: number;
}

/**
 * Makes room for a resumed HTTP stream at a user's limit. The client's previous connection may be half-open, which TCP
 * takes about 15 minutes to detect. The event ID of an unfiltered stream names no session, so the oldest one on that
 * stream is closed. If it was alive, its client resumes in turn, and a growing grace period ends that cycle.
 */
export class ResumedStreams {
  private readonly graces = new WeakMap<Link, Grace>();

  constructor(private readonly core: Core) {}

  /** Closes at most one of the user's sessions in favor of the request on a link. */
  replace(user: User, link: Link): void {
    const resumed = link.http?.resumes;
    if (resumed === undefined || resumed.nonce.length > 0 || this.graces.has(link)) return;
    const now = this.core.now();
    for (const peer of user.sessions) {
      if (!(peer instanceof Peer) || !isHttpStream(peer, resumed.epoch)) continue;
      const step = nextStep(this.graces.get(peer.session.link), now);
      if (step === undefined) continue;
      this.graces.set(link, { step, since: now });
      peer.session.close('SESSION_LOST', 'the client has reconnected', true);
      return;
    }
  }
}

function isHttpStream({ session: { link }, requests }: Peer, epoch: Uint8Array): boolean {
  if (link.http === undefined || link.http.isCall === true) return false;
  const [member] = requests.values();
  return member instanceof StreamMember && isEpochOf(member.lane.stream, epoch);
}

/** Returns the step for the successor of a session, or undefined while the session is within its grace period. */
function nextStep(grace: Grace | undefined, now: number): number | undefined {
  if (grace === undefined) return 0;
  const periods = (now - grace.since) / GRACE_MS[grace.step]!;
  if (periods < 1) return undefined;
  // A replacement soon after the grace period suggests that a client has been waiting for it.
  return periods < 2 ? grace.step + 1 : 0;
}
