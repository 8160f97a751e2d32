import { getHeapStatistics } from 'node:v8';
import { collectAll } from '@trunkline/proto/internal/node';
import { availableMemory } from '../config/available-memory.js';
import type { MemoryProbe } from '../memory/meter.js';

/** The default limit, as a fraction of the container's or the machine's memory. Peaks can exceed the limit by 25%. */
const DEFAULT_SHARE = 0.7;
/** Estimated size of the executable, the thread stacks and SQLite's cache, which V8's statistics do not include. */
const NATIVE_BYTES = 64 * 1024 * 1024;

/** Measures this process. Resident size is unsuitable, because the allocator keeps freed memory for reuse. */
export function processMemory(): MemoryProbe {
  return {
    defaultLimit: Math.floor(availableMemory() * DEFAULT_SHARE),
    used(limit, { releasable }) {
      const statistics = getHeapStatistics();
      const { total_physical_size: heap, external_memory: external } = statistics;
      // V8 ends the process when the heap is full, so a nearly full heap counts as a nearly full budget.
      const heapShare = statistics.used_heap_size / statistics.heap_size_limit;
      return Math.max(NATIVE_BYTES + heap + external - releasable, heapShare > 0.5 ? heapShare * limit : 0);
    },
    resident: () => process.memoryUsage.rss(),
    collectGarbage: collectAll,
  };
}
