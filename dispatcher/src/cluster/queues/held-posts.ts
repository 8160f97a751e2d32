import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { LinkSenders } from '../rpc/link-senders.js';
import type { QueuedRun } from '../rpc/send-queue.js';
import type { Handovers } from './proxy.js';

/** Time for which a post without a sender waits for its home, in ms. */
const HOLD_MS = 60_000;
const POLL_MS = 100;

/** A post whose sender has left, and of which no message has been stored. */
export interface HeldPost {
  readonly node: string;
  readonly code: number;
  readonly runs: readonly QueuedRun[];
  /** Time at which the post first had to wait for its home. */
  readonly since: number;
  /** Sends the post to its home again. */
  resume(): void;
  /** Ends a post that this node has taken over, or whose time has run out. */
  end(isLost: boolean): void;
}

const sizeOf = ({ runs }: HeldPost): number => runs.reduce((sum, { bytes }) => sum + bytes.length, 0);

/** Keeps posts through a planned absence of their home if no sender is left to send them again. */
export class HeldPosts implements TimerOwner {
  private readonly posts = new Set<HeldPost>();
  private readonly timer = new Timer(this);

  constructor(
    private readonly core: Core,
    private readonly handovers: Pick<Handovers, 'isPlanned' | 'adoptPost'>,
    private readonly homeOf: (code: number) => string | undefined,
    private readonly total: LinkSenders['held'],
  ) {}

  /** Whether the home has announced its absence, or has passed the queue to this node. */
  awaits(node: string, code: number): boolean {
    return this.handovers.isPlanned(node) || this.homeOf(code) === undefined;
  }

  add(post: HeldPost): void {
    if (this.posts.size === 0) this.core.context.timers.start(this.timer, POLL_MS);
    this.posts.add(post);
    this.total.bytes += sizeOf(post);
    this.total.count++;
  }

  onTimer(): void {
    const now = this.core.now();
    for (const post of [...this.posts]) {
      const isLocal = this.homeOf(post.code) === undefined;
      const isLate = now - post.since > HOLD_MS;
      if (!isLocal && !isLate && this.handovers.isPlanned(post.node)) continue;
      this.posts.delete(post);
      this.total.bytes -= sizeOf(post);
      this.total.count--;
      if (isLocal) post.end(!post.runs.every(({ bytes, count }) => this.handovers.adoptPost(bytes, count)));
      else if (isLate) post.end(true);
      else post.resume();
    }
    if (this.posts.size > 0) this.core.context.timers.start(this.timer, POLL_MS);
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.posts.clear();
  }
}
