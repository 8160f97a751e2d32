import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { collectAll } from '@trunkline/proto/internal/node';
import { availableMemory } from '../config/available-memory.js';
import type { MemoryProbe } from '../memory/meter.js';
import { MIB } from '../options/units.js';
import { SqliteStore } from '../stores/sqlite/index.js';
import { trimAllocator } from './allocator.js';

/** The default limit, as a fraction of the container's or the machine's memory. Peaks can exceed the limit by 25%. */
const DEFAULT_SHARE = 0.7;
/**
 * Memory outside V8's statistics in a busy process on Node.js 26: 60 to 65 MiB of the executable and its libraries, and
 * the rest for thread stacks, native objects and the allocator's arenas of the compiler threads.
 */
const NATIVE_BYTES = 80 * MIB;
/** The heap, allocator arena and SQLite cache of a store's thread, which the main thread's statistics do not include. */
const STORE_THREAD_BYTES = 16 * MIB;
/** The limit below which the memory of V8's mid-tier compiler is worth more than a faster warm-up. */
const SMALL_LIMIT = 320 * MIB;
/** The heap size from which a startup has left enough free pages in the allocator to trim it. */
const LARGE_STARTUP = 64 * MIB;

/** Measures this process. Resident size is unsuitable, because the allocator keeps freed memory for reuse. */
export function processMemory(): MemoryProbe {
  return {
    defaultLimit: Math.floor(availableMemory() * DEFAULT_SHARE),
    used(limit, { releasable }) {
      const statistics = getHeapStatistics();
      const { total_physical_size: heap, external_memory: external } = statistics;
      // V8 ends the process when the heap is full, so a nearly full heap counts as a nearly full budget.
      const heapShare = statistics.used_heap_size / statistics.heap_size_limit;
      const native = NATIVE_BYTES + SqliteStore.threads * STORE_THREAD_BYTES;
      return Math.max(native + heap + external - releasable, heapShare > 0.5 ? heapShare * limit : 0);
    },
    resident: () => process.memoryUsage.rss(),
    collectGarbage: collectAll,
    trimAllocator,
  };
}

/** Returns the native memory that restoring a large store has used temporarily. */
export function trimAfterStartup(): void {
  if (getHeapStatistics().used_heap_size >= LARGE_STARTUP) trimAllocator();
}

/**
 * Under a small limit, turns off Maglev for the whole process. Its code and allocator arenas take about 20 MiB, and hot
 * functions still reach the optimizing compiler.
 */
export function fitCompilersTo(limit: number): void {
  if (limit < SMALL_LIMIT) setFlagsFromString('--no-maglev');
}
