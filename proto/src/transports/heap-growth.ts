import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const MiB = 1024 * 1024;
/**
 * A heap up to `MIDDLE_HEAP` bytes may grow by `GROWTH` percent between full garbage collections. By default, V8 gives a
 * stable heap only 10% headroom, which in-flight batches nearly fill.
 */
const MIDDLE_HEAP = 256 * MiB;
const GROWTH = 100;
/**
 * A heap up to `GROWING_HEAP` bytes may grow by `BUSY_HEADROOM` bytes while full collections are frequent, as they are
 * with full queues. More garbage would only enlarge the process and fragment its native memory.
 */
export const GROWING_HEAP = 48 * MiB;
const BUSY_HEADROOM = 32 * MiB;
const MAX_GROWTH = 300;
/** Intervals between two full collections, in milliseconds, at which the busy state begins and ends. */
const FULL_INTERVAL = { busy: 500, calm: 3000 };
/**
 * The young generation of a small heap stops growing once it exceeds this capacity, that is, at 8 MiB. Minor collections
 * run earlier than that, so only rare long tasks would touch further pages, and each would raise resident memory.
 */
const ENOUGH_YOUNG = 6 * MiB;
/** Size up to which a heap counts as small for that purpose. It holds about 10,000 idle WebSocket clients. */
const LIMITED_YOUNG_HEAP = 128 * MiB;

/** Decides how far the heap may grow between two full garbage collections. */
export class HeapGrowth {
  private isBusy = true;
  private lastCollection = 0;
  /** Size of the heap after the last full collection, in bytes. */
  private survived = 0;

  /** Records the time of a full collection in milliseconds, and the bytes that survived it. */
  collected(now: number, heap: number): void {
    this.survived = heap;
    this.isBusy = now - this.lastCollection < (this.isBusy ? FULL_INTERVAL.calm : FULL_INTERVAL.busy);
    this.lastCollection = now;
  }

  /** Returns the value of V8's `--heap-growing-percent` for a heap of this many bytes. 0 leaves the choice to V8. */
  percentFor(heap: number): number {
    if (heap > MIDDLE_HEAP) return 0;
    if (!this.isBusy || heap > GROWING_HEAP) return GROWTH;
    return Math.max(GROWTH, Math.min(MAX_GROWTH, Math.round((100 * BUSY_HEADROOM) / this.survived)));
  }

  /** Returns the value of V8's `--semi-space-growth-factor` for a young generation with this capacity in bytes. */
  youngFactorFor(capacity: number): number {
    return capacity > ENOUGH_YOUNG && this.survived <= LIMITED_YOUNG_HEAP ? 1 : 2;
  }
}

const growth = new HeapGrowth();
const flags = { 'heap-growing-percent': 0, 'semi-space-growth-factor': 2 };
/** Reports full collections, because only they finalize a registered object. */
const sentinels = new FinalizationRegistry(() => {
  growth.collected(performance.now(), getHeapStatistics().used_heap_size);
  followCollections();
});

/** Sets the heap growth now, and again after every full collection. Call once. */
export function controlHeapGrowth(): void {
  followCollections();
  // V8 resets this flag to 2 whenever it creates a heap, as for the store's thread when a node becomes the home.
  // The young generation can still grow until the thread is online.
  process.on('worker', (worker) => worker.once('online', () => applyFlag('semi-space-growth-factor')));
}

function followCollections(): void {
  sentinels.register({}, undefined);
  updateHeapGrowth(getHeapStatistics().used_heap_size);
}

/** Sets the growth for a heap of this many bytes. V8 reads it at the end of each full collection. */
export function updateHeapGrowth(heap: number): void {
  setFlag('heap-growing-percent', growth.percentFor(heap));
}

/** Sets the growth for a young generation with this capacity in bytes. */
export function updateYoungGrowth(capacity: number): void {
  setFlag('semi-space-growth-factor', growth.youngFactorFor(capacity));
}

/**
 * Keeps the young generation at its size during work that mostly creates long-lived objects. V8 would enlarge it to its
 * maximum, because so many objects survive.
 */
export async function withoutYoungGrowth<T>(work: () => Promise<T>): Promise<T> {
  setFlag('semi-space-growth-factor', 1);
  try {
    return await work();
  } finally {
    setFlag('semi-space-growth-factor', 2);
  }
}

/**
 * Lets a full collection also compact a few megabytes of partly empty pages. V8 does that by itself only after a time
 * without forced collections, so the heap of a process near its memory limit would keep growing.
 */
export function withCompaction(collect: () => void): void {
  // V8 cannot report a flag's value, so the user's own could not be restored.
  const mayChange = !/optimize.for.size/.test(`${process.execArgv} ${process.env.NODE_OPTIONS}`);
  if (mayChange) setFlagsFromString('--optimize-for-size');
  collect();
  if (mayChange) setFlagsFromString('--no-optimize-for-size');
}

function setFlag(name: keyof typeof flags, value: number): void {
  if (flags[name] === value) return;
  flags[name] = value;
  applyFlag(name);
}

function applyFlag(name: keyof typeof flags): void {
  setFlagsFromString(`--${name}=${flags[name]}`);
}
