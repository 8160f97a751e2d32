import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { controlHeapGrowth, GROWING_HEAP, updateHeapGrowth, updateYoungGrowth, withCompaction } from './heap-growth.js';

const MiB = 1024 * 1024;
/** Number of bytes received or allocated for sending between two memory checks. */
const CHECK_BYTES = MiB / 2;
/**
 * Growth of external (off-heap) memory that triggers a minor collection, in bytes. Beyond about 8 MiB of growth, V8
 * would run several full collections per second on a small heap.
 */
const MAX_NEW = 8 * MiB;
/**
 * Size of V8's young generation that triggers a minor collection, in bytes. The value is below V8's own trigger for an
 * 8 MiB young generation.
 */
const MAX_YOUNG = 5.5 * MiB;
/**
 * Thresholds for triggering a full garbage collection: the growth of long-lived external or heap memory, as a fraction
 * of the heap size. Minor collections cannot free that memory. The thresholds apply only to heaps up to `SMALL_HEAP`
 * bytes, because a full collection costs more on a larger heap.
 */
const MAX_OLD = { outside: 0.1, heap: 0.1 };
const SMALL_HEAP = 24 * MiB;
/**
 * Least time between two full collections for growth of the heap alone, in milliseconds. One that runs between two calls
 * discards their optimized code, and compiling it again leaves enough garbage to trigger the next.
 */
const HEAP_INTERVAL = 60_000;
/**
 * Length of the period over which the lowest memory use is measured, in milliseconds. Using the lowest value keeps
 * short-lived data from being mistaken for old garbage.
 */
const PERIOD = 2000;

/**
 * A small heap gets one full garbage collection when the process has been idle for `REST` milliseconds after heavy
 * traffic. Traffic counts as heavy if it triggered at least `BURST` checks of memory use. Without this collection, the
 * idle process could keep about 50 MB of garbage indefinitely.
 */
const BURST = 64;
const REST = 10_000;

/** External and heap memory in use, in bytes. */
interface Memory {
  outside: number;
  heap: number;
}

/** V8's `gc` function. Without options, it runs a full collection. */
type Collect = (options?: { type: 'minor' }) => void;

let collect: Collect | undefined;
let left = CHECK_BYTES;
/** Lowest external memory use since the last collection, in bytes. */
let min = Number.POSITIVE_INFINITY;
const UNKNOWN: Memory = { outside: Number.POSITIVE_INFINITY, heap: Number.POSITIVE_INFINITY };
/** Lowest memory use after a minor collection in the current period. */
let leftNow = UNKNOWN;
let leftAtFirst = UNKNOWN;
let periodBegan = 0;
let collectedAt = 0;

let checks = 0;
let rest: NodeJS.Timeout | undefined;

let enabled = false;

/**
 * Tunes garbage collection for high throughput by running minor collections early. With 16 KiB messages, throughput
 * rises by up to 1.6 times and memory use stays flat (see docs/performance.md). The function changes V8 flags for the
 * whole process, so it is opt-in and suits processes that mainly send or receive messages.
 */
export function collectGarbageEarly(): void {
  if (!enabled) controlHeapGrowth();
  enabled = true;
}

/**
 * Accounts for memory allocated for batches and triggers a minor collection, which takes under a millisecond, before
 * much garbage accumulates. Each batch is external memory held by a small heap object. Freeing it early lets the memory
 * be reused while it is still in the CPU cache, and keeps memory use flat. A small heap occasionally gets a full
 * collection too. With 16 KiB messages, a dispatcher forwards 53,000 messages per second instead of 33,000.
 * @internal
 */
export function collectYoung(bytes: number): void {
  if (!enabled) return;
  left -= bytes;
  if (left > 0) return;
  left = CHECK_BYTES;
  // Check memory use in a microtask, because by then the batches being processed are no longer referenced and can be
  // freed.
  queueMicrotask(checkMemory);
}

/**
 * Runs a full garbage collection, and frees the memory of dead buffers before returning.
 * @internal
 */
export function collectAll(): void {
  if (enabled) withCompaction(collectNow);
  else collectNow();
}

function onIdle(): void {
  if (checks >= BURST && getHeapStatistics().used_heap_size <= GROWING_HEAP) collectNow();
  checks = 0;
}

function checkMemory(): void {
  checks++;
  rest = rest?.refresh() ?? setTimeout(onIdle, REST).unref();
  const { external_memory: outside, used_heap_size: heap } = getHeapStatistics();
  updateHeapGrowth(heap);
  min = Math.min(min, outside);
  const { space_used_size: young = 0, space_available_size: free = 0 } =
    getHeapSpaceStatistics().find((space) => space.space_name === 'new_space') ?? {};
  updateYoungGrowth(young + free);
  if (outside - min + young < MAX_NEW && young < MAX_YOUNG) return;
  leftNow = lesser(leftNow, collectNow({ type: 'minor' }));
  const now = performance.now();
  if (now - periodBegan < PERIOD) return;
  periodBegan = now;
  if (leftNow.heap <= SMALL_HEAP && needsFullCollection(leftNow, leftAtFirst, now - collectedAt)) {
    collectNow();
    collectedAt = now;
    leftAtFirst = UNKNOWN;
  } else leftAtFirst = lesser(leftAtFirst, leftNow);
  leftNow = UNKNOWN;
}

function lesser(one: Memory, other: Memory): Memory {
  return { outside: Math.min(one.outside, other.outside), heap: Math.min(one.heap, other.heap) };
}

/** @internal Decides from the growth since `first`, and the milliseconds since the last such collection. */
export function needsFullCollection({ outside, heap }: Memory, first: Memory, elapsed: number): boolean {
  if (outside - first.outside > first.heap * MAX_OLD.outside) return true;
  return heap - first.heap > first.heap * MAX_OLD.heap && elapsed >= HEAP_INTERVAL;
}

/** Runs a garbage collection and returns the memory use afterwards. */
function collectNow(options?: { type: 'minor' }): Memory {
  collect ??= collector();
  // Temporarily disable V8's helper threads for this collection. With few live objects they cost more than they save,
  // and buffers that they free in the background would still be measured as used.
  setFlagsFromString('--no-parallel-scavenge');
  setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  // Call `gc` without arguments for a full collection. With an explicit `undefined`, it runs only a minor one.
  if (options === undefined) collect();
  else collect(options);
  setFlagsFromString('--parallel-scavenge');
  setFlagsFromString('--concurrent-array-buffer-sweeping');
  const { external_memory, used_heap_size } = getHeapStatistics();
  min = external_memory;
  return { outside: external_memory, heap: used_heap_size };
}

/** Obtains V8's `gc` function from a temporary context, so that no other context exposes it. */
function collector(): Collect {
  setFlagsFromString('--expose-gc');
  try {
    return runInNewContext('gc') as Collect;
  } finally {
    setFlagsFromString('--no-expose-gc');
  }
}
