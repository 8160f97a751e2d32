// The rules of `"serves": "events"` (providers.md): every hole in a reader's numbers needs a gap after its last trade, and
// every gap needs a cause.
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
  /** Whether an edge on the way retains the last trade per key, so that a snapshot can have holes. */
  readonly isSparse: boolean;
  /** The reader's filter passes the multiples of this number. */
  readonly step: number;
  readonly openedAt: number;
  /** The highest number received, or 0. */
  newest: number;
  /** The number of trades before the subscription was first live. It is owed all later ones. */
  joinedAfter: number;
  liveAt: number;
  /** The number of trades before the last gap. */
  toldUpTo: number;
  /** Time until which the reader's own connection is broken or recovering. */
  awayUntil: number;
  /** The causes that have had their gap. */
  readonly reported: Set<Cause>;
  /** The trades of a snapshot that the other provider of a merged stream has overtaken. */
  readonly overtaken: Set<number>;
}

/** A new run of the handler, its first trade, or its call of `gap()`. */
interface Interruption {
  readonly at: number;
  /** The number of different trades that handlers had sent before. */
  readonly sentBefore: number;
  /** Stands for the snapshot that an edge's table fetches afterwards, which may not be complete. */
  readonly resync: object;
}

type Cause = object | 'snapshot';

/** An edge fetches a snapshot again "within a second" (guarantees.md). */
const RESYNC_WITHIN = 1000;

/** One stream of trades, which are numbered from 1 whether or not a handler runs. */
export class TradeModel {
  newest = 0;
  /** Time until which a fault or a move between nodes can lose trades, or delay a gap. */
  disturbedUntil = 0;
  private readonly interruptions: Interruption[] = [];
  /** Each may cause one gap until its time. */
  private readonly losses: { readonly until: number }[] = [];
  /** The time at which each trade was first sent. */
  private readonly sentAt = new Map<number, number>();

  private readonly isMerged: boolean;

  /** @param firstRuns The number of handlers with which the stream opens. */
  constructor(
    private readonly referee: Referee,
    private firstRuns = 1,
  ) {
    this.isMerged = firstRuns > 1;
  }

  /** Returns whether the run replaces an earlier one. */
  startRun(): boolean {
    if (this.firstRuns-- > 0) return false;
    this.interrupt();
    return true;
  }

  interrupt(): void {
    this.interruptions.push({ at: this.referee.now(), sentBefore: this.sentAt.size, resync: {} });
  }

  /** Notes an interruption that the dispatcher may take some time to notice. */
  expectLoss(withinMs: number): void {
    this.losses.push({ until: this.referee.now() + withinMs });
  }

  sent(n: number): void {
    if (!this.sentAt.has(n)) this.sentAt.set(n, this.referee.now());
  }

  open(name: string, ring: number, step = 1, isSparse = false): TradeView {
    const received = { newest: 0, joinedAfter: Infinity, liveAt: Infinity, toldUpTo: 0, awayUntil: 0 };
    return {
      name,
      ring,
      step,
      isSparse,
      openedAt: this.referee.now(),
      reported: new Set(),
      overtaken: new Set(),
      ...received,
    };
  }

  live(view: TradeView): void {
    view.joinedAfter = Math.min(view.joinedAfter, this.newest);
    view.liveAt = Math.min(view.liveAt, this.referee.now());
  }

  /** A reader that joins a run before its feed connects is owed the trades from then on, unless it has had a gap. */
  missedWhileConnecting(view: TradeView, n: number, runStartedAt: number): void {
    if (view.newest + view.toldUpTo === 0 && view.liveAt >= runStartedAt && view.liveAt < Infinity)
      view.joinedAfter = Math.max(view.joinedAfter, n);
  }

  message(view: TradeView, n: number): void {
    const { referee } = this;
    view.overtaken.delete(n);
    if (n <= view.newest) return;
    const isReplayed = this.sentAt.get(n)! < view.openedAt;
    if (!isReplayed && view.overtaken.size > 0)
      referee.fail('events', `no gap at late subscribers: ${view.name} lacks trades ${[...view.overtaken]}`);
    const previous = n - view.step;
    if (previous > (view.newest || view.joinedAfter)) {
      const place = this.placeOf(view, n);
      // A reader that reloads at its last gap must find every trade of the hole.
      if (view.toldUpTo < previous && isReplayed && this.isMerged)
        for (let missing = previous; missing > view.newest; missing -= view.step) view.overtaken.add(missing);
      else if (view.toldUpTo < previous)
        referee.fail('events', `no gap ${place}: ${view.name} received trade ${n} after ${view.newest}`);
      referee.count(`holes ${place}`);
    }
    view.newest = n;
  }

  private placeOf({ newest, openedAt, awayUntil }: TradeView, n: number): string {
    if (newest === 0) return 'before the first event';
    if (this.sentAt.get(n)! < openedAt) return 'at late subscribers';
    return this.referee.now() <= awayUntil ? 'at resuming subscribers' : 'at connected subscribers';
  }

  gap(view: TradeView): void {
    const { referee } = this;
    view.toldUpTo = this.newest;
    if (referee.now() <= Math.max(this.disturbedUntil, view.awayUntil)) return;
    const cause = this.causes(view).find((each) => !view.reported.has(each));
    if (cause === undefined) referee.fail('events', `${view.name} received a gap without a cause`);
    else view.reported.add(cause);
    referee.count('gaps matched to a cause');
  }

  private causes(view: TradeView): Cause[] {
    const since = this.referee.now() - this.referee.propagation;
    const resyncs = view.isSparse ? this.interruptions.filter(({ at }) => at >= since - RESYNC_WITHIN) : [];
    const recent = [
      ...this.interruptions.filter(({ at }) => at >= since),
      ...resyncs.map(({ resync }) => resync),
      ...this.losses.filter(({ until }) => until >= since),
    ];
    return view.openedAt >= since && this.maySpanLoss(view) ? ['snapshot', ...recent] : recent;
  }

  /** Whether a view's snapshot can begin before the last interruption or fault. */
  maySpanLoss({ ring, openedAt, isSparse }: TradeView): boolean {
    if (isSparse) return true;
    const arrived = [...this.sentAt.values()].filter((at) => at < openedAt - this.referee.propagation);
    const sentBefore = Math.max(
      this.interruptions.at(-1)?.sentBefore ?? 0,
      arrived.filter((at) => at <= this.disturbedUntil).length,
    );
    return ring > 0 && sentBefore > 0 && arrived.length - sentBefore < ring;
  }
}
