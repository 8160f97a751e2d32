import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const MiB = 1024 * 1024;
/** Received, or made to be sent, between two looks at what there is, bytes. */
const LOOK = MiB / 2;
/**
 * Memory outside of the heap that may have come since a collection, bytes. Against a small heap V8 counts it from some
 * 8 MiB on, and then marks the whole heap several times a second to get rid of it.
 */
const MAX_NEW = 8 * MiB;
/**
 * Young objects, bytes: less than what V8 waits for in a young generation of 8 MiB, which it makes one of 16 in time. So
 * that growth touches no more memory, and memory outside of the heap waits for no more than these objects.
 */
const MAX_YOUNG = 5.5 * MiB;
/**
 * Garbage that grew old, because it was in use for long or waited while others were served, is what young collections
 * leave more and more of. This much more than at first has the whole heap collected: parts of the heap, as that is what
 * it costs. And the largest heap, bytes, that is.
 */
const MAX_OLD = { outside: 0.1, heap: 0.1 };
const SMALL_HEAP = 24 * MiB;
/**
 * After a whole collection V8 lets a small heap grow to some 1.5 times its size, and counts the memory outside of it: with
 * full queues it then collects everything eight times a second. Below this size, bytes, a heap may grow by so many percent.
 */
const GROWING_HEAP = 48 * MiB;
const GROWTH = 300;
/**
 * A heap that hardly grows is given a tenth more, which the batches between two young collections nearly fill: the least beside
 * them has all of it marked every few seconds. So up to this size, bytes, it may grow by so many percent.
 */
const MIDDLE_HEAP = 256 * MiB;
const MIDDLE_GROWTH = 100;
/** What is left is the least of so long, ms: what is in use at one moment, and gone at the next, is no garbage. */
const PERIOD = 2000;

/**
 * After so many looks and then so long without one, ms, a small heap is collected once: V8 may never do it in a process at rest,
 * which then keeps some 50 MB of the last burst.
 */
const BURST = 64;
const REST = 10_000;

/** What there is, bytes. */
interface Memory {
  outside: number;
  heap: number;
}

/** Without options the whole heap is collected. */
type Collect = (options?: { type: 'minor' }) => void;

let collect: Collect | undefined;
let left = LOOK;
/** Memory outside of the heap when there was least, bytes: since the last collection. */
let min = Number.POSITIVE_INFINITY;
const UNKNOWN: Memory = { outside: Number.POSITIVE_INFINITY, heap: Number.POSITIVE_INFINITY };
/** The least that young collections left in this period; and in any since the whole heap was collected. */
let leftNow = UNKNOWN;
let leftAtFirst = UNKNOWN;
let periodBegan = 0;

let looks = 0;
let rest: NodeJS.Timeout | undefined;

let asked = false;
/** Percent; 0: V8 decides. */
let growth = 0;

/**
 * Has this process collect young garbage early while it receives or sends much: messages of 16 KiB then come at up to 1.6
 * times the rate, and memory stays flat (docs/performance.md). It changes flags of V8 for the whole process, so it is for
 * processes that do little else, and nothing does it unless it is called.
 */
export function collectGarbageEarly(): void {
  asked = true;
  letGrow(GROWTH);
}

/** V8 reads this at the end of each whole collection. */
function letGrow(percent: number): void {
  if (percent === growth) return;
  growth = percent;
  setFlagsFromString(`--heap-growing-percent=${percent}`);
}

/**
 * Told of the memory of batches, received or made to be sent, collects young garbage before there is much of it, in a
 * fraction of a millisecond: each batch is memory outside of the heap, held by a small object in it. Collected in time it
 * is used again while it is still in the processor's cache, and neither the heap nor what is outside of it grows with the
 * time that a process runs. Where V8 has collected for reasons of its own there is nothing to do. Seldom, and only where
 * the heap is small, all of it is collected. With messages of 16 KiB a dispatcher forwards 53,000 a second instead of
 * 33,000 (docs/architecture.md, Written for speed).
 */
export function collectYoung(bytes: number): void {
  if (!asked) return;
  left -= bytes;
  if (left > 0) return;
  left = LOOK;
  // later, when what was received or sent in this turn is let go of
  queueMicrotask(look);
}

function rested(): void {
  if (looks >= BURST && getHeapStatistics().used_heap_size <= GROWING_HEAP) collectNow();
  looks = 0;
}

function look(): void {
  looks++;
  rest = rest?.refresh() ?? setTimeout(rested, REST).unref();
  const { external_memory: outside, used_heap_size: heap } = getHeapStatistics();
  letGrow(heap <= GROWING_HEAP ? GROWTH : heap <= MIDDLE_HEAP ? MIDDLE_GROWTH : 0);
  min = Math.min(min, outside);
  const young = youngBytes();
  if (outside - min + young < MAX_NEW && young < MAX_YOUNG) return;
  leftNow = lesser(leftNow, collectNow({ type: 'minor' }));
  const now = performance.now();
  if (now - periodBegan < PERIOD) return;
  periodBegan = now;
  if (leftNow.heap <= SMALL_HEAP && isMore(leftNow, leftAtFirst)) {
    collectNow();
    leftAtFirst = UNKNOWN;
  } else leftAtFirst = lesser(leftAtFirst, leftNow);
  leftNow = UNKNOWN;
}

function lesser(one: Memory, other: Memory): Memory {
  return { outside: Math.min(one.outside, other.outside), heap: Math.min(one.heap, other.heap) };
}

function isMore({ outside, heap }: Memory, first: Memory): boolean {
  return outside - first.outside > first.heap * MAX_OLD.outside || heap - first.heap > first.heap * MAX_OLD.heap;
}

/** Returns what there is then. */
function collectNow(options?: { type: 'minor' }): Memory {
  collect ??= collector();
  // Little is alive, so that other threads would cost more than they take over; and what is swept late still counts.
  setFlagsFromString('--no-parallel-scavenge');
  setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  // Node 24 and 26 collect only young garbage when they are given `undefined`
  if (options === undefined) collect();
  else collect(options);
  setFlagsFromString('--parallel-scavenge');
  setFlagsFromString('--concurrent-array-buffer-sweeping');
  const { external_memory, used_heap_size } = getHeapStatistics();
  min = external_memory;
  return { outside: external_memory, heap: used_heap_size };
}

function youngBytes(): number {
  return getHeapSpaceStatistics().find((space) => space.space_name === 'new_space')?.space_used_size ?? 0;
}

/** The flag counts while a context is made; no other context of the process has `gc`. */
function collector(): Collect {
  setFlagsFromString('--expose-gc');
  try {
    return runInNewContext('gc') as Collect;
  } finally {
    setFlagsFromString('--no-expose-gc');
  }
}
