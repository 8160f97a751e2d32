// The rules of `"serves": "events"` (providers.md): every hole in a reader's numbers needs a gap, and every gap a cause.
import type { Guarantee } from '../model.js';

/** What the models of a market need from a run. */
export interface Referee {
  /** The longest time that a message takes through all tiers without faults, in milliseconds. */
  readonly propagation: number;
  now(): number;
  count(rule: string): void;
  fail(guarantee: Guarantee, what: string): void;
}

export interface TradeView {
  readonly name: string;
  /** The size of the largest ring on the way to the reader. */
  readonly ring: number;
  /** The reader's filter passes the multiples of this number. */
  readonly step: number;
  readonly openedAt: number;
  /** The highest number received, or 0. */
  newest: number;
  /** The number of trades before the subscription was first live. It is owed all later ones. */
  joinedAfter: number;
  /** The number of trades before the last gap. */
  toldUpTo: number;
  /** Whether a gap has come since the newest trade. */
  hasGap: boolean;
  /** Time until which the reader's own connection is broken or recovering. */
  awayUntil: number;
  /** The causes that have had their gap. */
  readonly reported: Set<Interruption | 'snapshot'>;
}

/** A new run of the handler, or its call of `gap()`. */
interface Interruption {
  readonly at: number;
  /** The number of different trades that handlers had sent before. */
  readonly sentBefore: number;
}

/** One stream of trades, which are numbered from 1 whether or not a handler runs. */
export class TradeModel {
  newest = 0;
  /** Time until which a fault or a move between nodes can lose trades, or delay a gap. */
  disturbedUntil = 0;
  private readonly interruptions: Interruption[] = [];
  /** The time at which each trade was first sent. */
  private readonly sentAt = new Map<number, number>();

  /** @param firstRuns The number of handlers with which the stream opens. */
  constructor(
    private readonly referee: Referee,
    private firstRuns = 1,
  ) {}

  startRun(): void {
    if (this.firstRuns-- <= 0) this.interrupt();
  }

  interrupt(): void {
    this.interruptions.push({ at: this.referee.now(), sentBefore: this.sentAt.size });
  }

  sent(n: number): void {
    if (!this.sentAt.has(n)) this.sentAt.set(n, this.referee.now());
  }

  open(name: string, ring: number, step = 1): TradeView {
    const received = { newest: 0, joinedAfter: Infinity, toldUpTo: 0, hasGap: false, awayUntil: 0 };
    return { name, ring, step, openedAt: this.referee.now(), reported: new Set(), ...received };
  }

  live(view: TradeView): void {
    view.joinedAfter = Math.min(view.joinedAfter, this.newest);
  }

  message(view: TradeView, n: number): void {
    const { referee } = this;
    if (n <= view.newest) return;
    const previous = n - view.step;
    if (previous > (view.newest || view.joinedAfter)) {
      const place = this.placeOf(view, n);
      // The gap for a hole within a replay precedes the whole replay, but not the trades that were lost.
      if (!view.hasGap && view.toldUpTo < previous)
        referee.fail('events', `no gap ${place}: ${view.name} received trade ${n} after ${view.newest}`);
      referee.count(`holes ${place}`);
    }
    view.newest = n;
    view.hasGap = false;
  }

  private placeOf({ newest, openedAt, awayUntil }: TradeView, n: number): string {
    if (newest === 0) return 'before the first event';
    if (this.sentAt.get(n)! < openedAt) return 'at late subscribers';
    return this.referee.now() <= awayUntil ? 'at resuming subscribers' : 'at connected subscribers';
  }

  gap(view: TradeView): void {
    const { referee } = this;
    view.hasGap = true;
    view.toldUpTo = this.newest;
    if (referee.now() <= Math.max(this.disturbedUntil, view.awayUntil)) return;
    const cause = this.causes(view).find((each) => !view.reported.has(each));
    if (cause === undefined) referee.fail('events', `${view.name} received a gap without a cause`);
    else view.reported.add(cause);
    referee.count('gaps matched to a cause');
  }

  private causes(view: TradeView): (Interruption | 'snapshot')[] {
    const since = this.referee.now() - this.referee.propagation;
    const recent = this.interruptions.filter(({ at }) => at >= since);
    return view.openedAt >= since && this.maySpanLoss(view) ? ['snapshot', ...recent] : recent;
  }

  /** Whether a view's snapshot can begin before the last interruption or fault. */
  maySpanLoss({ ring, openedAt }: TradeView): boolean {
    const arrived = [...this.sentAt.values()].filter((at) => at < openedAt - this.referee.propagation);
    const sentBefore = Math.max(
      this.interruptions.at(-1)?.sentBefore ?? 0,
      arrived.filter((at) => at <= this.disturbedUntil).length,
    );
    return ring > 0 && sentBefore > 0 && arrived.length - sentBefore < ring;
  }
}
