import type { Member } from './member.js';
import { State } from './message-page.js';

/** A message that must run alone. The process is finishing its other messages to receive it, or is running it. */
interface Isolation {
  readonly phase: 'clearing' | 'running';
  readonly member: Member;
  readonly sequence: number;
}

/** The consumers of one client process, over all queues. A crash ends them together. See `CrashSuspects`. */
export class WorkerProcess {
  private readonly members = new Set<Member>();
  private isolation: Isolation | undefined = undefined;

  constructor(private readonly onEmpty?: () => void) {}

  /** Whether the process gets no further message because of one that must run alone. */
  get isIsolating(): boolean {
    return this.isolation !== undefined;
  }

  get hasMessages(): boolean {
    for (const { inFlight } of this.members) if (inFlight.size > 0) return true;
    return false;
  }

  add(member: Member): void {
    this.members.add(member);
    if (this.isIsolating) member.group.isolating.add(this);
  }

  remove(member: Member): void {
    if (this.members.delete(member) && this.members.size === 0) this.onEmpty?.();
  }

  isolate(isolation: Isolation): void {
    this.isolation = isolation;
    for (const member of this.members) {
      member.group.isolating.add(this);
      if (isolation.phase === 'clearing') member.askToHandBack();
    }
  }

  /** Resumes deliveries if the isolation has served its purpose. Each group of the process calls this after a change. */
  review(): void {
    if (this.isolation === undefined) return;
    const { phase, member, sequence } = this.isolation;
    const { group } = member;
    const isWanted = phase === 'running' || (!group.paused && group.states.stateOf(sequence) === State.READY);
    if (isWanted && this.members.has(member) && this.hasMessages) return;
    this.isolation = undefined;
    // The group of the message goes first, or the other groups would occupy the process again.
    group.pump();
    for (const other of [...this.members]) other.wake();
  }
}
