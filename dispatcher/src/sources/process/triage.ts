import type { Clock } from '@trunkline/proto/internal';
import { median, OverloadDetector, type Tolerances } from '../../core/overload-detector.js';
import { drawTicket } from './line.js';
import type { Outlet } from './outlet.js';
import type { SourceStatistics } from './source.js';

/** The queue is not to blame for a loss if the client has spent less than this share of its time in it. */
const MIN_QUEUED_SHARE = 1 / 8;
/** Clients that leave within this time count once, so that a cancelled batch is no overload, in ms. */
const TOGETHER = 5;
/** Equal timeouts are reported with some jitter. A request outwaits them by twice the observed one, within these ms. */
const MIN_JITTER = 20;
const MAX_JITTER = 150;
const TOLERANCES: Tolerances = {
  together: TOGETHER,
  withJitter: (timeout, spread) => timeout + Math.min(MAX_JITTER, Math.max(MIN_JITTER, 2 * spread)),
};

/** The wait of one item. Times are clock values in ms. */
interface Wait {
  /** The item's streams that have clients. */
  readonly outlets: Set<Outlet>;
  since: number;
  /** The item's place in the queue. */
  ticket: number;
  leftAt: number;
  started: { readonly at: number; readonly backlog: number; readonly isInTime: boolean } | undefined;
}

/**
 * Keeps an overloaded queue from giving every turn to a client that is about to give up.
 *
 * Once many clients have left between the start of their request and its answer, the items that have waited half as long
 * as those are taken out of the queue. They return to their places when they have outwaited those clients, and meanwhile
 * get only spare turns. Serving the newest item first instead would end the turns of users. While the backlog fits into the
 * clients' timeout, only the items that cannot finish in time are set aside. The overload ends when no item waits, none has
 * been set aside for that long, or the `OverloadLease` expires, and with the end of a stall.
 */
export class Triage<Item> {
  private readonly waits = new Map<Item, Wait>();
  /** The queued items that have not been set aside before, oldest first. */
  private readonly recent = new Set<Item>();
  private readonly setAside = new Set<Item>();
  /** The items without clients, which `linger` or `grace` keeps. Under overload, they are out of the queue too. */
  private readonly deserted = new Set<Item>();
  /** The range of waits for which an item is set aside, in ms. */
  private overload: { readonly from: number; readonly to: number } | undefined = undefined;
  /** Its window counts starts. */
  private readonly detector = new OverloadDetector<{ readonly waited: number; readonly queued: number }>(TOLERANCES);
  /** Whether the next review ends the overload. A start may occur while the queue is being iterated. */
  private isOver = false;
  /** Number of times that the queue has emptied or recovered. */
  private backlog = 0;

  /** @param limits The options that limit the queue's rate, for the log. */
  constructor(
    private readonly queue: { add(item: Item, ticket?: number): unknown; delete(item: Item): unknown },
    private readonly parts: { readonly context: { readonly clock: Clock }; readonly statistics: SourceStatistics },
    private readonly limits: string,
  ) {}

  get isOverloaded(): boolean {
    return this.overload !== undefined;
  }

  /** The item for a turn that the queue has no use for. */
  get spare(): Item | undefined {
    if (this.overload === undefined) return undefined;
    return (this.setAside.size > 0 ? this.setAside : this.deserted).values().next().value;
  }

  get waiting(): Iterable<Item> {
    return this.waits.keys();
  }

  /** Whether an item waits, in the queue or beside it. */
  has(item: Item): boolean {
    return this.waits.has(item);
  }

  /** Notes an item that has entered the queue. */
  add(item: Item, outlets: readonly Outlet[]): void {
    this.waits.set(item, { outlets: new Set(), since: this.now, ticket: drawTicket(), leftAt: 0, started: undefined });
    this.recent.add(item);
    for (const outlet of outlets) this.join(item, outlet);
  }

  /** Notes a further stream of an item, if that is waiting. */
  join(item: Item, outlet: Outlet): void {
    const wait = this.waits.get(item);
    if (wait === undefined) return;
    outlet.onDeserted = (isDeserted) => (isDeserted ? this.left(item, wait, outlet) : this.join(item, outlet));
    wait.outlets.add(outlet);
    if (!this.deserted.delete(item)) return;
    wait.since = this.now;
    wait.ticket = drawTicket();
    this.recent.add(item);
    if (this.overload !== undefined) this.queue.add(item);
  }

  /** Moves items out of the queue and back. Call it before choosing one. */
  review(): void {
    const { overload, recent, setAside, queue } = this;
    if (overload === undefined) return;
    if (this.isOver) {
      this.restoreOrder();
      return;
    }
    const { now } = this;
    for (const item of setAside) {
      const { since, ticket } = this.waits.get(item)!;
      if (now - since < overload.to) break;
      setAside.delete(item);
      queue.add(item, ticket);
    }
    const from = Math.max(overload.from, this.tolerableWait);
    for (const item of recent) {
      const waited = now - this.waits.get(item)!.since;
      if (waited < from) break;
      recent.delete(item);
      if (waited >= overload.to) continue;
      setAside.add(item);
      queue.delete(item);
    }
  }

  /** Notes that an item has left the queue with its turn. */
  start(item: Item): void {
    const wait = this.waits.get(item);
    if (wait === undefined) return;
    // A request that gets a spare turn is expected to time out.
    const isSpare = this.overload !== undefined && (this.setAside.has(item) || this.deserted.has(item));
    const { now } = this;
    const isInTime = now - wait.since < this.tolerableWait;
    this.delete(item);
    const { detector } = this;
    const { forecast } = detector;
    const [outlet] = wait.outlets;
    if (outlet !== undefined) {
      outlet.onAnswered = () => {
        if (detector.answered(this.now - now, this.now, forecast)) this.isOver = this.isOverloaded;
      };
    }
    const end = detector.started(now, this.wanted, this.setAside.size > 0);
    this.isOver ||= end === 'expired' || (end === 'recovered' && this.deserted.size === 0);
    if (isSpare || this.waits.size === 0) return;
    detector.count(1);
    wait.started = { at: now, backlog: this.backlog, isInTime };
    if (wait.outlets.size === 0) this.lose(wait);
  }

  delete(item: Item): void {
    if (!this.waits.delete(item)) return;
    for (const items of [this.recent, this.setAside, this.deserted]) items.delete(item);
    if (this.waits.size === 0) this.reset();
  }

  private restoreOrder(): void {
    const { setAside, recent, queue } = this;
    const waiting = [...setAside, ...recent];
    for (const item of setAside) queue.add(item, this.waits.get(item)!.ticket);
    for (const item of this.deserted) queue.add(item);
    setAside.clear();
    recent.clear();
    for (const item of waiting) recent.add(item);
    this.reset();
  }

  private reset(): void {
    this.isOver = false;
    this.overload = undefined;
    this.detector.reset();
    this.backlog++;
  }

  /** Number of waiting items that have clients. */
  private get wanted(): number {
    return this.waits.size - this.deserted.size;
  }

  private get tolerableWait(): number {
    return this.detector.forecast?.tolerableWait(this.now, this.wanted) ?? 0;
  }

  private get now(): number {
    return this.parts.context.clock.now();
  }

  private left(item: Item, wait: Wait, outlet: Outlet): void {
    if (!wait.outlets.delete(outlet) || wait.outlets.size > 0) return;
    wait.leftAt = this.now;
    if (this.waits.get(item) === wait) {
      this.recent.delete(item);
      this.setAside.delete(item);
      this.deserted.add(item);
      if (this.overload !== undefined) this.queue.delete(item);
    } else if (wait.started?.backlog === this.backlog && !outlet.isAnswered) this.lose(wait);
  }

  private lose({ since, leftAt, started }: Wait): void {
    const stayed = leftAt - since;
    const queued = Math.min(stayed, started!.at - since);
    const { detector } = this;
    if (!detector.timedOut(since, stayed - queued) || queued <= stayed * MIN_QUEUED_SHARE) return;
    if (!detector.separate(leftAt)) {
      // Departures are reported in rounds, so at a high rate, their starts must count once too.
      detector.count(-1);
      return;
    }
    const { from = Number.POSITIVE_INFINITY, to = 0 } = this.overload ?? {};
    // A start from before the last adjustment says nothing about the current range.
    if (queued >= from && queued < to && !started!.isInTime) return;
    const evidence = detector.blame({ waited: stayed, queued }, this.now);
    if (evidence === undefined) return;
    this.overload = {
      from: Math.min(from, median(evidence.timeouts.map((loss) => loss.queued)) / 2),
      to: Math.max(to, evidence.patience),
    };
    for (const item of this.deserted) this.queue.delete(item);
    this.parts.statistics.overloaded(this.limits);
  }
}
