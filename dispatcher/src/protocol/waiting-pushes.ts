import { MAX_DELAY, reportFault, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import { sleep } from '../core/waiting.js';
import type { Peer } from '../peers/peer.js';
import { sizeOf, sliceLength } from './push-target.js';
import { noOwner, OFFER_INTERVAL, type PushedEvent, type Pushes, type PushOutcome, type Receipt } from './pushes.js';

/**
 * Fraction of the memory limit for the waiting pushes of all sessions.
 * @limit Pushes that wait for the owners of their streams or for a reload | {share} of `memory.limit` | Rejected, and
 * listed as a problem
 */
const SHARE = 1 / 8;
/** Heap size of a waiting push without its event, in bytes. */
const PUSH_BYTES = 512;
const FULL = 'the pushes in progress have reached their share of memory.limit';

export interface SessionPush {
  readonly code: number;
  readonly event: PushedEvent;
  /** The time from which the event is no longer offered to the owner of its stream. */
  readonly deadline: number;
  answer(outcome: Receipt | TrunklineError): void;
}

/**
 * Delivers each session's pushes to a stream in order. Only one slice of them is on its way to the owner at a time,
 * because a node that is about to own the stream could return one slice and accept the next.
 */
export class WaitingPushes {
  /** The unanswered pushes of each session, by stream. */
  private readonly sessions = new Map<Peer, Map<string, SessionPush[]>>();
  private readonly abandoned = new WeakSet<Peer>();
  private bytes = 0;

  constructor(
    private readonly core: Core,
    private readonly pushes: Pushes,
  ) {}

  get isBusy(): boolean {
    return this.sessions.size > 0;
  }

  has(peer: Peer): boolean {
    return this.sessions.has(peer);
  }

  /** Discards the pushes that a closed session has left, which could otherwise follow those of its successor. */
  abandon(peer: Peer): void {
    if (this.has(peer)) this.abandoned.add(peer);
  }

  /** @throws TrunklineError LIMIT_EXCEEDED */
  deliver(peer: Peer, push: SessionPush): void {
    const { core, pushes } = this;
    if (pushes.router === undefined && !core.bulkTasks.behind && !this.has(peer) && !pushes.isRecorded(push.code)) {
      const outcome = pushes.accept(push.code, push.event);
      push.answer(outcome === 'unowned' ? noOwner() : outcome);
      return;
    }
    if (this.bytes >= core.memory.share(SHARE)) {
      core.failures.note('limit', FULL, push.code);
      throw new TrunklineError('LIMIT_EXCEEDED', `${FULL}; the event was not delivered: retry later`, {
        retryable: true,
      });
    }
    this.charge(peer, push, 1);
    const streams = this.sessions.get(peer) ?? new Map<string, SessionPush[]>();
    // One call to the owner cannot carry events from before and after a change of `perUser`.
    const key = `${push.code} ${push.event.perUser} ${push.event.params}`;
    if (streams.get(key)?.push(push) !== undefined) return;
    const waiting = [push];
    this.sessions.set(peer, streams.set(key, waiting));
    void this.drain(peer, waiting, () => {
      streams.delete(key);
      if (streams.size === 0) this.sessions.delete(peer);
    });
  }

  /** Calls `done` in the same turn in which the list becomes empty, so that no push is added in between. */
  private async drain(peer: Peer, waiting: SessionPush[], done: () => void): Promise<void> {
    const { core, pushes } = this;
    try {
      while (waiting.length > 0) {
        // A reload may not have reached the streams yet.
        if (core.bulkTasks.behind) await core.bulkTasks.settled();
        const outcomes = await this.offer(waiting);
        const isUnowned = outcomes.includes('unowned');
        const isFinal = isUnowned && (core.stopping || pushes.router === undefined);
        this.settle(peer, waiting, (index) => (isFinal && outcomes[index] === 'unowned' ? noOwner() : outcomes[index]));
        if (isUnowned && !isFinal) {
          this.expire(peer, waiting, core.now() + OFFER_INTERVAL);
          if (waiting.length > 0) await sleep(core.context.timers, OFFER_INTERVAL);
        }
        if (this.abandoned.has(peer)) this.expire(peer, waiting, Number.POSITIVE_INFINITY);
        else if (pushes.router !== undefined) this.expire(peer, waiting, core.now());
      }
    } catch (error) {
      reportFault(core.context.onFault, error);
      peer.session.close('SESSION_LOST', 'internal error', true);
      for (const push of waiting) this.charge(peer, push, -1);
    }
    done();
  }

  /** Offers the first pushes of a stream to its owner, and waits for as long as any of them may. */
  private offer(waiting: readonly SessionPush[]): PushOutcome[] | Promise<PushOutcome[]> {
    const { core, pushes } = this;
    const { code } = waiting[0]!;
    const all = waiting.map(({ event }) => event);
    const events = all.slice(0, sliceLength(core, all, 0));
    // The deadline limits the wait for other nodes, and a single dispatcher has none.
    if (pushes.router === undefined) return pushes.acceptAll(code, events, core.now() + MAX_DELAY);
    const deadline = events.reduce((last, _, index) => Math.max(last, waiting[index]!.deadline), 0);
    return pushes.router.offer(code, events, deadline);
  }

  private expire(peer: Peer, waiting: SessionPush[], until: number): void {
    this.settle(peer, waiting, (index) => (waiting[index]!.deadline <= until ? noOwner() : undefined));
  }

  /** Answers and removes the pushes that have a result. */
  private settle(peer: Peer, waiting: SessionPush[], outcomeOf: (index: number) => PushOutcome | undefined): void {
    let kept = 0;
    for (const [index, push] of waiting.entries()) {
      const outcome = outcomeOf(index);
      if (outcome === undefined || outcome === 'unowned') waiting[kept++] = push;
      else {
        this.charge(peer, push, -1);
        push.answer(outcome);
      }
    }
    waiting.length = kept;
  }

  private charge(peer: Peer, { event }: SessionPush, count: 1 | -1): void {
    const bytes = count * (sizeOf(event) + PUSH_BYTES);
    peer.owedReplies += count;
    this.bytes += bytes;
    this.core.memory.incoming.add(bytes);
  }
}
