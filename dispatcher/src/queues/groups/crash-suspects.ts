import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { isLastAttempt } from './retry-bypass.js';

/**
 * Maximum number of suspects of each kind per group. Further messages get an ordinary last attempt.
 * @limit Jobs per group that wait to run alone after a crash | {count} | Further ones share a consumer on their last
 * attempt.
 */
const MAX_SUSPECTS = 1024;
/** A single crash is no sign of a fatal job, and must not cost the consumers their concurrency. */
const MIN_FAILURES = 2;

/**
 * The role of a job in a crash that ended jobs of several groups, one of them on its last attempt. That job is `excused`
 * until its consumer has left, and `deciding` from then on. The other jobs are `involved`.
 */
type CrashRole = 'involved' | 'excused' | 'deciding';

/**
 * Separates the jobs that were running together in a crash, so that only the one that causes it is dead-lettered.
 *
 * Within a group, each gets its last attempt alone on a consumer. Other groups in the process are not stopped for that,
 * because their jobs may be long, or needed by this one. Instead, a last attempt that crashes beside them is repeated
 * once, apart from the other jobs of that crash but beside any later ones.
 */
export class CrashSuspects {
  private readonly alone = new Set<number>();
  private readonly roles = new Map<number, CrashRole>();

  constructor(private readonly group: Group) {}

  /** Excuses the running jobs that a crash would dead-letter for the first time. Returns whether there are any. */
  excuse(running: Iterable<Range>): boolean {
    const { group, roles } = this;
    for (const sequence of roles.keys()) if (group.isDone(sequence)) roles.delete(sequence);
    let isAny = false;
    for (const sequence of sequencesOf(running)) {
      const role = roles.get(sequence);
      const isEligible = role === undefined ? roles.size < MAX_SUSPECTS : role === 'involved';
      if (!isEligible || !isLastAttempt(group, group.states.countOf(sequence))) continue;
      roles.set(sequence, 'excused');
      isAny = true;
    }
    return isAny;
  }

  involve(running: Iterable<Range>): void {
    const { roles } = this;
    for (const sequence of sequencesOf(running)) {
      if (roles.size < MAX_SUSPECTS && !roles.has(sequence)) roles.set(sequence, 'involved');
    }
  }

  /** Requeues the excused jobs among those of a lost consumer, and returns the others, which have failed. */
  requeueExcused(begun: readonly Range[]): readonly Range[] {
    if (this.roles.size === 0) return begun;
    const excused: Range[] = [];
    const failed: Range[] = [];
    for (const first of sequencesOf(begun))
      (this.roleOf(first) === 'excused' ? excused : failed).push({ first, last: first });
    for (const { first } of excused) this.roles.set(first, 'deciding');
    this.group.failures.requeueInterrupted({ begun: excused, buffered: [] });
    return failed;
  }

  /** Called after the failed attempts of a lost consumer's started messages have been counted. */
  crashed(begun: readonly Range[]): void {
    const { group, alone } = this;
    for (const sequence of alone) if (group.isDone(sequence)) alone.delete(sequence);
    if (begun.length === 1 && begun[0]!.first === begun[0]!.last) return;
    for (const sequence of sequencesOf(begun)) {
      if (alone.size === MAX_SUSPECTS) return;
      const count = group.states.countOf(sequence);
      if (count >= MIN_FAILURES && isLastAttempt(group, count)) alone.add(sequence);
    }
  }

  runsAlone(sequence: number): boolean {
    return this.alone.has(sequence) && this.roleOf(sequence) !== 'deciding';
  }

  roleOf(sequence: number): CrashRole | undefined {
    return this.roles.get(sequence);
  }

  *rolesIn(ranges: Iterable<Range>): Generator<CrashRole> {
    if (this.roles.size === 0) return;
    for (const sequence of sequencesOf(ranges)) {
      const role = this.roleOf(sequence);
      if (role !== undefined) yield role;
    }
  }
}

function* sequencesOf(ranges: Iterable<Range>): Generator<number> {
  for (const { first, last } of ranges) for (let sequence = first; sequence <= last; sequence++) yield sequence;
}
