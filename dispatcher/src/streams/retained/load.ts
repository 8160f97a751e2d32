import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { Upstream } from '../../providers/upstream.js';
import type { RetainingStream } from './retaining-stream.js';

/** Interval for checking whether a provider that has reported a loss is available again, in ms. */
const REPAIR_POLL = 3000;

export const LOADING_REASON = 'waiting for the current state';

/**
 * - `loading`: the provider is sending its state.
 * - `assumed`: the provider has no state to send, or a source's own wait has expired. The marker may still arrive.
 * - `lost`: the provider has reported a loss, and may send its state again.
 * - `torn`: it has reported a loss in the middle of its state, so a marker would not be true.
 * - `refetching`: a new request replaces the upstream subscription.
 * - `over`: the state is complete, or the upstream subscription has ended.
 */
type Phase = 'loading' | 'assumed' | 'lost' | 'torn' | 'refetching' | 'over';
type Event = 'start' | 'assume' | 'lose' | 'tear' | 'refetch' | 'close';

const transitions: Record<Phase, Partial<Record<Event, Phase>>> = {
  loading: { start: 'loading', assume: 'assumed', lose: 'lost', tear: 'torn', close: 'over' },
  assumed: { start: 'loading', assume: 'assumed', lose: 'lost', tear: 'torn', close: 'over' },
  lost: { start: 'loading', assume: 'assumed', lose: 'lost', tear: 'torn', refetch: 'refetching', close: 'over' },
  torn: { start: 'loading', assume: 'assumed', lose: 'torn', tear: 'torn', refetch: 'refetching', close: 'over' },
  refetching: { close: 'over' },
  over: {},
};

export interface LoadEvents {
  /** The provider has reported a loss, and has not sent its state again. */
  refetch(load: Load): void;
  /** The time that `wait` has given the provider is over. */
  waitExpired(load: Load, isAvailable: boolean): void;
}

interface LoadingStream extends RetainingStream {
  readonly source: { isDown(upstream: Upstream): boolean } | undefined;
}

/** The transfer of the whole state from one upstream subscription (PROTOCOL.md §31). */
export class Load implements TimerOwner {
  phase: Phase = 'loading';
  /** Why the load cannot finish, as found here or by an upstream dispatcher. */
  obstacle = '';
  /** Whether the provider has promised to report the end of the load. */
  isAnnounced = false;
  /** Whether the provider has confirmed a value that the stream does not retain. */
  isConfirmed = false;
  /** The stream's sequence number when the state began, or was lost. */
  private after = 0;
  /** Whether a marker has followed the last loss without repairing it. The source may then be available again. */
  private hasIgnoredMark = false;
  private readonly timer = new Timer(this);

  constructor(
    private readonly stream: LoadingStream,
    readonly upstream: Upstream,
    private readonly events: LoadEvents,
  ) {}

  /** Whether a response has arrived since the state began, or was lost. */
  get hasResponses(): boolean {
    return this.stream.sequence > this.after;
  }

  get isBroken(): boolean {
    return this.phase === 'lost' || this.phase === 'torn';
  }

  /** Whether an upstream dispatcher has announced the load. It then repairs losses, and reports the end with LOAD. */
  get isRelayed(): boolean {
    return this.isAnnounced && this.upstream.provider.relay !== undefined;
  }

  private get isSourceDown(): boolean {
    return this.stream.source?.isDown(this.upstream) === true;
  }

  private apply(event: Event): void {
    const next = transitions[this.phase][event];
    if (next === undefined) throw new TrunklineError('STATE_INVALID', `a load that is ${this.phase} cannot ${event}`);
    this.phase = next;
    this.hasIgnoredMark = false;
    if (next !== 'assumed') this.after = this.stream.sequence;
    if (!this.isBroken) this.stream.core.context.timers.stop(this.timer);
  }

  start(): void {
    this.obstacle = '';
    this.isConfirmed = false;
    this.apply('start');
  }

  wait(ms: number): void {
    if (this.phase === 'loading') this.schedule(ms);
  }

  assume(): void {
    this.apply('assume');
  }

  /** Starts the time in which a provider that has reported a loss may send its state again. */
  break(isTorn: boolean, delay: number): void {
    if (!this.isBroken) this.schedule(delay);
    this.apply(isTorn ? 'tear' : 'lose');
  }

  close(): void {
    this.apply('close');
  }

  /** Handles the end-of-keys marker, and returns whether the responses before it are the whole state. */
  mark(hasLoss: boolean): boolean {
    const isWhole = this.isWhole(hasLoss);
    this.hasIgnoredMark ||= !isWhole;
    return isWhole;
  }

  private isWhole(hasLoss: boolean): boolean {
    const { isTable, history } = this.stream;
    if (this.phase === 'torn') return false;
    if (this.hasResponses) return true;
    // A last value cannot be deleted, so only a response repairs it.
    if (!isTable) return this.phase !== 'lost' && !hasLoss && !(history?.isState && history.hasValues);
    if (this.phase !== 'lost') return true;
    // A marker directly after a gap may refer to the responses before the gap, so it must neither delete a key nor end
    // an outage. A new request then decides whether the table is empty.
    return !history!.hasValues && !history!.isIncomplete && !this.isSourceDown;
  }

  /** Whether a final response or a successful end completes the keys. */
  isCompletedByEnd(isFinal: boolean): boolean {
    return this.phase === 'loading' && (isFinal || this.hasResponses) && this.upstream.provider.relay === undefined;
  }

  private schedule(ms: number): void {
    this.stream.core.context.timers.start(this.timer, ms);
  }

  onTimer(): void {
    const isLive = this.upstream.state === 'live';
    if (!this.isBroken) this.events.waitExpired(this, isLive && !this.isSourceDown);
    else if (!isLive || (this.isSourceDown && !this.hasIgnoredMark)) this.schedule(REPAIR_POLL);
    else if (!this.stream.core.stopping) {
      this.apply('refetch');
      this.events.refetch(this);
    }
  }
}
