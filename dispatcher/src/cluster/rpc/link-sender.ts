import { Fifo } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { ServiceTurns } from '../../core/service-turns.js';
import { LinkBacklog } from './link-backlog.js';
import { type Transit, TransitWindow } from './transit-window.js';

/** Heap size of a waiting transmission without its messages, in bytes. */
export const TURN_BYTES = 2048;
/** Bodies up to each of these sizes have their own window, so that none waits for a much larger one. */
const SIZE_CLASSES = [32 * 1024, 256 * 1024, 2048 * 1024, Number.POSITIVE_INFINITY];
const COMPACT_FROM = 64;
/** Time after which a post overtakes those whose senders have left, in ms. Posts that nobody awaits thus keep their order. */
const OVERTAKE_MS = 250;

/** The body of a post, or one call with pushed events. */
export interface Cargo {
  readonly code: number;
  readonly bytes: number;
  /** Whether it must not overtake earlier cargo of its service. Such cargo shares one session. */
  readonly isOrdered: boolean;
  /** Transmits the cargo. The owner then calls `arrived` or `end` of the turn. */
  start(turn: Turn): void;
}

export type CargoKind = Omit<Cargo, 'start'>;

/** Transmissions that share a window. */
class Lane {
  readonly turns = new ServiceTurns<Turn>({
    service: ({ code }) => code,
    isCall: ({ isOrdered }) => !isOrdered,
    since: ({ since }) => since,
    isWaiting: ({ state }) => state === 'waiting',
  });
  /** Posts whose senders have left, in their order of arrival. */
  readonly abandoned = new Fifo<Turn>();

  constructor(
    readonly window: TransitWindow,
    readonly backlog: LinkBacklog,
  ) {}

  postpone(turn: Turn): void {
    const { abandoned } = this;
    let at = abandoned.size;
    while (at > 0 && abandoned.at(at - 1)!.number > turn.number) at--;
    if (at === abandoned.size) abandoned.push(turn);
    else abandoned.replace(at, [turn, abandoned.at(at)!]);
  }

  /** Whether the next post with a sender lets an earlier one without a sender go first. */
  yields(now: number): boolean {
    const { order } = this.turns;
    const [next, earlier] = [order.peek(now), this.abandoned.peek()];
    if (next?.state !== 'waiting' || earlier === undefined || order.isOverloaded) return false;
    return earlier.number < next.number && now - next.since < OVERTAKE_MS;
  }
}

/** The place of one transmission in the backlog of a link, and later in its window. */
export class Turn {
  state: 'waiting' | 'abandoned' | 'transit' | 'ended' = 'waiting';
  transit: Transit | undefined = undefined;
  readonly code: number;
  readonly bytes: number;
  readonly isOrdered: boolean;

  /** @param cargo Undefined once it has left the backlog, because the queues release a turn only later. */
  constructor(
    private readonly sender: LinkSender,
    readonly lane: Lane,
    public cargo: Cargo | undefined,
    readonly since: number,
    /** Ascends in the order of arrival. */
    readonly number: number,
  ) {
    ({ code: this.code, bytes: this.bytes, isOrdered: this.isOrdered } = cargo!);
  }

  /** Whether `arrived` must be called. Otherwise the answer can stand for the arrival, however long it takes. */
  get needsMeasurement(): boolean {
    return this.transit?.isMeasured === true;
  }

  /** Reports that the cargo has had to wait for a session until now, which says nothing about the load. */
  connected(): void {
    if (this.transit !== undefined) this.transit = { ...this.transit, startedAt: this.sender.now };
  }

  /** Reports that the other node has received the cargo. */
  arrived(): void {
    if (this.transit !== undefined) this.lane.window.measure(this.transit, this.sender.now);
    this.end();
  }

  /** Gives up the place without a measurement. */
  end(): void {
    this.sender.remove(this);
  }

  /** Reports that the sender has its answer. */
  answered(): void {
    const { order } = this.lane.turns;
    order.answered(this);
    order.finished(this, this.sender.now);
    this.end();
  }

  /** Reports that the sender has left without an answer. Cargo that has not started then yields to others. */
  abandon(): void {
    this.lane.turns.order.abandoned(this, this.sender.now);
    if (this.state === 'waiting') this.sender.postpone(this);
  }

  /** Ends a transmission whose outcome says nothing about the load. */
  fail(): void {
    this.lane.turns.order.forget(this);
    this.end();
  }
}

/**
 * Transmits the posts and pushes for one other node in turn. If all shared a full link at once, each would arrive only
 * after its sender had given up. The backlog thus forms here, where it can be ordered, bounded and reported.
 */
export class LinkSender {
  /** The waiting posts and pushes, without the abandoned posts. */
  readonly backlog = { bytes: 0, count: 0 };
  /** The waiting posts whose senders have left. */
  readonly abandoned = { bytes: 0, count: 0 };
  /** Time since which something has been waiting, or undefined. */
  since: number | undefined = undefined;
  /** The shortest round trip of the link, in ms. */
  roundTrip: number | undefined = undefined;
  /** The round trip of the newest session, in ms. */
  latestRoundTrip = 0;
  /** One for each size class, and a last one for ordered cargo. */
  private readonly lanes: readonly Lane[];
  private isSending = false;
  private submitted = 0;
  /** The overload that last made the link refuse cargo, and when it did. */
  private refused: { readonly since: number; readonly at: number } | undefined = undefined;

  /** @param hasLink Without a link, nothing waits here, so that each sender learns at once what has become of the node. */
  constructor(
    private readonly core: Core,
    private readonly hasLink: () => boolean,
    private readonly maxDelay: number,
  ) {
    this.lanes = Array.from(
      { length: SIZE_CLASSES.length + 1 },
      () => new Lane(new TransitWindow(this), new LinkBacklog(maxDelay)),
    );
  }

  get now(): number {
    return this.core.now();
  }

  get waitingCount(): number {
    return this.backlog.count + this.abandoned.count;
  }

  get waitingBytes(): number {
    return this.backlog.bytes + this.abandoned.bytes;
  }

  get transitBytes(): number {
    return this.lanes.reduce((sum, { window }) => sum + window.bytes, 0);
  }

  /** Time since which the link has been overloaded. Refusals can empty the backlog for a moment, which ends no overload. */
  get overloadedSince(): number | undefined {
    const { refused, since, now } = this;
    if (refused === undefined || now - refused.at >= this.maxDelay) return since;
    return refused.since;
  }

  noteRefusal(): void {
    this.refused = { since: this.overloadedSince ?? this.now, at: this.now };
  }

  noteRoundTrip(ms: number): void {
    this.latestRoundTrip = ms;
    this.roundTrip = Math.min(ms, this.roundTrip ?? ms);
    this.send();
  }

  private laneOf({ isOrdered, bytes }: CargoKind): Lane {
    return this.lanes[isOrdered ? SIZE_CLASSES.length : SIZE_CLASSES.findIndex((size) => bytes <= size)]!;
  }

  /** Whether such cargo would take longer than `cluster.maxLinkDelay`. */
  isFull(cargo: CargoKind): boolean {
    return this.laneOf(cargo).backlog.isFull(cargo.code, this.now);
  }

  /** Starts the cargo, possibly before it returns, or adds it to the backlog. */
  submit(cargo: Cargo): Turn {
    const { now } = this;
    const lane = this.laneOf(cargo);
    const turn = new Turn(this, lane, cargo, now, ++this.submitted);
    if (lane.turns.size === 0 && lane.window.hasRoom(now)) {
      this.start(turn, false);
      return turn;
    }
    if (lane.turns.size > Math.max(COMPACT_FROM, 2 * this.backlog.count)) lane.turns.compact();
    lane.backlog.add(turn.code, turn.bytes, now);
    this.backlog.bytes += turn.bytes;
    this.backlog.count++;
    this.since ??= this.overloadedSince ?? now;
    lane.turns.push(turn);
    this.send();
    return turn;
  }

  /** Like `submit`, for a post whose sender has already left. */
  resubmit(cargo: Cargo): Turn {
    const turn = new Turn(this, this.laneOf(cargo), cargo, this.now, ++this.submitted);
    this.since ??= this.overloadedSince ?? this.now;
    this.addAbandoned(turn);
    return turn;
  }

  postpone(turn: Turn): void {
    this.leaveBacklog(turn);
    this.addAbandoned(turn);
  }

  private addAbandoned(turn: Turn): void {
    turn.state = 'abandoned';
    turn.lane.postpone(turn);
    this.abandoned.bytes += turn.bytes;
    this.abandoned.count++;
    this.send();
  }

  remove(turn: Turn): void {
    if (turn.state === 'ended') return;
    if (turn.transit === undefined) this.leaveBacklog(turn);
    else {
      turn.lane.window.end(turn.transit);
      turn.lane.backlog.endTransit(turn.code, turn.bytes);
    }
    turn.state = 'ended';
    turn.transit = undefined;
    turn.cargo = undefined;
    if (this.since !== undefined) this.send();
  }

  private leaveBacklog({ state, lane, code, bytes }: Turn): void {
    if (state === 'waiting') lane.backlog.remove(code, bytes, this.now);
    const total = state === 'waiting' ? this.backlog : this.abandoned;
    total.bytes -= bytes;
    total.count--;
  }

  /** Starts as much as the windows allow. A start can end other turns, which must not begin a second pass. */
  private send(): void {
    if (this.isSending) return;
    this.isSending = true;
    try {
      while (this.lanes.some((lane) => this.sendNext(lane)));
    } finally {
      this.isSending = false;
    }
    if (this.waitingCount === 0) this.since = undefined;
  }

  private sendNext(lane: Lane): boolean {
    const { turns, abandoned, window } = lane;
    const mayUseSpare = abandoned.size > 0 && this.backlog.count === 0;
    if ((turns.size === 0 && !mayUseSpare) || (!window.hasRoom(this.now) && this.hasLink())) return false;
    const isAwaited = turns.size > 0 && !lane.yields(this.now);
    const turn = (isAwaited ? turns.shift(this.now) : abandoned.shift())!;
    if (turn.state !== (isAwaited ? 'waiting' : 'abandoned')) return true;
    if (isAwaited) turns.charge(turn.bytes);
    this.start(turn, true);
    return true;
  }

  private start(turn: Turn, hasWaited: boolean): void {
    const { cargo } = turn;
    const isAlwaysMeasured = turn.isOrdered || turn.state === 'abandoned';
    turn.lane.backlog.beginTransit(turn.code, turn.bytes);
    if (hasWaited) this.leaveBacklog(turn);
    turn.cargo = undefined;
    turn.state = 'transit';
    turn.transit = turn.lane.window.begin(turn.bytes, this.now, isAlwaysMeasured);
    cargo!.start(turn);
  }
}
