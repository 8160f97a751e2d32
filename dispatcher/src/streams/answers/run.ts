// The callers of one run, and its wait for the previous run of its request (PROTOCOL.md §32).
import { paramsKey, Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';

/** Maximum number of callers whose resends a run recognizes, besides its first. The newest count. */
const MAX_CALLERS = 100_000;

/** Identifies a request across the sessions of its client, relay or node. */
export interface Caller {
  readonly origin: Uint8Array;
  readonly request: number;
}

const nameOf = ({ origin, request }: Caller): string => `${request} ${paramsKey(origin)}`;

/** The state of a stream that answers a request for the next run. */
export class Run implements TimerOwner {
  /** Set while the run waits for earlier ones. */
  private timer: Timer | undefined = undefined;
  /** Most runs have one caller, and need neither a set nor its name. */
  private first: Caller | undefined = undefined;
  private others: Set<string> | undefined = undefined;
  /** Number of requests whose sessions were lost, and that have not been resent. */
  private lost = 0;
  private lostAt = 0;

  constructor(
    private readonly stream: Stream,
    /** Whether only callers have joined. Otherwise the stream may be endless, unless it is known to be a call. */
    public hasOnlyCallers: boolean,
  ) {}

  add(caller: Caller): void {
    if (this.first === undefined) {
      this.first = caller;
      return;
    }
    this.others ??= new Set();
    if (this.others.add(nameOf(caller)).size > MAX_CALLERS) this.others.delete(this.others.values().next().value!);
  }

  has(caller: Caller): boolean {
    if (this.first === undefined) return false;
    const name = nameOf(caller);
    return name === nameOf(this.first) || this.others?.has(name) === true;
  }

  left({ peer, requestCount }: StreamMember): void {
    if (!peer.isLost || this.first === undefined || !this.stream.wasRequested) return;
    this.lost += requestCount;
    this.lostAt = this.stream.core.roughNow();
  }

  resent(caller: Caller): void {
    if (this.lost > 0 && this.has(caller)) this.lost--;
  }

  /** Returns for how much longer a lost caller may resend its request, if it has `limit` ms for that. */
  resendTime(limit: number): number {
    return this.lost === 0 ? 0 : Math.max(0, this.lostAt + limit - this.stream.core.roughNow());
  }

  get isWaiting(): boolean {
    return this.timer !== undefined;
  }

  /** Assigns the stream again after `ms`. */
  wait(ms: number): void {
    this.timer ??= new Timer(this);
    this.stream.core.context.timers.start(this.timer, ms);
  }

  stopWaiting(): void {
    if (this.timer !== undefined) this.stream.core.context.timers.stop(this.timer);
    this.timer = undefined;
  }

  onTimer(): void {
    const { stream } = this;
    // A reload may be about to end the stream.
    stream.core.bulkTasks.after(() => {
      if (this.isWaiting) stream.assign();
    });
  }
}
