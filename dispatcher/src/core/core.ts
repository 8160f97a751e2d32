import type { Flushable, Log, Session, SessionContext } from '@trunkline/proto';
import { AuditTrail } from '../access/audit.js';
import { FilterCompiler } from '../filters/index.js';
import { Background } from './background.js';
import { BulkTaskQueue } from './bulk-task-queue.js';
import { Limits } from './limits.js';
import { LineTable } from './lines.js';

/** Failures of one kind of handler are logged at most once in this time, ms. */
const HANDLER_LOG_PAUSE = 1000;
/** Smaller arrays are zeroed, as that costs less than asking for memory that is not. Bytes. */
const MIN_UNZEROED = 4096;

/** Totals since the start of the process, for the admin views. */
export class Counters {
  requests = 0;
  refusals = 0;
  accepted = 0;
  resends = 0;
  probes = 0;
  /** Requests that a provider left without an answer for so long that they do not count in its request window any more. */
  hanging = 0;
  /** Responses of upstream subscriptions that are not current any more. */
  outdated = 0;
  /** Messages whose line id belongs to no stream. */
  unknownLine = 0;
  filterErrors = 0;
  handlerErrors = 0;
  /** Responses of recorded services that the queue refused. */
  unrecorded = 0;
  /** Faults of the dispatcher itself. Each ended at most one session. */
  faults = 0;
  /** Responses that were left out for slow subscribers. A GAP notifies each as soon as it takes something again. */
  gaps = 0;
  /** Responses that were replaced by newer ones of the same key. */
  conflated = 0;
  /** Kept keys that had to make way for others. */
  forgottenKeys = 0;
  /** Lines of the log that nobody took in time. */
  droppedLogLines = 0;
}

/** What every room of the dispatcher shares: the injected ports, and the tables that span all services. */
export class Core implements Flushable {
  readonly counters = new Counters();
  /** Sessions that ended, by the code of the reason. */
  readonly endedSessions = new Map<string, number>();
  readonly lines = new LineTable<object>();
  readonly filters: FilterCompiler;
  readonly limits: Limits;
  readonly massEvents: BulkTaskQueue;
  readonly background: Background;
  /** Set during a stop: nothing is sent to providers any more. */
  stopping = false;
  /** When a subscriber or consumer last lost something, by the clock. Undefined: nobody has. */
  lostAt: number | undefined = undefined;
  /** The epoch that is asked for. Its first 8 bytes are random and identify this process. */
  private readonly scratch = new Uint8Array(12);
  private generations = 0;
  private births = 0;
  /** -1: not asked for in this step. */
  private stepTime = -1;
  /** When a failure of each kind of handler was last logged. */
  private readonly handlerLogged = new Map<string, number>();

  constructor(
    readonly context: SessionContext,
    readonly log: Log,
    /** Bound of the outbox of a session, bytes. */
    readonly outboxBytes: number,
    readonly audit = new AuditTrail(() => 0),
  ) {
    this.massEvents = new BulkTaskQueue(context);
    this.background = new Background(context);
    this.limits = new Limits(context.clock, log, audit);
    this.scratch.set(context.random.bytes(8));
    this.filters = new FilterCompiler({ onEvaluationError: () => this.counters.filterErrors++ });
  }

  /** Returns memory whose bytes may have any value. */
  allocate(bytes: number): Uint8Array {
    if (bytes < MIN_UNZEROED) return new Uint8Array(bytes);
    return this.context.allocate?.(bytes) ?? new Uint8Array(bytes);
  }

  now(): number {
    return this.context.clock.now();
  }

  /** The time in whole milliseconds, read once a step: for what happens to thousands of streams in one. */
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

  /** Generations grow over all streams, so a stream that was closed and opened again never has an old generation. */
  nextGeneration(): number {
    this.generations = this.generations === 0xffffffff ? 1 : this.generations + 1;
    return this.generations;
  }

  /** Numbers the streams, for `epoch`. */
  nextBirth(): number {
    this.births = (this.births + 1) >>> 0;
    return this.births;
  }

  /**
   * Identifies one history of one stream by the process and by the stream's `birth`, as a stream may be closed and opened
   * again. The bytes are valid until the next call.
   */
  epoch(birth: number): Uint8Array {
    const { scratch } = this;
    for (let index = 0; index < 4; index++) scratch[8 + index] = birth >>> (8 * index);
    return scratch;
  }

  /**
   * Ends a session that fell behind, at the end of the step. A member that left its lane during a delivery would make the
   * lane skip another member.
   */
  disconnect(session: Pick<Session, 'close'>): void {
    this.context.flusher.add({ flush: () => session.close('SLOW_CONSUMER', '', true) });
  }

  /**
   * Runs code of a configured module. An exception, or the rejection of a promise that it returns, is counted and logged,
   * and does not reach the caller.
   */
  guard<T>(what: string, run: () => T, fallback: T): T {
    try {
      const result = run();
      if (result instanceof Promise) result.catch((error) => this.handlerFailed(what, error));
      return result;
    } catch (error) {
      this.handlerFailed(what, error);
      return fallback;
    }
  }

  /** A handler may fail with every message: each is counted, and one in `HANDLER_LOG_PAUSE` is logged. */
  private handlerFailed(what: string, error: unknown): void {
    this.counters.handlerErrors++;
    const now = this.now();
    if (now - (this.handlerLogged.get(what) ?? Number.NEGATIVE_INFINITY) < HANDLER_LOG_PAUSE) return;
    this.handlerLogged.set(what, now);
    this.log.error(
      { what, error: String(error), failures: this.counters.handlerErrors },
      'a configured handler failed',
    );
  }
}
