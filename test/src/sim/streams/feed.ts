import type { RespondOptions, Subscription } from '@trunkline/publisher/core';
import { paddingOf } from './bodies.js';
import { LOSS, type Run, type Value } from './model.js';
import type { ModelProvider } from './provider.js';
import type { Change, Follower } from './sources.js';
import type { Stage } from './stage.js';

/** Longer than the default `loadWait`, in milliseconds. */
const MARK_AFTER = 4000;
/** Interval between the calls of `live()`, in milliseconds. */
export const LIVE_EVERY = 400;
/** Time within which the SDK reports a dropped response, in milliseconds. */
const DROP_REPORTED = 2500;
const ignore = () => {};

export const attrsOf = ({ id, desk, level, secret }: Value) => ({ id, desk, level, ...(secret && { secret }) });
export const bodyOf = ({ id, desk }: Value, size = 120) => ({ id, desk, padding: paddingOf(id, size) });

export function respond(subscription: Subscription, value: Value, options: RespondOptions, size?: number): boolean {
  return subscription.respond(bodyOf(value, size), { key: value.key, attrs: attrsOf(value), ...options });
}

/** What the events of a run do to a handler call for a table. */
export interface TableFeed extends Follower {
  fail(retryable: boolean): void;
  /** The source has lost changes. */
  skip(): void;
  reportHealth(): void;
  crashed(): void;
}

/** One handler call for a table. It sends all keys and then every change, in the style of its provider. */
export class Feed implements TableFeed {
  readonly stream: string;
  private readonly run: Run;
  private readonly stage: Stage;
  private queue: Change[];
  /** Called once all keys have been sent. */
  private onLoaded: (() => void) | undefined = undefined;
  /** Number of responses after which a slow load pauses, or -1. */
  private pausesAfter = -1;
  private isWaiting = false;
  private isStale = false;

  constructor(
    private readonly provider: ModelProvider,
    private readonly subscription: Subscription,
  ) {
    this.stage = provider.stage;
    this.run = provider.startRun(subscription);
    this.stream = this.run.stream;
    this.queue = this.state();
  }

  private state(): Change[] {
    return [...this.stage.model.tableOf(this.stream).values()].map((value) => ({ value, removed: false }));
  }

  /** Returns the result of the handler. */
  start(): Promise<void> | undefined {
    const { provider, subscription, stage } = this;
    const { style, sources } = provider;
    provider.feeds.add(this);
    sources.followers.add(this);
    subscription.signal.addEventListener('abort', () => {
      provider.feeds.delete(this);
      sources.followers.delete(this);
    });
    if (provider.reportsLive) stage.later(LIVE_EVERY, () => this.tick());
    const isEmpty = this.queue.length === 0;
    const mark = () => {
      subscription.loaded();
      // Where only the last response is retained, the marker does not confirm it.
      if (isEmpty && !this.isStale) this.live();
    };
    if (style === 'careless') {
      // Returning completes the keys only after a key, and not during an outage.
      this.onLoaded = isEmpty || sources.state === 'stale' ? mark : ignore;
      this.send();
      return undefined;
    }
    if (style === 'slow' && sources.hasDelays) this.pausesAfter = stage.dice.between(0, this.queue.length);
    // A slow provider marks in the same way each time, as a real one does.
    if (style === 'careful' && !isEmpty && stage.dice.chance(0.6)) {
      return new Promise((resolve) => {
        this.onLoaded = resolve;
        this.send();
      });
    }
    this.onLoaded = style === 'late' ? () => this.markLate(mark) : mark;
    this.wait(stage.dice.pick([0, 30, 300]));
    this.reportSource();
    return undefined;
  }

  private markLate(mark: () => void): void {
    const { provider, stage } = this;
    provider.sources.loadsUntil = Math.max(provider.sources.loadsUntil, stage.now() + MARK_AFTER);
    this.onLoaded = mark;
    this.wait(MARK_AFTER);
  }

  changed(change: Change): void {
    if (this.queue.push(change) === 1) this.stage.later(0, () => this.send());
  }

  sourceChanged(): void {
    this.stage.later(0, () => this.send());
  }

  fail(retryable: boolean): void {
    this.subscription.end({ code: 'REFUSED', retryable });
  }

  /** Loses all unsent changes and reports a gap. Some providers then send their whole state, and the others nothing. */
  skip(): void {
    const { stage, subscription, provider } = this;
    if (this.onLoaded !== undefined) return;
    if (this.queue.length > 0) stage.model.count('gaps that lost changes');
    provider.sources.losses++;
    this.queue = [];
    subscription.gap();
    if (provider.style === 'late' || stage.dice.chance(0.6)) return;
    this.queue = this.state();
    this.onLoaded = () => subscription.loaded();
    this.send();
  }

  reportHealth(): void {
    const works = this.provider.isResponsive && !this.isStale && !this.subscription.over;
    this.run.downSince = works ? Infinity : Math.min(this.run.downSince, this.stage.now());
  }

  /** Called when the provider's process has died. */
  crashed(): void {
    this.provider.sources.followers.delete(this);
  }

  private reportSource(): void {
    const isStale = this.provider.sources.state === 'stale';
    if (isStale === this.isStale) return;
    this.isStale = isStale;
    if (isStale) this.subscription.stale('the source is down');
    else this.live();
    this.reportHealth();
  }

  private live(): void {
    if (this.subscription.live()) this.run.heardAt = this.stage.now();
  }

  private tick(): void {
    if (this.subscription.over) return;
    if (this.provider.sources.state === 'working' && !this.isStale) this.live();
    this.stage.later(LIVE_EVERY, () => this.tick());
  }

  private wait(ms: number): void {
    this.isWaiting = true;
    this.stage.later(ms, () => this.resume());
  }

  private resume(): void {
    this.isWaiting = false;
    this.send();
  }

  /** Interrupts the load for longer than `loadWait`, or hangs for much longer. */
  private pause(): void {
    const { stage, provider } = this;
    const hangs = stage.dice.chance(0.25);
    const time = hangs ? stage.dice.between(10_000, 20_000) : stage.dice.between(500, 5000);
    stage.trace(`${this.stream} pauses its load for ${time} ms`);
    stage.model.count(hangs ? 'hung loads' : 'slow loads');
    provider.sources.loadsUntil = Math.max(provider.sources.loadsUntil, stage.now() + time);
    this.wait(time);
  }

  private send(): void {
    const { subscription, stage } = this;
    this.reportSource();
    while (!this.isWaiting && !this.isStale && !subscription.over) {
      const [change] = this.queue;
      if (this.pausesAfter-- === 0) this.pause();
      else if (change === undefined) {
        const { onLoaded } = this;
        this.onLoaded = undefined;
        onLoaded?.();
        return;
      } else if (this.sendChange(change)) {
        this.run.heardAt = stage.now();
        if (this.onLoaded !== undefined) this.run.loadedAt = stage.now();
        this.run.last = change.removed ? undefined : change.value;
        this.queue.shift();
      } else if (this.provider.style === 'careless') this.drop();
      else {
        this.isWaiting = true;
        subscription.drained().then(() => this.retry(), ignore);
      }
    }
  }

  private retry(): void {
    this.resume();
    // The SDK takes a response for lost if an outage delays its retry.
    if (this.isStale) this.noteLoss();
  }

  private sendChange({ value, removed }: Change): boolean {
    // Half of the tombstones carry the deleted value.
    return removed && value.id % 2 === 0
      ? this.subscription.respond(undefined, { key: value.key, removed })
      : respond(this.subscription, value, { removed }, this.stage.valueBytes);
  }

  private drop(): void {
    const { stage } = this;
    stage.trace(`${this.stream} drops ${this.queue.shift()!.value.id}`);
    stage.model.count('responses dropped from tables');
    stage.tables?.delayData(DROP_REPORTED);
    this.noteLoss();
  }

  private noteLoss(): void {
    this.provider.sources.losses++;
    this.stage.model.disturb(LOSS, ['table']);
  }
}
