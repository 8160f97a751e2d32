import { Timer } from '@trunkline/proto';
import type { StreamMember } from './member.js';
import type { Stream } from './stream.js';

/**
 * How long a stream stays open after the session of another cluster node has ended, in ms. The node, or its clients on
 * other nodes, can then resume without a new subscription at the provider.
 */
const NODE_LINGER = 10_000;
/** How long a stream with a ring stays open after the session of a relay was lost, so that the relay can resume, in ms. */
const RELAY_LINGER = 60_000;

/** Keeps a stream open for subscribers that have left and may return (protocol rule 8). Calls `Stream.onTimer`. */
export class Linger extends Timer {
  /** Time before which the stream must not close, in ms. */
  private heldUntil = 0;

  constructor(private readonly stream: Stream) {
    super(stream);
  }

  /** Remaining time for which the stream must stay open, in ms. */
  get heldFor(): number {
    return this.heldUntil === 0 ? 0 : Math.max(0, Math.floor(this.heldUntil - this.stream.core.now()));
  }

  hold(ms: number): void {
    if (ms > this.heldFor) this.heldUntil = this.stream.core.now() + ms;
  }

  start(ms: number): void {
    this.stream.core.context.timers.start(this, ms);
  }

  stop(): void {
    if (this.active) this.stream.core.context.timers.stop(this);
  }
}

/** Returns how long a subscriber that has left holds the stream open, even if all others leave meanwhile, in ms. */
export function holdTime({ service, members }: Stream, { peer }: StreamMember, isNode: boolean): number {
  const { definition, placement } = service;
  const forHttp = peer.session.link.http?.linger ?? 0;
  const forRelay = peer.isDownstream && peer.isLost && definition.keep.mode === 'ring' ? RELAY_LINGER : 0;
  // Another node cancels only after the stream has lingered there, so only local subscribers add the linger time.
  const forCluster = placement !== undefined && !isNode && members > 0 ? definition.linger : 0;
  return Math.max(forHttp, forRelay, forCluster);
}

/** Returns how long a stream stays open after its last subscriber has left, in ms. */
export function lingerTime({ service, served }: Stream, last: StreamMember, isNode: boolean): number {
  const { linger } = service.definition;
  if (!isNode) return linger;
  return last.left || !served ? 0 : Math.max(linger, NODE_LINGER);
}
