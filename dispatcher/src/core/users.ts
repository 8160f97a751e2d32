import { TurnoverSet } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import { networkOf } from '../access/rate-limits.js';

/** Keeps a stream open after its subscribers have left. */
interface Lingering {
  /** Closes the stream. */
  reclaim(): void;
}

/** The distinct streams of a user whose role limits them. */
export class StreamUsage {
  /** Number of the user's subscriptions per stream. */
  readonly active = new Map<object, number>();
  /** The streams that linger because the user was the last to leave them, oldest first. */
  private readonly lingering = new Set<Lingering>();

  constructor(private readonly user: User) {}

  count(stream: object, change: 1 | -1): void {
    const count = (this.active.get(stream) ?? 0) + change;
    if (count > 0) this.active.set(stream, count);
    else this.active.delete(stream);
  }

  addLingering(lingering: Lingering): void {
    this.user.retain();
    this.lingering.add(lingering);
  }

  removeLingering(lingering: Lingering): void {
    if (this.lingering.delete(lingering)) this.user.release();
  }

  /** Closes the oldest lingering streams until at most `max` remain, not counting `except`. */
  keepLingering(max: number, except: Lingering | undefined): void {
    const allowed = except !== undefined && this.lingering.has(except) ? max + 1 : max;
    for (const lingering of this.lingering) {
      if (this.lingering.size <= allowed) return;
      if (lingering !== except) lingering.reclaim();
    }
  }
}

/** The resources of one user across all of its sessions. Clients without a name are one user per address. */
export class User {
  /** The open sessions and AMQP connections. */
  readonly sessions = new TurnoverSet<object>();
  /** The highest number of sessions that were open at the same time. */
  mostSessions = 0;
  /** Number of subscriptions and queue consumers in the open sessions. */
  subscriptions = 0;
  streams: StreamUsage | undefined = undefined;
  /** The open sessions that have missed their heartbeats. */
  unresponsive: Set<object> | undefined = undefined;
  /** If the user is a relay, its subscriptions to streams that only linger there. */
  idle: Set<object> | undefined = undefined;
  /** Number of open sessions, and of leftovers from closed sessions, that refer to this object. */
  private references = 0;

  constructor(
    readonly key: string,
    private readonly all: Map<string, User>,
  ) {}

  /** Retains the user. The caller releases it once the session has closed and has been cleaned up. */
  opened(session: object): void {
    this.retain();
    this.mostSessions = Math.max(this.mostSessions, this.sessions.add(session).size);
  }

  retain(): void {
    if (this.references++ === 0) this.all.set(this.key, this);
  }

  release(): void {
    if (--this.references === 0) this.all.delete(this.key);
  }
}

/** The users that have an open session, or whose closed sessions still use resources. */
export class Users {
  private readonly all = new Map<string, User>();

  get size(): number {
    return this.all.size;
  }

  /**
   * Returns the user of a client. A new user stays in the table only while it is retained. A JWT without a name counts by
   * its address, because a random claim would give each of its tokens new limits.
   */
  find({ by, name }: Principal, address: string): User {
    const key = name === '' ? `address ${networkOf(address)}` : `${by} ${name}`;
    return this.all.get(key) ?? new User(key, this.all);
  }
}
