import { onAbort, Timer, TrunklineError } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import { PostWindow, WindowedPost } from '../../core/post-window.js';
import type { PushedEvent, PushOutcome } from '../../protocol/pushes.js';

export interface PushTerms {
  readonly code: number;
  readonly deadline: number;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal | undefined;
}

export const unanswered = (code: 'TIMEOUT' | 'DISCONNECTED', node: string): TrunklineError =>
  new TrunklineError(code, `node ${node}, which owns the stream, has not answered; the event may have been delivered`, {
    retryable: true,
  });

/** Paces the posts to one other node. An event that a newer one of its stream has overtaken is refused. */
export class PushLink {
  private readonly window: PostWindow;
  /** The events that wait for each stream, oldest first. Overtaken ones are removed. */
  private readonly waiting = new Map<string, Set<PushedEvent>>();

  constructor(
    private readonly core: Core,
    private readonly node: string,
    private readonly forward: (code: number, events: readonly PushedEvent[]) => Promise<PushOutcome[]>,
  ) {
    this.window = new PostWindow(core.context.clock);
  }

  send(events: readonly PushedEvent[], { code, deadline, signal }: PushTerms): Promise<PushOutcome[]> {
    const { window, core } = this;
    const bytes = events.reduce((sum, { params, message }) => sum + params.length + message.length, 0);
    return new Promise((resolve, reject) => {
      let hasWaited = false;
      const post = new WindowedPost(bytes, () => {
        const current = hasWaited ? events.filter((event) => this.takeTurn(code, event)) : events;
        void this.forwardOnly(code, current, events)
          .then(resolve, reject)
          .then(() => {
            core.context.timers.stop(timer);
            unlisten?.();
            window.release(post, current.length > 0);
          });
      });
      const giveUp = () => {
        const isSent = post.state !== 'waiting';
        const error = isSent ? unanswered('TIMEOUT', this.node) : this.undelivered('TIMEOUT', code);
        if (!isSent) for (const event of events) this.remove(keyOf(code, event), event);
        core.context.timers.stop(timer);
        unlisten?.();
        window.abandon(post);
        resolve(events.map(() => error));
      };
      // The answer to a sent post is still needed, because it may name events to offer to the next owner.
      const left = () => (post.state === 'waiting' ? giveUp() : window.abandon(post));
      const unlisten = signal?.aborted === false ? onAbort(signal, left) : undefined;
      const timer = new Timer({ onTimer: giveUp });
      core.context.timers.start(timer, Math.max(0, deadline - core.now()));
      window.add(post);
      if (post.state !== 'waiting') return;
      hasWaited = true;
      for (const event of events) {
        const key = keyOf(code, event);
        this.waiting.set(key, (this.waiting.get(key) ?? new Set<PushedEvent>()).add(event));
      }
      if (signal?.aborted) giveUp();
    });
  }

  /** Removes an event and the older ones of its stream. Returns false if it has been overtaken itself. */
  private takeTurn(code: number, event: PushedEvent): boolean {
    const key = keyOf(code, event);
    const events = this.waiting.get(key);
    if (!events?.has(event)) return false;
    for (const each of events) {
      this.remove(key, each);
      if (each === event) break;
    }
    return true;
  }

  private remove(key: string, event: PushedEvent): void {
    const events = this.waiting.get(key);
    if (events?.delete(event) && events.size === 0) this.waiting.delete(key);
  }

  private async forwardOnly(
    code: number,
    current: readonly PushedEvent[],
    all: readonly PushedEvent[],
  ): Promise<PushOutcome[]> {
    const outcomes = current.length === 0 ? [] : await this.forward(code, current);
    if (current.length === all.length) return outcomes;
    const refusal = this.undelivered('LIMIT_EXCEEDED', code);
    let next = 0;
    return all.map((event) => (event === current[next] ? outcomes[next++]! : refusal));
  }

  private undelivered(cause: 'TIMEOUT' | 'LIMIT_EXCEEDED', code: number): TrunklineError {
    const problem = `posts arrive faster than node ${this.node}, or the link to it, takes them`;
    this.core.failures.note('limit', problem, code);
    return new TrunklineError(cause, `${problem}; the event was not delivered: retry later`, { retryable: true });
  }
}

const keyOf = (code: number, { params }: PushedEvent): string => `${code} ${params}`;
