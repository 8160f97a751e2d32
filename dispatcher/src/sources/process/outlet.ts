import { type payload, type Timers, TrunklineError } from '@trunkline/proto';
import type { Subscription } from '@trunkline/publisher';
import type { SourceServiceDefinition } from '../definitions.js';
import { LoadReporter } from './load-reporter.js';

/** Starts a body that is plain text. JSON cannot start with this character. */
export const TEXT = '\0';

/** JSON texts by key. A value without a key has the empty key. */
export type Values = ReadonlyMap<string, string>;

const NOBODY = [0, 0];

/** Maximum number of keys whose newest event waits for flow-control credit. */
const MAX_WAITING_EVENTS = 10_000;

/** Returns an upper bound for the number of keys that the dispatcher retains, or 0 if the service is no table. */
function maxKeysOf(service: SourceServiceDefinition): number {
  const keep = 'retention' in service ? service.retention.keep : undefined;
  if (keep === 'lastPerKey') return MAX_WAITING_EVENTS;
  const { lastPerKey = 0 } = Object(keep) as { lastPerKey?: number };
  return lastPerKey;
}

/**
 * Delivers the data and status of a source to one subscription, without ever blocking the source. An outlet remembers
 * what it has sent, and outlives reloads, so that subscribers receive only changes.
 */
export class Outlet {
  readonly load: LoadReporter;
  private readonly sent = new Map<string, string>();
  /** The responses that wait for credit, by key. Undefined stands for a removal. */
  private readonly waiting = new Map<string, string | undefined>();
  private readonly maxWaiting: number;
  private isBlocked = false;
  private readonly onSent: (() => void)[] = [];
  private owesGap = false;
  /** The reason why the source is unavailable. */
  private problem: string | undefined = undefined;
  /** The reason why the dispatcher cannot accept the last value, such as its size. */
  private rejection: string | undefined = undefined;
  /** The reason that the dispatcher knows. Undefined while the dispatcher considers the stream live. */
  private reported: string | undefined = undefined;
  /** Whether the outlet has been attached to a source before. */
  isUsed = false;
  /** Whether the source has provided data. */
  hasDelivered = false;
  /** Called when the subscribers of the stream have changed. */
  onDemand = () => {};
  /** The subscribers, as pairs of a user and one of its sessions. A dispatcher of an older release names none. */
  waiters: readonly number[] = NOBODY;
  /** Whether the stream has had data from any runner. */
  private hasBegun = false;

  constructor(
    readonly subscription: Subscription,
    service: SourceServiceDefinition,
    timers: Timers,
  ) {
    // A table that starts over needs room for the tombstones of its old keys and for its new keys.
    this.maxWaiting = Math.max(MAX_WAITING_EVENTS, 2 * maxKeysOf(service));
    this.load = new LoadReporter(subscription, timers, () => this.isBlocked);
  }

  get isStale(): boolean {
    return this.reported !== undefined;
  }

  /** Whether the request is known to be valid, so that a refusal is only an outage. */
  get hasWorked(): boolean {
    return this.hasDelivered || this.hasBegun;
  }

  setDemand({ users, begun }: payload.Demand): void {
    this.waiters = users.length > 0 && users.length % 2 === 0 ? users : NOBODY;
    this.hasBegun ||= begun;
    this.onDemand();
  }

  /** Makes the dispatcher wait for the first `setState`. A stream that a reload has moved keeps the state that it has. */
  expectState(): void {
    if (!this.hasDelivered) this.load.begin();
  }

  /** Sends the differences between the complete current state of a source and the state that was sent before. */
  setState(values: Values, problem: string | undefined): void {
    const { sent, waiting } = this;
    this.hasDelivered = true;
    waiting.clear();
    for (const key of sent.keys()) if (key !== '' && !values.has(key)) waiting.set(key, undefined);
    for (const [key, body] of values) if (sent.get(key) !== body) waiting.set(key, body);
    this.problem = problem;
    this.rejection = undefined;
    this.flush(true);
    if (!values.has('')) this.load.replaceRetained();
    this.load.end();
  }

  /** Sends an event. Without credit, only the newest event of each key is kept, and subscribers receive a gap. */
  event(key: string, body: string | undefined): void {
    const { waiting } = this;
    this.hasDelivered = true;
    this.problem = undefined;
    this.rejection = undefined;
    this.load.received(key);
    const result = this.isBlocked ? 'no credit' : this.respond(key, body);
    if (result !== 'no credit') {
      this.report();
      if (result === 'rejected') this.load.gap();
      return;
    }
    if (waiting.delete(key) || waiting.size >= this.maxWaiting) this.owesGap = true;
    if (waiting.size < this.maxWaiting) waiting.set(key, body);
    this.block(false);
  }

  /** Reports the reason why the source is unavailable, or with undefined, that the source is available. */
  setProblem(problem: string | undefined): void {
    this.problem = problem;
    this.report();
  }

  /** Like `setProblem`, for a feed. Undefined means that its messages can arrive, so the wait for its keys begins. */
  setFeedProblem(problem: string | undefined): void {
    const { load } = this;
    if (problem !== undefined) load.stopWaiting();
    else {
      // The state has missed the changes during the outage, so it must be incomplete before the stream is live.
      if (this.problem !== undefined) load.begin();
      load.awaitKeys();
    }
    this.setProblem(problem);
  }

  /** Ends the stream for good. */
  refuse(message: string): void {
    this.subscription.end({ code: 'REFUSED', message });
  }

  /** Resolves when everything has been sent. Undefined if nothing waits for credit. */
  sending(): Promise<void> | undefined {
    if (!this.isBlocked) return undefined;
    return new Promise((resolve) => this.onSent.push(resolve));
  }

  /** Ends the stream successfully, after the responses that wait for credit. */
  async complete(): Promise<void> {
    await this.sending();
    if (this.rejection === undefined) this.subscription.end();
    else this.subscription.end({ code: 'MESSAGE_TOO_LARGE', message: this.rejection });
  }

  private flush(isState: boolean): void {
    const { waiting, sent } = this;
    if (!this.isBlocked) {
      for (const [key, body] of waiting) {
        const result = this.respond(key, body);
        if (result === 'no credit') break;
        waiting.delete(key);
        if (body === undefined) sent.delete(key);
        else if (isState && result === 'sent') sent.set(key, body);
      }
    }
    if (waiting.size > 0) this.block(isState);
    this.report();
  }

  private respond(key: string, body: string | undefined): 'sent' | 'no credit' | 'rejected' {
    try {
      const isText = body?.[0] === TEXT;
      const options = body === undefined ? { key, removed: true } : { key, json: !isText };
      if (!this.subscription.respond(isText ? body!.slice(1) : body, options)) return 'no credit';
      this.reported = undefined;
      return 'sent';
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      this.rejection = `a value of the source cannot be delivered: ${error.message}`;
      return 'rejected';
    }
  }

  private block(isState: boolean): void {
    if (this.isBlocked) return;
    this.isBlocked = true;
    const notify = () => {
      for (const resolve of this.onSent.splice(0)) resolve();
    };
    const resume = () => {
      // The gap is reported while the outlet is still blocked, so that the state is complete only after the flush.
      if (this.owesGap) this.load.gap();
      this.owesGap = false;
      this.isBlocked = false;
      this.flush(isState);
      if (this.isBlocked) return;
      this.load.resumed();
      notify();
    };
    this.subscription.drained().then(resume, notify);
  }

  private report(): void {
    const reason = this.problem ?? this.rejection;
    if (reason === this.reported) return;
    this.reported = reason;
    if (reason === undefined) this.subscription.live();
    else this.subscription.stale(reason);
  }
}
