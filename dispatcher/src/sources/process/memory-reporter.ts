import { getHeapStatistics } from 'node:v8';
import { collectAll } from '@trunkline/proto/internal/node';
import type { ProcessUsage } from '../../memory/budget.js';
import { MIB } from '../../options/units.js';

const CHECK_MS = 200;
/** Memory outside V8's statistics, without the executable, which this process shares with the dispatcher. */
const NATIVE_BYTES = 16 * MIB;
/** Growth, at least, after which garbage is collected, so that the dispatcher does not refuse streams because of it. */
const COLLECT_AFTER = 32 * MIB;
/** Time after which a grown process collects garbage anyway, in ms. An idle one would keep that of ended streams. */
const COLLECT_EVERY = 10_000;

function measure(): number {
  const { total_physical_size: heap, external_memory: external } = getHeapStatistics();
  return NATIVE_BYTES + heap + external;
}

/** Unlike `measure`, leaves out the heap's free space, which grows with any activity. */
function objectBytes(): number {
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics();
  return heap + external;
}

/** Reports the memory of this process whenever it has changed, because it counts against `memory.limit`. */
export function reportMemory(hasStreams: () => boolean, report: (usage: ProcessUsage) => void): void {
  const initial = measure();
  let collected = { used: initial, at: performance.now() };
  let reported = { used: 0, resident: 0, streams: 0 };
  // The objects that the process has without streams, and with them. The latter rise only after a collection.
  let idle = objectBytes();
  let live = idle;
  setInterval(() => {
    const isOld = performance.now() - collected.at > COLLECT_EVERY;
    if (measure() > (isOld ? initial + COLLECT_AFTER : collected.used + Math.max(COLLECT_AFTER, collected.used / 4))) {
      collectAll();
      live = objectBytes();
      collected = { used: measure(), at: performance.now() };
    }
    if (hasStreams()) {
      live = Math.min(live, objectBytes());
      idle = Math.min(idle, live);
    } else {
      idle = objectBytes();
      live = idle;
    }
    const usage = { used: measure(), resident: process.memoryUsage.rss(), streams: live - idle };
    const change = (name: keyof typeof usage) => Math.abs(usage[name] - reported[name]);
    if (change('used') + change('resident') + change('streams') < MIB) return;
    reported = usage;
    report(usage);
  }, CHECK_MS).unref();
}
