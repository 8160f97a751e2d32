import type { Core } from '../../core/core.js';
import type { PublishRefusal } from '../../queues/index.js';
import { LinkBacklog } from '../rpc/link-backlog.js';
import { MIN_WINDOW } from '../rpc/transit-window.js';

/** Applies `cluster.maxLinkDelay` to posts that wait for their commit on another machine, separately for each code. */
export class UnstoredPosts {
  private readonly backlog: LinkBacklog;

  /** @param maxDelay `cluster.maxLinkDelay`, in ms. */
  constructor(
    private readonly core: Core,
    maxDelay: number,
  ) {
    this.backlog = new LinkBacklog(maxDelay);
  }

  add(code: number, bytes: number): void {
    this.backlog.add(code, bytes, this.core.now());
  }

  /** @param isStored Whether the post has crossed the link, and so counts toward its rate. */
  remove(code: number, bytes: number, isStored: boolean): void {
    const { backlog } = this;
    if (isStored) backlog.beginTransit(code, bytes);
    backlog.remove(code, bytes, this.core.now());
    if (isStored) backlog.endTransit(code, bytes);
  }

  /**
   * Returns the refusal for a post that would wait too long. As on the links between nodes, the smallest window is
   * always free, so a few small posts outlast a pause.
   * @param target The far end of the link that the backlog waits for, or undefined if it has another cause.
   */
  refusal(code: number, target: string | undefined): PublishRefusal | undefined {
    const { backlog, core } = this;
    if (!backlog.isFull(code, core.now()) || backlog.waiting(code) <= MIN_WINDOW || target === undefined)
      return undefined;
    // One commit can store the whole backlog, and a new measurement would begin by admitting another flood.
    backlog.keep(code, core.now());
    const cause = `the backlog of the link to ${target} has reached "cluster.maxLinkDelay"`;
    core.failures.note('limit', cause, code);
    return { code: 'LIMIT_EXCEEDED', message: `${cause}; nothing was sent: retry later`, retryable: true };
  }
}
