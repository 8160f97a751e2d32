import { readFileSync } from 'node:fs';
import { MEMORY_LIMIT_MIB } from './configuration.js';
import type { System } from './system.js';

/** Resident memory exceeds the limit by at most 25% (running.md). */
const MEMORY = { limit: MEMORY_LIMIT_MIB * 1.25, periodMs: 1 };
/** Several times the workloads' traffic, and far less than a retry loop without backoff sends. */
const PACKETS = { limit: 20_000, periodMs: 10_000 };

function readProc(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'utf8');
  } catch {
    // The process has just exited.
    return '';
  }
}

function residentKiB(pid: string): number {
  const own = Number(/VmRSS:\s*(\d+)/.exec(readProc(`${pid}/status`))?.[1] ?? 0);
  const children: string[] = readProc(`${pid}/task/${pid}/children`).match(/\d+/g) ?? [];
  return children.reduce((sum, child) => sum + residentKiB(child), own);
}

/** Records the memory and the sent packets of each dispatcher once a second, as the operating system reports them. */
export function watchCosts(system: System): Disposable {
  const sent = new Map<string, number>();
  const subject = { type: 'spent', workload: 'dispatcher' } as const;
  return setInterval(() => {
    for (const name of system.deployment.dispatchers) {
      const pid = String(system.processes(name)[0]?.pid);
      // A starting process has not entered its network namespace yet.
      if (readProc(`${pid}/comm`) === 'ip\n') continue;
      const packets = Number(/eth0:(?:\s*\d+\b){9}\s*(\d+)/.exec(readProc(`${pid}/net/dev`))?.[1]);
      if (Number.isNaN(packets)) continue;
      system.record({ ...subject, id: `the MiB of ${name}`, amount: residentKiB(pid) >> 10, ...MEMORY });
      system.record({ ...subject, id: `the packets of ${name}`, amount: packets - (sent.get(name) ?? 0), ...PACKETS });
      sent.set(name, packets);
    }
  }, 1000);
}
