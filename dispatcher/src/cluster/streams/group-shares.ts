import { payload, singleMessage, Type } from '@trunkline/proto';
import type { Upstream } from '../../providers/upstream.js';
import { type GroupShare, SpecialLane } from '../../streams/lane.js';
import type { StreamMember } from '../../streams/member.js';
import type { StreamClusterState } from '../../streams/placement.js';
import type { Stream } from '../../streams/stream.js';
import { NodeProvider } from './node-provider.js';
import type { NodeRelay } from './node-relay.js';

/**
 * The groups of one stream, whose members may be at several nodes. Every node gets all responses. The owner hears how many members
 * each has, and tells them between two responses which part is theirs from there on: so each response goes to one member.
 */
export class GroupShares {
  /** At the owner, by the key of the lane: how many members each other node has. */
  private readonly counts = new Map<string, Map<StreamMember, number>>();
  /** The part of this node, also of groups that have no member here: who joins one gets nothing until the owner knows. */
  private readonly own = new Map<string, GroupShare>();

  /** Towards the owner; undefined: that is this node. */
  private upstream: Upstream | undefined = undefined;

  constructor(
    private readonly stream: Stream,
    private readonly state: StreamClusterState,
  ) {
    this.upstream = stream.upstreams.find(({ provider }) => provider instanceof NodeProvider);
  }

  /** The stream is asked for anew, here or at another node. What was said before holds no more. */
  begin(upstream: Upstream | undefined): void {
    this.upstream = upstream;
    this.own.clear();
    for (const lane of this.stream.allLanes())
      if (lane instanceof SpecialLane && lane.isGroup) this.membersChanged(lane);
    for (const key of this.counts.keys()) this.divide(key);
  }

  /** A member has come or gone here. */
  membersChanged(lane: SpecialLane): void {
    const { upstream } = this;
    lane.share = this.own.get(lane.key);
    if (upstream === undefined) this.divide(lane.key);
    else (upstream.provider.relay as NodeRelay).tellMembers(upstream, lane.key, presentIn(lane));
  }

  /** The owner says which part is that of this node. */
  take(key: string, share: GroupShare): void {
    if (share.all === share.members) this.own.delete(key);
    else this.own.set(key, share);
    const lane = this.stream.laneByKey(key);
    if (lane !== undefined) lane.share = this.own.get(key);
  }

  // ---- at the owner ----

  /** Another node says how many members it has. */
  count(node: StreamMember, key: string, members: number): void {
    const counts = this.counts.get(key) ?? new Map<StreamMember, number>();
    this.counts.set(key, counts.set(node, members));
    this.divide(key);
  }

  nodesChanged(): void {
    for (const key of this.counts.keys()) this.divide(key);
  }

  private divide(key: string): void {
    const { code } = this.stream;
    const { nodes } = this.state;
    const here = presentIn(this.stream.laneByKey(key));
    const counts = new Map(nodes.map((node) => [node, this.counts.get(key)?.get(node) ?? 0]));
    const all = [...counts.values()].reduce((sum, members) => sum + members, here);
    if (all === 0) this.counts.delete(key);
    else this.counts.set(key, counts);
    this.take(key, { before: 0, members: here, all });
    let before = here;
    for (const [node, members] of counts) {
      const [request = 0] = node.requests();
      const bytes = payload.share.encode({ request, lane: key, before, members, all });
      node.sendControl(singleMessage({ type: Type.SHARE, code }, bytes));
      before += members;
    }
  }
}

function presentIn(lane: SpecialLane | undefined): number {
  return lane?.members.filter(({ tally }) => tally?.away !== true).length ?? 0;
}
