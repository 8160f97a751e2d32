import { payload, singleMessage, Type } from '@trunkline/proto/internal';
import type { Upstream } from '../../providers/upstream.js';
import { type GroupShare, SpecialLane } from '../../streams/delivery/lane.js';
import type { StreamMember } from '../../streams/delivery/member.js';
import type { StreamClusterState } from '../../streams/placement.js';
import type { Stream } from '../../streams/stream.js';
import { NodeProvider } from './node-provider.js';
import type { NodeRelay } from './node-relay.js';

interface MemberCount {
  readonly members: number;
  /** Number of those members that miss their heartbeats. */
  readonly unresponsive: number;
}

const NO_MEMBERS: MemberCount = { members: 0, unresponsive: 0 };

/**
 * Load-balances a stream's responses within subscriber groups that span several nodes. Every node receives all
 * responses but delivers only its share, so each response reaches exactly one group member. The stream's owner node
 * computes the shares from the member counts and sends them in order with the responses.
 */
export class GroupShares {
  /** Number of members that each subscriber group has on each other node. Used only on the stream's owner node. */
  private readonly counts = new Map<string, Map<StreamMember, MemberCount>>();
  /**
   * For each subscriber group, the share of the responses that this node delivers. A group without local members has an
   * entry too, so that a new member receives nothing until the stream's owner node has assigned it a share.
   */
  private readonly own = new Map<string, GroupShare>();

  /** The upstream subscription at the owner node, or undefined if this node is the owner. */
  private upstream: Upstream | undefined = undefined;

  constructor(
    private readonly stream: Stream,
    private readonly state: StreamClusterState,
  ) {
    this.upstream = stream.upstreams.find(({ provider }) => provider instanceof NodeProvider);
  }

  /**
   * Restarts the load balancing of subscriber groups after the stream's owner node has changed, and reports the member
   * counts to the new owner.
   */
  begin(upstream: Upstream | undefined): void {
    this.upstream = upstream;
    this.own.clear();
    for (const lane of this.stream.allLanes())
      if (lane instanceof SpecialLane && lane.isGroup) this.membersChanged(lane);
    for (const key of this.counts.keys()) this.divide(key);
  }

  /** Rebalances a subscriber group across nodes after a local member has joined, left, fallen silent or recovered. */
  membersChanged(lane: SpecialLane): void {
    const { upstream } = this;
    lane.share = this.own.get(lane.key);
    if (upstream === undefined) this.divide(lane.key);
    else {
      const { members, unresponsive } = presentIn(lane);
      (upstream.provider.relay as NodeRelay).sendMemberCount(upstream, lane.key, members, unresponsive);
    }
  }

  /**
   * Sets the share of the responses that this node delivers to a subscriber group, as assigned by the stream's owner
   * node.
   */
  take(key: string, share: GroupShare): void {
    if (share.all === share.members) this.own.delete(key);
    else this.own.set(key, share);
    const lane = this.stream.laneByKey(key);
    if (lane !== undefined) lane.share = this.own.get(key);
  }

  // ---- On the owner node ----

  /** Records the number of group members that another node has reported. */
  count(node: StreamMember, key: string, members: MemberCount): void {
    const counts = this.counts.get(key) ?? new Map<StreamMember, MemberCount>();
    this.counts.set(key, counts.set(node, members));
    this.divide(key);
  }

  nodesChanged(): void {
    for (const key of this.counts.keys()) this.divide(key);
  }

  private divide(key: string): void {
    const { code } = this.stream;
    const { nodes } = this.state;
    const local = presentIn(this.stream.laneByKey(key));
    const counts = new Map(nodes.map((node) => [node, this.counts.get(key)?.get(node) ?? NO_MEMBERS]));
    // If no member responds, all keep their shares, so that each response still waits for exactly one of them.
    const hasResponsive = [local, ...counts.values()].some(({ members, unresponsive }) => members > unresponsive);
    const weightOf = ({ members, unresponsive }: MemberCount) => (hasResponsive ? members - unresponsive : members);
    const here = weightOf(local);
    const all = [...counts.values()].reduce((sum, count) => sum + weightOf(count), here);
    if (all === 0) this.counts.delete(key);
    else this.counts.set(key, counts);
    this.take(key, { before: 0, members: here, all });
    let before = here;
    for (const [node, count] of counts) {
      const members = weightOf(count);
      const [request = 0] = node.requests();
      const bytes = payload.share.encode({ request, lane: key, before, members, all });
      node.sendControl(singleMessage({ type: Type.SHARE, code }, bytes));
      before += members;
    }
  }
}

function presentIn(lane: SpecialLane | undefined): MemberCount {
  const present = lane?.members.filter(({ counter }) => counter?.disconnected !== true) ?? [];
  return { members: present.length, unresponsive: present.filter(({ peer }) => peer.session.busy).length };
}
