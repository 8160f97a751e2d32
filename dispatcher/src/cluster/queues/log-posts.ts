import type { Core } from '../../core/core.js';
import type { Peer } from '../../peers/peer.js';
import type { PostAdmission } from '../../protocol/remote-queues.js';
import type { Confirm, PublishRefusal } from '../../queues/index.js';
import { isNode } from '../node-credentials.js';
import type { ClusterOptions } from '../ports.js';
import { UnstoredPosts } from './unstored-posts.js';

const isPost = (peer: Peer): boolean =>
  peer.session.link.http !== undefined || (isNode(peer) && peer.session.peerHas('post'));

/**
 * Refuses HTTP posts to replicated queues while the link to their log is full. Other publishers have flow control,
 * whereas posts would time out, and their retries would keep the link full.
 */
export class LogPosts implements PostAdmission {
  private readonly unstored: UnstoredPosts;
  /** The refusal of each session's current post, which also applies to its later messages. */
  private readonly refusals = new WeakMap<Peer, PublishRefusal>();

  constructor(
    core: Core,
    private readonly cluster: Pick<ClusterOptions, 'maxLinkDelay' | 'replica'>,
  ) {
    this.unstored = new UnstoredPosts(core, cluster.maxLinkDelay);
  }

  /** Names the far end of the log's link if a backlog is due to it, and not to a slow disk or an election. */
  get slowLink(): string | undefined {
    const { replica, maxLinkDelay } = this.cluster;
    return (replica?.sinceSlowLink ?? Number.POSITIVE_INFINITY) < maxLinkDelay ? 'NATS' : undefined;
  }

  refusal(peer: Peer, code: number, number: number): PublishRefusal | undefined {
    if (number > 1) return this.refusals.get(peer);
    const refusal = isPost(peer) ? this.unstored.refusal(code, this.slowLink) : undefined;
    if (refusal === undefined) this.refusals.delete(peer);
    else this.refusals.set(peer, refusal);
    return refusal;
  }

  track(peer: Peer, { code, bytes, count }: Parameters<PostAdmission['track']>[1], confirm: Confirm): Confirm {
    if (!isPost(peer)) return confirm;
    const size = Math.ceil(bytes / count);
    this.unstored.add(code, size * count);
    let open = count;
    const settle = (settled: number, isStored: boolean) => {
      if (open === 0) return;
      open -= settled;
      this.unstored.remove(code, size * settled, isStored);
    };
    return {
      stored(number, stored, sequence, isDuplicate) {
        settle(stored, !isDuplicate);
        confirm.stored(number, stored, sequence, isDuplicate);
      },
      refused(number, refused, reason) {
        settle(refused, false);
        confirm.refused(number, refused, reason);
      },
    };
  }
}
