import { LONGEST_TURN, type Log, type Resumable, reportFault, type SessionContext } from '@trunkline/proto/internal';
import { Throttle } from '../access/throttle.js';

/** Time per event-loop iteration in which scans run without waiting for a time slice, in ms. */
const IMMEDIATE_MS = 5;
/** A queue is overloaded once a scan has waited this long to start, in ms. */
const MAX_WAIT_MS = 1000;
/** An overloaded queue still starts its oldest scan once in this many, so that a patient subscriber is not starved. */
const OLDEST_EVERY = 8;
const WARNING_PAUSE_MS = 60_000;

/** The work of reading and filtering the responses for one snapshot. Only this file assigns its fields. */
export class Scan {
  queue: ScanQueue | undefined = undefined;
  older: Scan | undefined = undefined;
  newer: Scan | undefined = undefined;
  queuedAt = 0;
  hasStarted = false;

  constructor(
    readonly code: number,
    /** Estimated number of responses to examine. */
    readonly rows: number,
    /** Examines a limited number of responses. Returns false if the scan is finished or needs credit. */
    readonly step: () => boolean,
  ) {}

  get isScheduled(): boolean {
    return this.queue !== undefined;
  }

  /** Called when the subscriber no longer waits for the scan. */
  abandon(): void {
    if (this.queue === undefined) return;
    this.queue.isOverloaded = true;
    this.queue.remove(this);
  }
}

/**
 * Scans of similar size. They run one after another, because sharing the time would make all of them late. In an
 * overload the newest starts first, because the subscriber of the oldest is the closest to giving up.
 */
class ScanQueue {
  size = 0;
  isOverloaded = false;
  /** The scan in progress, and those that have received new credit. */
  private readonly started = new Set<Scan>();
  private oldest: Scan | undefined = undefined;
  private newest: Scan | undefined = undefined;
  private starts = 0;

  add(scan: Scan): void {
    scan.queue = this;
    this.size++;
    if (scan.hasStarted) {
      this.started.add(scan);
      return;
    }
    scan.older = this.newest;
    if (this.newest === undefined) this.oldest = scan;
    else this.newest.newer = scan;
    this.newest = scan;
  }

  remove(scan: Scan): void {
    scan.queue = undefined;
    this.size--;
    if (!this.started.delete(scan)) this.unlink(scan);
  }

  /** Returns the oldest scan if it has waited too long to start. */
  overdue(now: number): Scan | undefined {
    return this.oldest !== undefined && now - this.oldest.queuedAt >= MAX_WAIT_MS ? this.oldest : undefined;
  }

  next(): Scan | undefined {
    for (const scan of this.started) return scan;
    const scan = this.isOverloaded && ++this.starts % OLDEST_EVERY !== 0 ? this.newest : this.oldest;
    if (scan === undefined) return undefined;
    this.unlink(scan);
    scan.hasStarted = true;
    this.started.add(scan);
    return scan;
  }

  private unlink(scan: Scan): void {
    const { older, newer } = scan;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    scan.older = undefined;
    scan.newer = undefined;
  }
}

/**
 * Runs the snapshots of all sessions in one time slice. Each power of four in size has its own queue, and the
 * queues take turns, so small and large scans cannot hold each other up.
 */
export class ScanScheduler implements Resumable {
  private readonly queues = new Map<number, ScanQueue>();
  /** Time at which the first scan since the last time slice has asked to run, in ms. */
  private immediateSince: number | undefined = undefined;
  private readonly warnings: Throttle;

  constructor(
    private readonly context: SessionContext,
    private readonly log: Log,
  ) {
    this.warnings = new Throttle(context.clock, WARNING_PAUSE_MS);
  }

  /**
   * Returns true if the caller may take a step of the scan now. Otherwise, the scheduler takes the next steps.
   * @param isUrgent Whether this step may overtake the scheduled scans.
   */
  admit(scan: Scan, isUrgent: boolean): boolean {
    const now = this.context.clock.now();
    this.context.turns.add(this);
    this.immediateSince ??= now;
    const isNext = isUrgent || scan.hasStarted || this.queues.size === 0;
    if (isNext && now - this.immediateSince < (isUrgent ? LONGEST_TURN : IMMEDIATE_MS)) {
      scan.hasStarted = true;
      return true;
    }
    const sizeClass = Math.clz32(scan.rows) >> 1;
    const queue = this.queues.get(sizeClass) ?? new ScanQueue();
    this.queues.set(sizeClass, queue);
    scan.queuedAt = now;
    queue.add(scan);
    return false;
  }

  resume(until: number): boolean {
    const { queues } = this;
    const { clock } = this.context;
    this.immediateSince = undefined;
    for (const queue of queues.values()) this.review(queue, clock.now());
    // The loop reaches a queue again after it has been moved to the end.
    for (const [sizeClass, queue] of queues) {
      const scan = queue.next();
      if (scan !== undefined && !this.step(scan)) scan.queue?.remove(scan);
      queues.delete(sizeClass);
      if (queue.size > 0) queues.set(sizeClass, queue);
      if (clock.now() >= until) break;
    }
    return queues.size > 0;
  }

  /** An exception must not stop the scans of other sessions. */
  private step(scan: Scan): boolean {
    try {
      return scan.step();
    } catch (error) {
      reportFault(this.context.onFault, error);
      return false;
    }
  }

  private review(queue: ScanQueue, now: number): void {
    const scan = queue.overdue(now);
    if (scan === undefined) return;
    queue.isOverloaded = true;
    if (!this.warnings.allows()) return;
    this.log.warn(
      { code: scan.code, rows: scan.rows, waiting: queue.size },
      'snapshots are overloaded, so the newest go first; filter tables with an equality, or split the stream by params',
    );
  }
}
