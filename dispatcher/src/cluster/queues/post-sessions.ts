import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { NodeNetwork, NodeSession, NodeSessionEvents } from '../rpc/node-session.js';

/** Time for which an unused session is kept, in ms. It is short, because the home counts it toward its limits. */
const IDLE_MS = 1000;
/** Maximum number of unused sessions with all homes. Further ones are closed. */
const MAX_IDLE = 256;

/** Owns a session while no post uses it. */
class IdleSession implements NodeSessionEvents, TimerOwner {
  readonly timer = new Timer(this);

  constructor(
    readonly home: NodeSession,
    private readonly pool: PostSessions,
  ) {}

  onData(): void {}

  onUnavailable(): void {
    this.pool.discard(this);
  }

  onTimer(): void {
    this.pool.discard(this);
  }
}

/**
 * Keeps the proxy sessions of finished HTTP posts for later ones, which then need no connection and no handshake. A
 * session has only this node's identity. It serves one post at a time, so each post has its own flow control, and
 * closing the session cancels only that post.
 */
export class PostSessions {
  /** The most recently used session is last. */
  private readonly idle: IdleSession[] = [];
  private marks = 0;

  constructor(private readonly network: NodeNetwork) {}

  /** Returns a `sequence` for a MARK that no session has used. */
  nextMark(): number {
    return ++this.marks;
  }

  /** Returns an open session with a node, if there is one, and passes its further events to `events`. */
  take(node: string, events: NodeSessionEvents): NodeSession | undefined {
    const found = this.idle.findLast(({ home }) => home.node === node && home.isCurrent);
    if (found === undefined) return undefined;
    this.remove(found);
    found.home.events = events;
    return found.home;
  }

  /** Takes over a session on which every message has been answered. */
  release(home: NodeSession): void {
    const { context, isDraining } = this.network.core;
    if (isDraining || this.idle.length >= MAX_IDLE || !home.isCurrent) {
      home.close();
      return;
    }
    const idle = new IdleSession(home, this);
    home.events = idle;
    this.idle.push(idle);
    context.timers.start(idle.timer, IDLE_MS);
  }

  discard(idle: IdleSession): void {
    this.remove(idle);
    idle.home.close();
  }

  private remove(idle: IdleSession): void {
    this.idle.splice(this.idle.lastIndexOf(idle), 1);
    this.network.core.context.timers.stop(idle.timer);
  }

  close(): void {
    for (const idle of [...this.idle]) this.discard(idle);
  }
}
