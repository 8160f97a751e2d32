// Infers when the state is complete for providers that need not report it: handlers registered with `provide`, and
// upstream dispatchers that retain no keys (PROTOCOL.md §31.2).
// Add none: a provider that they do not suit should use `provideTable`.
import { Timer } from '@trunkline/proto/internal';
import { LOAD_WAIT } from '../../options/tables/streams.js';
import type { Upstream } from '../../providers/upstream.js';
import { Load, type LoadEvents } from '../retained/load.js';
import { initialStateLoaded } from '../retained/outdated-keys.js';
import type { Stream } from '../stream.js';

/**
 * `loadWait` is counted in this number of steps. Each new key restarts it, up to `MAX_STEPS` in all.
 * A handler that is still running has that many steps for its first key too.
 */
const STEPS = 6;
const MAX_STEPS = 3 * STEPS;
/** Minimum interval for checking whether an unavailable provider is back, in ms. */
const MIN_POLL = 100;
/**
 * A handler may mark the end of its keys for some params only. A stream that has never been marked therefore stops
 * waiting once it has had changes but no new key for this long, in ms.
 */
const MARK_WAIT = 60_000;
/** A handler may send further keys after its marker, so outdated keys stay until none has come for this long, in ms. */
export const SETTLED_AFTER = 200;
/** Maximum number of codes of a range whose markings are remembered. */
const MAX_MARKINGS = 10_000;

const ADVICE =
  'the provider has not reported when its table is complete: use provideTable, or call loaded() in every call of the handler and set "loadWait" above the longest load, or set "loadWait": "0s" if it sends only changes';
const EARLY_RETURN =
  'a handler has returned without rows or loaded(), so its table is still loading: call loaded() on every path, also if there are no rows, or use provideTable; if the rows follow later, set "loadWait" above the longest load';
const UNMARKED = 'waiting for the handler to call loaded(), or in Python to yield SnapshotEnd()';

/** How handlers have marked the end of their keys: by calling `loaded()`, or only by returning after a key. */
type Marking = 'called' | 'implied';

/** What a service remembers of the earlier calls of its handlers. */
export class Markings {
  private readonly byCode = new Map<number, Marking>();
  private advised: readonly string[] = [];

  of(code: number): Marking | undefined {
    return this.byCode.get(code);
  }

  note(code: number, marking: Marking): void {
    const known = this.of(code);
    if (known === undefined ? this.byCode.size < MAX_MARKINGS : known === 'implied') this.byCode.set(code, marking);
  }

  forget(code: number): void {
    this.byCode.delete(code);
  }

  /** Logs each advice once. */
  advise({ core, code }: Stream, advice: string): void {
    if (this.advised.includes(advice)) return;
    this.advised = [...this.advised, advice];
    core.log.warn({ service: code }, advice);
  }
}

/** With a wait of 0, a provider that has never marked its keys sends only changes, so there is no state to fetch. */
export function sendsOnlyChanges({ service, code }: Stream): boolean {
  return service.definition.loadWait === 0 && service.markings.of(code) === undefined;
}

export interface InferenceEvents extends LoadEvents {
  /** Whether a provider has ever marked the end of the stream's keys. */
  readonly wasMarked: boolean;
  readonly hasLoss: boolean;
  finish(load: Load): void;
  assume(load: Load): void;
}

/** A load that a wait can end. */
export class InferredLoad extends Load {
  /** Whether the provider has announced that it will send the marker. */
  private isAnnounced = false;
  /** Whether the provider has reported RETURNED. */
  private hasReturned = false;
  /** Number of steps of the wait that have passed while the provider was available. */
  private steps = 0;
  /** Like `steps`, for the wait for the first key. */
  private silentSteps = 0;
  /** Like `steps`, since the last new key. */
  private quietSteps = 0;
  /** The stream's sequence number at the last check for a marker. */
  private checkedAt = 0;
  /** Number of keys that had arrived at the last check, or -1. */
  private keys = -1;
  /** Runs after a handler has returned without a response. */
  private returnTimer: Timer | undefined = undefined;

  constructor(
    protected override readonly stream: Stream,
    upstream: Upstream,
    private readonly owner: InferenceEvents,
  ) {
    super(stream, upstream, owner);
  }

  override get isRelayed(): boolean {
    return false;
  }

  private get marking(): Marking | undefined {
    return this.stream.service.markings.of(this.stream.code);
  }

  /** Whether a handler that has always completed its keys by returning has returned without any. */
  private get isEmpty(): boolean {
    return this.hasReturned && !this.hasResponses && this.stream.isTable && this.marking === 'implied';
  }

  /** Whether the provider is known to send the marker. */
  private get isAwaited(): boolean {
    if (this.isAnnounced) return true;
    const { relay, session } = this.upstream.provider;
    // A provider without the feature `load` does not report that its handler has returned, so an empty table would be awaited forever.
    if (!this.stream.isTable || relay !== undefined || session?.peerHas('load') !== true) return false;
    return this.marking === 'called' || (this.marking === 'implied' && !this.hasReturned);
  }

  private get wait(): number {
    return this.stream.service.definition.loadWait ?? LOAD_WAIT;
  }

  override start(): void {
    this.obstacle = '';
    super.start();
    this.steps = 0;
    this.silentSteps = 0;
    this.quietSteps = 0;
    this.retime();
  }

  /** A provider announces a load if it has marked one before, possibly for another dispatcher. */
  announced(): void {
    this.stream.service.markings.note(this.stream.code, 'implied');
    this.isAnnounced = true;
  }

  returned(): void {
    this.hasReturned = true;
    this.isAnnounced = false;
    this.retime();
    if (this.hasResponses) return;
    this.returnTimer ??= new Timer({ onTimer: () => this.checkEarlyReturn() });
    this.stream.core.context.timers.start(this.returnTimer, this.wait || LOAD_WAIT);
  }

  /** Only warns, because "has no rows" and "the rows follow" look the same. */
  private checkEarlyReturn(): void {
    if (this.upstream.state !== 'live' || this.isSourceDown) return;
    if (this.phase === 'loading' && this.isAwaited && !this.hasResponses) this.advise(EARLY_RETURN);
  }

  override close(): void {
    super.close();
    if (this.returnTimer !== undefined) this.stream.core.context.timers.stop(this.returnTimer);
  }

  override break(isTorn: boolean, delay: number): void {
    this.isAnnounced = false;
    super.break(isTorn, delay);
  }

  override mark(hasLoss: boolean): boolean {
    if (!super.mark(hasLoss)) return false;
    if (this.upstream.provider.relay === undefined && !this.isBroken)
      this.stream.service.markings.note(this.stream.code, this.hasReturned ? 'called' : 'implied');
    if (this.phase === 'assumed') this.advise();
    return true;
  }

  /** The responses of a handler that has returned may be only changes. */
  override isCompletedByEnd(isFinal: boolean): boolean {
    return super.isCompletedByEnd(isFinal) && (!this.hasReturned || this.owner.hasLoss);
  }

  /** Restarts the timer, because it has become known whether the provider will send the marker. */
  private retime(): void {
    if (this.phase !== 'loading') return;
    this.keys = -1;
    this.schedule(this.isAwaited ? MARK_WAIT : this.wait / STEPS);
  }

  override onTimer(): void {
    if (this.isBroken) super.onTimer();
    else if (this.upstream.state !== 'live' || this.isSourceDown)
      this.schedule(this.isAwaited ? MARK_WAIT : Math.max(this.wait, MIN_POLL));
    else if (this.isAwaited) this.markIsOverdue();
    else if (this.needsResponse) this.schedule(Math.max(this.wait / STEPS, MIN_POLL));
    else if (this.countStep()) this.schedule(this.wait / STEPS);
    else this.expire();
  }

  private markIsOverdue(): void {
    this.advise();
    if (this.owner.wasMarked) return;
    if (this.isPastItsKeys()) {
      this.stream.service.markings.forget(this.stream.code);
      this.expire();
    } else this.schedule(MARK_WAIT);
  }

  private expire(): void {
    const { isEmpty, owner } = this;
    this.advise();
    // Unmarked responses may be only changes, so the retained keys stay unless a loss has made them doubtful.
    if (this.hasResponses ? owner.hasLoss : isEmpty) initialStateLoaded(this.stream, SETTLED_AFTER);
    if (isEmpty) owner.finish(this);
    else owner.assume(this);
  }

  private advise(advice = ADVICE): void {
    const { stream, upstream } = this;
    if (!stream.isTable || upstream.servedBy !== 'handler' || sendsOnlyChanges(stream)) return;
    stream.service.markings.advise(stream, advice);
    if (this.phase !== 'loading' || !this.isAwaited) return;
    this.obstacle = UNMARKED;
    stream.completeness?.reviewObstacle();
  }

  /** Counts one step of `loadWait`, and returns whether the wait continues. */
  private countStep(): boolean {
    if (this.awaitsFirstKey) return ++this.silentSteps < MAX_STEPS;
    this.quietSteps = this.hasNewKeys() ? 1 : this.quietSteps + 1;
    return this.quietSteps < STEPS && ++this.steps < MAX_STEPS;
  }

  /** Whether only changes of known keys have arrived since the last call. A silent handler may be stuck in its load. */
  private isPastItsKeys(): boolean {
    const { sequence } = this.stream;
    const hasChanges = sequence > Math.max(this.after, this.checkedAt);
    this.checkedAt = sequence;
    return !this.hasNewKeys() && hasChanges;
  }

  /** After a loss, silence neither confirms the retained values nor shows that they are gone. */
  private get needsResponse(): boolean {
    return this.owner.hasLoss && !this.hasResponses && !this.isEmpty && this.stream.history?.hasValues === true;
  }

  private get awaitsFirstKey(): boolean {
    return this.stream.isTable && !this.hasResponses && !this.hasReturned && this.wait > 0;
  }

  /** Whether keys have arrived since the last call, or may be among the messages that have not been processed yet. */
  private hasNewKeys(): boolean {
    const { stream, keys } = this;
    if (stream.isTable) this.keys = stream.history!.countRetained(this.after, stream.sequence);
    return this.keys !== keys || this.upstream.provider.session?.behind === true;
  }
}
