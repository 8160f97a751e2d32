import type { ClusterHost } from '../cluster-node.js';
import type { StreamRouter } from '../streams/stream-router.js';

/** Maximum time for which buffered recordings keep a node that has joined from being ready, in ms. */
const MAX_WAIT_MS = 30_000;

/**
 * Delays the readiness of a home that has started until the recordings that were buffered for it are stored. A rollout
 * would otherwise stop the next node, which has only `drain` to empty its buffer.
 */
export class RecordingCatchUp {
  private joinedAt: number | undefined = undefined;
  private hasEnded = false;

  constructor(
    private readonly host: Pick<ClusterHost, 'core' | 'homes'>,
    private readonly router: StreamRouter,
  ) {}

  /** Returns whether the wait has ended. It never begins again, because the node may have clients by then. */
  review(): boolean {
    const { membership, self } = this.router;
    if (this.hasEnded || membership.state !== 'member') return this.hasEnded;
    const { core, homes } = this.host;
    const { anyHome, listed } = homes();
    const isOwn = (home: string) => home === self || (home === anyHome && listed.includes(self));
    const nodes = [...membership.nodes.others()].flatMap(({ node, buffers }) => (buffers?.some(isOwn) ? node : []));
    this.joinedAt ??= core.now();
    if (nodes.length > 0) {
      if (core.now() - this.joinedAt < MAX_WAIT_MS) return false;
      core.log.warn(
        { nodes },
        'other nodes still buffer recorded responses: let the queue catch up before you stop them',
      );
    }
    this.hasEnded = true;
    return true;
  }
}
