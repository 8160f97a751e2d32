import { type Flushable, type Log, type Session, type SessionContext, textOf } from '@trunkline/proto/internal';
import { AuditTrail } from '../access/audit.js';
import { ClaimWarnings } from '../access/claim-warnings.js';
import { RefusedOrigins } from '../access/refused-origins.js';
import { Throttle } from '../access/throttle.js';
import { FilterCompiler } from '../filters/index.js';
import { MemoryBudget } from '../memory/budget.js';
import type { MemoryProbe } from '../memory/meter.js';
import { Background } from './background.js';
import { BulkTaskQueue } from './bulk-task-queue.js';
import { DeltaStore } from './delta-store.js';
import { countingLog, Failures } from './failures.js';
import { filterWarnings } from './filter-warnings.js';
import { guarded } from './guarded.js';
import { Instances } from './instances.js';
import { Limits } from './limits.js';
import { LineTable } from './lines.js';
import { ScanScheduler } from './scan-scheduler.js';
import { StallWatch } from './stall-watch.js';
import { Timeline } from './timeline.js';
import { Users } from './users.js';

/** Minimum interval between log messages about failures of the same kind of handler, in ms. */
const HANDLER_LOG_PAUSE = 1000;
/** Minimum size for allocating uninitialized memory, in bytes. Smaller arrays are faster to allocate zero-filled. */
const MIN_UNZEROED = 4096;

/** Counters since process start, shown in the admin views. */
export class Counters {
  requests = 0;
  refusals = 0;
  accepted = 0;
  resends = 0;
  probes = 0;
  /**
   * Requests that a provider left unanswered for so long that they no longer count toward its limit of pending
   * requests.
   */
  hanging = 0;
  /** Responses dropped because their upstream subscription had already ended. */
  outdated = 0;
  /** Messages whose header refers to an unknown stream. */
  unknownLine = 0;
  filterErrors = 0;
  handlerErrors = 0;
  /** Responses of recorded services that the target queue rejected. */
  unrecorded = 0;
  /** Internal errors of the dispatcher. Each error closes at most one session. */
  faults = 0;
  /** Responses dropped for slow subscribers. Each subscriber receives a GAP when it resumes reading. */
  gaps = 0;
  /** Responses replaced by a newer response with the same key before delivery. */
  conflated = 0;
  /** Bytes by which deltas were smaller than the bodies that they stood for. */
  deltaSavedBytes = 0;
  /** Responses that were sent whole because the time or memory for deltas was used up. */
  deltasOverLimit = 0;
  /** Retained keys evicted because a stream exceeded its retention limit. */
  forgottenKeys = 0;
  /** Log lines dropped because the log's reader was too slow. */
  droppedLogLines = 0;
}

/**
 * State shared by all dispatcher modules: the injected clock and timers, the counters, and the cross-service tables.
 */
export class Core implements Flushable {
  readonly counters = new Counters();
  readonly failures: Failures;
  readonly log: Log;
  /** Number of closed sessions, by the error code of the close reason. */
  readonly endedSessions = new Map<string, number>();
  readonly lines = new LineTable<object>();
  readonly filters: FilterCompiler;
  readonly limits: Limits;
  readonly users = new Users();
  readonly refusedOrigins: RefusedOrigins;
  readonly claimWarnings: ClaimWarnings;
  readonly bulkTasks: BulkTaskQueue;
  readonly background: Background;
  readonly scans: ScanScheduler;
  readonly memory: MemoryBudget;
  readonly deltas: DeltaStore;
  readonly stalls: StallWatch;
  /** True from the start of a shutdown, when deliveries end. Running jobs and a handover precede `stopping`. */
  isDraining = false;
  /** True during shutdown, when no more requests are sent to providers. */
  stopping = false;
  /** True while this node hands its replicated queues over. */
  deliveriesPaused = false;
  /** Time of the last message loss for any subscriber or consumer, in ms. Undefined if nothing has been lost. */
  lostAt: number | undefined = undefined;
  /** Reusable buffer for building stream epochs. The first 8 bytes are random and identify this process. */
  private readonly scratch = new Uint8Array(12);
  private generations = 0;
  readonly instances: Instances;
  private streamSerial = 0;
  /** Cached result of `roughNow` for the current event-loop iteration, or -1. */
  private stepTime = -1;
  private readonly handlerFailures: Throttle;

  constructor(
    readonly context: SessionContext,
    output: Log,
    /** Size limit of each session's outbox, in bytes. */
    readonly outboxBytes: number,
    readonly audit = new AuditTrail(() => 0),
    probe?: MemoryProbe,
    readonly timeline = new Timeline(() => 0),
  ) {
    const failures = new Failures(context.clock);
    const log = countingLog(output, () => failures);
    this.failures = failures;
    this.log = log;
    failures.watch('internal', () => this.counters.faults);
    failures.watch('filter', () => this.counters.filterErrors);
    failures.watch('log', () => this.counters.droppedLogLines);
    audit.onAuthenticationFailure = (reason) => failures.note('authentication', reason);
    audit.log = log;
    audit.onDenial = (what) => failures.note('permission', what);
    this.memory = new MemoryBudget(context, log, probe);
    this.deltas = new DeltaStore(this);
    this.handlerFailures = new Throttle(context.clock, HANDLER_LOG_PAUSE);
    this.bulkTasks = new BulkTaskQueue(context);
    this.background = new Background(context);
    this.scans = new ScanScheduler(context, log);
    this.stalls = new StallWatch(context);
    this.limits = new Limits(context.clock, log, audit, failures);
    this.refusedOrigins = new RefusedOrigins(context.clock, log, audit);
    this.claimWarnings = new ClaimWarnings(context.clock, log);
    this.scratch.set(context.random.bytes(8));
    this.instances = new Instances(this.scratch.subarray(0, 6));
    this.filters = new FilterCompiler({
      onEvaluationError: () => this.counters.filterErrors++,
      onWarning: filterWarnings(context.clock, log),
    });
  }

  /** Allocates a buffer that may be uninitialized. */
  allocate(bytes: number): Uint8Array {
    if (bytes < MIN_UNZEROED) return new Uint8Array(bytes);
    return this.context.allocate?.(bytes) ?? new Uint8Array(bytes);
  }

  now(): number {
    return this.context.clock.now();
  }

  /** Returns the time in whole ms, cached per event-loop iteration so that bulk operations avoid clock reads. */
  roughNow(): number {
    if (this.stepTime < 0) {
      this.stepTime = Math.floor(this.now());
      this.context.flusher.add(this);
    }
    return this.stepTime;
  }

  flush(): void {
    this.stepTime = -1;
  }

  /**
   * Returns a new ID (generation) for an upstream subscription. The counter is global, so a reopened stream never
   * reuses an ID.
   */
  nextGeneration(): number {
    this.generations = this.generations === 0xffffffff ? 1 : this.generations + 1;
    return this.generations;
  }

  /** Returns the next stream serial number, which becomes part of the stream's epoch. */
  nextStreamSerial(): number {
    this.streamSerial = (this.streamSerial + 1) >>> 0;
    return this.streamSerial;
  }

  /**
   * Returns a stream's epoch, the ID of its sequence numbering. The epoch consists of a random ID of this process and
   * the stream's serial number, so a reopened stream has a new epoch. The bytes are valid until the next call.
   */
  epoch(serial: number): Uint8Array {
    const { scratch } = this;
    for (let index = 0; index < 4; index++) scratch[8 + index] = serial >>> (8 * index);
    return scratch;
  }

  /**
   * Disconnects a slow subscriber at the end of the event-loop iteration. Removing a subscriber in the middle of a
   * delivery loop would make the loop skip the next subscriber.
   */
  disconnect(session: Pick<Session, 'close'>): void {
    this.context.flusher.add({ flush: () => session.close('SLOW_CONSUMER', '', true) });
  }

  /**
   * Runs code from a user-supplied module. Exceptions and promise rejections are counted and logged instead of reaching
   * the caller.
   */
  guard<T>(what: string, run: () => T, fallback: T): T {
    return guarded(run, fallback, (error) => this.handlerFailed(what, error));
  }

  /** Counts a handler failure. Logging is rate limited, because a handler may fail for every message. */
  handlerFailed(what: string, error: unknown, where?: { service: string; code: number; handler: string }): void {
    this.counters.handlerErrors++;
    this.failures.note('handler', what);
    if (!this.handlerFailures.allows(where === undefined ? what : `${what} ${where.handler} ${where.service}`)) return;
    this.log.error(
      { what, ...where, error: textOf(error), failures: this.counters.handlerErrors },
      'a configured handler failed',
    );
  }
}
