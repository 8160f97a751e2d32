// Follows which invalidations the retained state of a query reflects (PROTOCOL.md §53).
//
// 1. An invalidation gets the stream's next token, and OUTDATED passes it to the provider or the owner node.
// 2. FLUSHED returns the token behind the result of a run that began afterwards.
// 3. That releases the new subscribers and commands that have waited for it.
import { payload, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Upstream } from '../../providers/upstream.js';
import { reviewSource } from '../status/source-health.js';
import type { Stream } from '../stream.js';
import { type Waiter, Waiters } from './waiters.js';

/** Time after which an invalidation without a result makes the stream stale, in ms. */
export const OVERDUE_AFTER = 5000;
/** Interval at which a node that may miss invalidations runs its authorizers again, in ms. */
export const UNCERTAIN_DECISION_INTERVAL = 1000;
/** Further invalidations take the time of the last one that is remembered. */
const MAX_MARKS = 64;
/** An invalidation reaches the owner directly and through each other node. If its ID is forgotten, it only runs twice. */
export const MAX_IDS = 16;
/** The ID of an invalidation that is like no other. */
export const NO_ID = 0;

interface Mark {
  token: number;
  readonly at: number;
}

/** The state of a stream that a provider has declared as a query. It exists on every dispatcher that has the stream. */
export class Freshness implements TimerOwner {
  /** Whether the oldest unconfirmed invalidation is older than `OVERDUE_AFTER`. */
  isOverdue = false;
  /** The completed runs that the provider has reported here, with safety reruns apart, and the last duration in ms. */
  runs = 0;
  safetyReruns = 0;
  lastRunMs = 0;
  private latest = 0;
  /** The latest token of which the providers know that something waits for it. */
  private awaited = 0;
  /** The unconfirmed invalidations, oldest first. */
  private marks: Mark[] = [];
  private ids: number[] = [];
  /** The subscriptions that serve the query, each with the latest token that it has confirmed. */
  private readonly confirmed = new Map<Upstream, number>();
  private waiters: Waiters | undefined = undefined;
  private timer: Timer | undefined = undefined;

  constructor(private readonly stream: Stream) {}

  /** Time of the oldest invalidation that the retained state may not reflect, in ms. */
  get outdatedSince(): number | undefined {
    return this.marks[0]?.at;
  }

  get isOutdated(): boolean {
    return this.marks.length > 0;
  }

  /** Whether a dispatcher outside the cluster serves the stream, and so receives its invalidations instead of this one. */
  get isRelayed(): boolean {
    const { service, firstUpstream } = this.stream;
    return service.isRelayed && (firstUpstream === undefined || firstUpstream.provider.relay !== undefined);
  }

  /** Whether an invalidation may exist that this dispatcher has not received. */
  get isUncertain(): boolean {
    return this.isRelayed || this.stream.service.owner.placement?.mayMissInvalidations === true;
  }

  /** Returns false if the subscription has been declared before. */
  declare(upstream: Upstream): boolean {
    if (this.confirmed.has(upstream)) return false;
    this.confirmed.set(upstream, this.isOutdated ? 0 : this.latest);
    if (!this.isOutdated) return true;
    this.send(upstream, Type.OUTDATED, NO_ID);
    if (this.awaited >= this.marks[0]!.token) this.send(upstream, Type.FLUSH);
    return true;
  }

  get hasUpstream(): boolean {
    return this.confirmed.size > 0;
  }

  left(upstream: Upstream): void {
    if (this.confirmed.delete(upstream) && this.hasUpstream) this.review();
  }

  outdate(id: number): void {
    if (id !== NO_ID) {
      if (this.ids.includes(id)) return;
      if (this.ids.push(id) > MAX_IDS) this.ids.shift();
    }
    this.mark();
    this.stream.source?.retrySoon();
    for (const upstream of this.confirmed.keys()) this.send(upstream, Type.OUTDATED, id);
  }

  private mark(): void {
    const { marks, stream } = this;
    const token = ++this.latest;
    if (marks.length === MAX_MARKS) marks.at(-1)!.token = token;
    else if (marks.push({ token, at: stream.core.roughNow() }) === 1) this.changed();
  }

  /** Whether a reader that arrives now must `wait`. Where an invalidation may be missing, this assumes one. */
  mustWait(): boolean {
    const { definition, owner } = this.stream.service;
    if (definition.isAuthorizer) owner.gates.deadlines.enforce();
    if (this.isRelayed) {
      // An edge serves what it has during an outage, and its readers know that it is stale.
      if (this.stream.status !== 'live' || !this.hasUpstream) return false;
      this.mark();
    } else if (this.isUncertain) this.outdate(NO_ID);
    return this.isOutdated;
  }

  /** Calls a waiter once the retained state reflects the invalidations so far. Later ones do not delay it. */
  wait(key: string, waiter: Waiter): void {
    this.waiters ??= new Waiters();
    this.waiters.add(key, this.latest, waiter);
    if (this.isOverdue) waiter.overdue?.();
    if (this.awaited === this.latest || waiter.isBackground) return;
    this.awaited = this.latest;
    for (const upstream of this.confirmed.keys()) this.send(upstream, Type.FLUSH);
  }

  countRun(ms: number, isSafety: boolean): void {
    const { queryRuns } = this.stream.service.totals;
    if (isSafety) this.safetyReruns++;
    else this.runs++;
    this.lastRunMs = ms;
    queryRuns.count++;
    queryRuns.ms += ms;
    if (isSafety) queryRuns.safety++;
  }

  /** Handles FLUSHED. */
  confirm(upstream: Upstream, token: number): void {
    const before = this.confirmed.get(upstream);
    if (before === undefined || token <= before || token > this.latest) return;
    this.confirmed.set(upstream, token);
    this.review();
  }

  private review(): void {
    this.release(Math.min(...this.confirmed.values()));
  }

  private release(upTo: number): void {
    const { marks } = this;
    if (marks.length > 0 && marks[0]!.token <= upTo) {
      this.marks = marks.filter(({ token }) => token > upTo);
      this.changed();
    }
    this.waiters?.release(upTo);
  }

  /** Follows a change of the oldest invalidation. */
  private changed(): void {
    const { core, state } = this.stream;
    const left = (this.outdatedSince ?? Number.POSITIVE_INFINITY) + OVERDUE_AFTER - core.roughNow();
    if (this.timer !== undefined) core.context.timers.stop(this.timer);
    if (this.isOutdated && left > 0) {
      this.timer ??= new Timer(this);
      core.context.timers.start(this.timer, left);
    }
    this.setOverdue(left <= 0);
    state.onFreshness?.();
  }

  onTimer(): void {
    this.setOverdue(true);
    if (this.isRelayed) this.waiters?.release(this.latest);
  }

  private setOverdue(isOverdue: boolean): void {
    if (isOverdue === this.isOverdue) return;
    this.isOverdue = isOverdue;
    reviewSource(this.stream);
    if (isOverdue) this.waiters?.reportOverdue();
  }

  /** A relay addresses its request by ID, which is the generation of its upstream subscription. */
  private send({ provider, generation }: Upstream, type: number, id = NO_ID): void {
    const { code, line } = this.stream;
    const { relay, isNode, session } = provider;
    const sequence = this.latest;
    if (relay === undefined) session?.send({ type, code, line, generation, sequence });
    else if (isNode && type === Type.OUTDATED)
      session?.send({ type, code, line: generation, sequence }, payload.invalidation.encode({ id }));
    else session?.send({ type: Type.FLUSH, code, line: generation, sequence });
  }

  /** Releases all waiters, because a handler that is no query has taken the stream over. */
  retire(): void {
    this.release(this.latest);
  }

  close(): void {
    if (this.timer !== undefined) this.stream.core.context.timers.stop(this.timer);
    this.confirmed.clear();
    this.waiters?.release(this.latest);
  }
}
