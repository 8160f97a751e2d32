import type { Member } from './member.js';

/** The consumers of one client process, over all queues. A crash ends them together. See `CrashSuspects`. */
export class WorkerProcess {
  private readonly members = new Set<Member>();

  constructor(private readonly onEmpty: () => void) {}

  add(member: Member): void {
    this.members.add(member);
  }

  remove(member: Member): void {
    if (this.members.delete(member) && this.members.size === 0) this.onEmpty();
  }

  /** Called for each lost consumer, while it still has its messages. Only the first call sees all jobs of the crash. */
  lost(member: Member): void {
    if (member.inFlight.size === 0) return;
    const busy = [...this.members].filter(({ inFlight }) => inFlight.size > inFlight.bufferedCount);
    if (busy.every(({ group }) => group === busy[0]!.group)) return;
    const excused = busy.filter(({ group, inFlight }) => group.crashSuspects.excuse(inFlight.running));
    if (excused.length > 0) for (const { group, inFlight } of busy) group.crashSuspects.involve(inFlight.running);
  }

  /** Whether a crash during this delivery would again leave open which of two suspects has caused it. */
  excludes({ group }: Member, sequence: number): boolean {
    const role = group.crashSuspects.roleOf(sequence);
    if (role === undefined) return false;
    for (const other of this.members) {
      for (const held of other.group.crashSuspects.rolesIn(other.inFlight.all())) {
        if (role === 'deciding' || held === 'deciding') return true;
      }
    }
    return false;
  }
}
