import { getHeapStatistics } from 'node:v8';
import { collectAll } from '@trunkline/proto/transport';
import type { ProcessUsage } from '../../memory/budget.js';
import { MIB } from '../../options/units.js';

const CHECK_MS = 200;
/** Memory outside V8's statistics, without the executable, which this process shares with the dispatcher. */
const NATIVE_BYTES = 24 * MIB;
/** Growth, at least, after which garbage is collected, so that the dispatcher does not refuse streams because of it. */
const COLLECT_AFTER = 32 * MIB;
/** Time after which a grown process collects garbage anyway, in ms. An idle one would keep that of ended streams. */
const COLLECT_EVERY = 10_000;

function measure(): number {
  const { total_physical_size: heap, external_memory: external } = getHeapStatistics();
  return NATIVE_BYTES + heap + external;
}

/** Reports the memory of this process whenever it has changed, because it counts against `memory.limit`. */
export function reportMemory(report: (usage: ProcessUsage) => void): void {
  const initial = measure();
  let collected = { used: initial, at: performance.now() };
  let reported = { used: 0, resident: 0 };
  setInterval(() => {
    const isOld = performance.now() - collected.at > COLLECT_EVERY;
    if (measure() > (isOld ? initial + COLLECT_AFTER : collected.used + Math.max(COLLECT_AFTER, collected.used / 4))) {
      collectAll();
      collected = { used: measure(), at: performance.now() };
    }
    const usage = { used: measure(), resident: process.memoryUsage.rss() };
    if (Math.abs(usage.used - reported.used) + Math.abs(usage.resident - reported.resident) < MIB) return;
    reported = usage;
    report(usage);
  }, CHECK_MS).unref();
}
