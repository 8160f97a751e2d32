import type { Clock } from '@trunkline/proto';
import { MIB } from '../options/units.js';
import { OverloadQueue } from './overload-queue.js';

/** The window applies once a post has been unanswered for this long, and holds what is answered in this time. In ms. */
const DELAY = 1000;
/** Minimum size of the window, which fills the two commits that a store has in flight. In bytes. */
const MIN_WINDOW = 2 * MIB;

/** One post's place in a window. */
export class WindowedPost {
  state: 'waiting' | 'sent' | 'over' = 'waiting';
  since = 0;
  sentAt = 0;

  /** @param send Must not throw. Released once the post no longer waits, because it holds the post's data. */
  constructor(
    readonly bytes: number,
    public send: (() => void) | undefined,
  ) {}
}

/**
 * Limits the unanswered HTTP posts to a slow disk or node. They have no common flow control, and cannot be withdrawn once
 * sent, so the destination would otherwise end up working only for clients that have left.
 */
export class PostWindow {
  /** Number of posts that have not been sent. */
  private waiting = 0;
  private readonly queue = new OverloadQueue<WindowedPost>({
    isCall: () => true,
    since: ({ since }) => since,
    isWaiting: ({ state }) => state === 'waiting',
  });
  /** The unanswered posts, oldest first. */
  private readonly sent = new Set<WindowedPost>();
  private sentBytes = 0;
  private window = MIN_WINDOW;
  private answeredBytes = 0;
  private measuredAt: number;

  constructor(private readonly clock: Clock) {
    this.measuredAt = clock.now();
  }

  get isIdle(): boolean {
    return this.waiting + this.sent.size === 0;
  }

  /** Sends a post now, or when its turn comes. */
  add(post: WindowedPost): void {
    const now = this.clock.now();
    post.since = now;
    if (this.waiting === 0 && (this.sentBytes < this.window || this.isPrompt(now))) this.send(post, now);
    else {
      this.waiting++;
      this.queue.push(post);
    }
  }

  /** Records that a post's client has timed out or left. A waiting post is dropped, and a sent one keeps its place. */
  abandon(post: WindowedPost): void {
    if (post.state !== 'waiting') {
      this.queue.abandoned(post, this.clock.now());
      return;
    }
    post.state = 'over';
    post.send = undefined;
    this.waiting--;
    if (this.queue.size > 2 * this.waiting) this.queue.retain(({ state }) => state === 'waiting');
  }

  /** Frees the place of a sent post. */
  release(post: WindowedPost, isAnswered: boolean): void {
    if (!this.sent.delete(post)) return;
    const now = this.clock.now();
    post.state = 'over';
    this.sentBytes -= post.bytes;
    this.queue.answered(post);
    this.queue.forget(post);
    this.measure(isAnswered ? post.bytes : 0, now);
    while (this.waiting > 0 && this.sentBytes < this.window) {
      const next = this.queue.peek(now)!;
      this.queue.take(next);
      if (next.state !== 'waiting') continue;
      if (--this.waiting === 0) this.queue.retain(() => false);
      this.send(next, now);
    }
  }

  private isPrompt(now: number): boolean {
    const [oldest] = this.sent;
    return now - oldest!.sentAt < DELAY;
  }

  private measure(bytes: number, now: number): void {
    this.answeredBytes += bytes;
    if (now - this.measuredAt < DELAY) return;
    this.window = Math.max(MIN_WINDOW, (this.answeredBytes * DELAY) / (now - this.measuredAt));
    this.answeredBytes = 0;
    this.measuredAt = now;
  }

  private send(post: WindowedPost, now: number): void {
    const { send } = post;
    post.state = 'sent';
    post.send = undefined;
    post.sentAt = now;
    this.sent.add(post);
    this.sentBytes += post.bytes;
    send!();
  }
}
