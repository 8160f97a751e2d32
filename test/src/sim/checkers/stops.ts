import type { StopReport } from '@trunkline/dispatcher';
import type { Handle, Segment } from '../handle.js';
import type { Entry, StreamLedger } from '../ledger.js';
import type { Run } from '../provider-role.js';
import { FINAL_CODES } from '../scenario.js';
import { Checker } from './checker.js';

/**
 * Checks that a graceful shutdown without faults finishes the work in flight. Requests are answered, and every response
 * that the provider has sent either reaches the subscribers or is counted in the stop report.
 */
export class Stops extends Checker {
  readonly name = 'stops';
  readonly rules = 'Stop';
  /** Number of responses that have reached the dispatcher, by run ID. */
  private readonly came = new Map<number, number>();
  /** Number of responses that each run had sent when the shutdown began. */
  private runs = new Map<Run, number>();
  private segments: readonly (readonly [Handle, Segment])[] = [];

  override arrived(_ledger: StreamLedger, { body }: Entry): void {
    this.came.set(body.s, body.n);
  }

  override stopping(): void {
    this.runs = new Map([...this.sim.runs].map((run) => [run, run.taken]));
    this.segments = [...this.sim.handles].flatMap((handle) =>
      handle.segment === undefined ? [] : [[handle, handle.segment] as const],
    );
  }

  override stopped({ undeliveredBytes }: StopReport): void {
    for (const [run, before] of this.runs) {
      const { code, text, id, subscription } = run;
      const taken = run.taken - run.unsent;
      const reason = subscription.signal.reason as { code?: string } | undefined;
      // Skip runs that ended for another reason than the shutdown.
      if (reason?.code !== 'SHUTTING_DOWN') continue;
      this.check(!FINAL_CODES.includes(code), () => `the shutdown interrupted run ${id} of ${code} ${text}`);
      const came = this.came.get(id) ?? 0;
      this.check(
        came === taken || (before <= came && came < taken && this.leavesWithSubscribers(run)),
        () => `run ${id} of ${code} ${text}: the provider sent ${taken} responses and ${came} arrived`,
      );
    }
    if (undeliveredBytes > 0) return;
    for (const [handle, segment] of this.segments) this.delivered(handle, segment);
  }

  /** Processes that both provide and subscribe are disconnected together, so a stream between them may close first. */
  private leavesWithSubscribers({ code, text, provider }: Run): boolean {
    const hasBothRoles = (name: string) =>
      this.sim.members.some(({ plan }) => plan.name === name && plan.subscribes && plan.codes.length > 0);
    const subscribers = this.segments.filter(([{ options }]) => options.code === code && options.text === text);
    return hasBothRoles(provider.name) && subscribers.every(([{ owner }]) => hasBothRoles(owner));
  }

  private delivered(handle: Handle, { damaged, shared, missed, ledger, joined, seen }: Segment): void {
    const { mode, overflow } = handle.options;
    if (!handle.wanted || damaged || shared || missed > 0 || mode !== 'broadcast' || overflow === 'latest') return;
    // The overflow policy `disconnect` reports its loss to the subscriber, as a gap does.
    if (handle.lastStatus?.reason.includes('fell behind')) return;
    const absent = ledger?.entries
      .slice(joined)
      .find(({ sequence, body }) => handle.matches(body) && !seen.has(sequence));
    this.check(
      absent === undefined,
      () => `${handle}: ${absent?.sequence} was lost during the shutdown and not counted`,
    );
  }
}
