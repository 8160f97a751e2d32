import { payload, type Session, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { Provider } from '../providers/provider.js';
import type { Upstream } from '../providers/upstream.js';
import { hasCall, isRunningCall } from '../streams/answers/call-rules.js';
import { warnOnce } from '../streams/provider-choice.js';
import { streamOf } from '../streams/status/upstream-events.js';

/** Interval for checking the running calls, in ms. Polling keeps the end of an ordinary call free of this work. */
const POLL_MS = 20;
/** Maximum number of service codes in a report. */
const MAX_REPORTED_CODES = 100;
/**
 * @limit Wait of a stopping provider for a run that has neither a deadline nor a caller | {ms} | The run moves to
 * another provider, with a warning.
 */
const UNLIMITED_RUN_WAIT = 20_000;

const UNLIMITED_RUN = `a stopping provider waits only ${UNLIMITED_RUN_WAIT / 1000} s for a run without a caller: give the service a "deadline"`;

export function reportRunningCalls(session: Session, calls: readonly Upstream[]): void {
  const codes = [...new Set(calls.map(({ stream }) => stream.code))].slice(0, MAX_REPORTED_CODES);
  session.send({ type: Type.WITHDRAW, sequence: calls.length }, payload.offer.encode({ codes, ranges: [] }));
}

/** Moves a stopping provider's unsent requests, and reports its running calls until none is left (PROTOCOL.md §41). */
export class ProviderStop implements TimerOwner {
  private calls: readonly Upstream[] = [];
  private beganAt = 0;
  private readonly timer = new Timer(this);

  constructor(
    private readonly core: Core,
    private readonly provider: Provider,
    private readonly session: Session,
  ) {}

  begin(): void {
    this.beganAt = this.core.now();
    this.review('all');
  }

  onTimer(): void {
    this.review('calls');
  }

  /** A provider may have a million streams, so only the first and last review cover all of them. */
  private review(scope: 'all' | 'calls'): void {
    const { core, provider } = this;
    const running: Upstream[] = [];
    core.bulkTasks.each((scope === 'all' ? [...provider.upstreams] : this.calls).values(), (upstream) => {
      if (provider.stop !== this) return;
      if (upstream.state === 'queued' || upstream.state === 'waiting') upstream.lose('provider withdrew');
      else if (this.waitsFor(upstream)) running.push(upstream);
    });
    core.bulkTasks.after(() => {
      if (provider.stop !== this) return;
      if (scope === 'calls' && running.length === 0) {
        this.review('all');
        return;
      }
      if (scope === 'all' || running.length !== this.calls.length) reportRunningCalls(this.session, running);
      this.calls = running;
      if (running.length > 0) core.context.timers.start(this.timer, POLL_MS);
    });
  }

  private waitsFor(upstream: Upstream): boolean {
    const stream = streamOf(upstream);
    const isOfferedCall =
      upstream.isAtHandler && stream.members > 0 && stream.service.offersCall(stream.code, this.provider);
    if (!isOfferedCall && !isRunningCall(stream, upstream)) return false;
    if (upstream.isBeforeDeadline || hasCall(stream) || this.core.roughNow() < this.beganAt + UNLIMITED_RUN_WAIT)
      return true;
    warnOnce(stream.service, stream, UNLIMITED_RUN, { provider: this.provider.label });
    return false;
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.provider.stop = undefined;
  }
}
