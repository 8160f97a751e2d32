import {
  type Clock,
  defaultSessionLimits,
  Flusher,
  type Identity,
  type SessionContext,
  type SessionLimits,
  Timers,
  Turns,
} from '@trunkline/proto/internal';
import { SeededRandom } from './memory-link.js';

/** A violation of a protocol rule, detected by a checker. */
export class Violation extends Error {
  constructor(
    readonly checker: string,
    readonly rule: string,
    readonly what: string,
  ) {
    super(`${checker} (rule ${rule}): ${what}`);
  }
}

/** Seeded random choices. */
export class Dice extends SeededRandom {
  /** Returns a random integer within the inclusive bounds. */
  between(min: number, max: number): number {
    return min + Math.floor(this.next() * (max - min + 1));
  }

  chance(probability: number): boolean {
    return this.next() < probability;
  }

  pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.next() * items.length)]!;
  }

  /**
   * Shuffles two or more items. Do not change the algorithm, because the seeds that tests name depend on this exact
   * sequence of random draws. `sort` with a random comparator would draw differently on each Node.js version.
   */
  shuffle<T>(items: readonly T[]): T[] {
    const reversed = this.chance(0.5);
    let run = 2;
    while (run < items.length && this.chance(0.5) === reversed) run++;
    const result = items.slice(0, run);
    if (reversed) result.reverse();
    for (const item of items.slice(run)) {
      let [low, high] = [0, result.length];
      while (low < high) {
        const middle = (low + high) >> 1;
        if (this.chance(0.5)) high = middle;
        else low = middle + 1;
      }
      result.splice(low, 0, item);
    }
    return result;
  }

  /** Selects each item with the given probability, and always selects at least one item. */
  some<T>(items: readonly T[], probability: number): T[] {
    const chosen = items.filter(() => this.chance(probability));
    return chosen.length > 0 ? chosen : [this.pick(items)];
  }
}

interface Event {
  readonly at: number;
  readonly order: number;
  readonly process: SimProcess | undefined;
  readonly run: () => void;
}

/** Number of microtask rounds to run after each event. The longest promise chain in the SDKs is shorter. */
const MICROTASK_ROUNDS = 6;
/** Probability that a message starts a run of expensive messages. */
const EXPENSIVE_RUN_CHANCE = 1 / 200;

/** A tick that a microtask has requested runs once the microtask queue is empty. */
const afterMicrotasks = () => new Promise((resolve) => process.nextTick(resolve));

/** Awaiting a promise creates one more promise, but awaiting any other value creates two. */
const RESOLVED = Promise.resolve();

/** The simulator's virtual clock and event queue. Events run one at a time in a deterministic order. */
export class SimulatedRuntime {
  now = 1000;
  events = 0;
  /** The first error, which stops the run. */
  failure: unknown;
  /** Receives the trace lines when a seed is replayed with tracing. */
  print: ((line: string) => void) | undefined;
  afterStep: (process: SimProcess) => void = () => {};
  readonly clock: Clock = { now: () => this.now };
  readonly dice: Dice;
  readonly processes = new Set<SimProcess>();
  /** Whether handling a message occasionally consumes virtual time. */
  expensive = false;
  /** Whether each event runs all of its promise callbacks, for code with longer chains than those of the SDKs. */
  drainsMicrotasks = false;
  private expensiveLeft = 0;
  /** Start time of the current event. The clock can advance within an event before a checker runs. */
  stepBegan = 0;
  private readonly heap: Event[] = [];
  private order = 0;
  private deferred: (() => void)[] = [];
  private hash = 0x811c9dc5;

  constructor(readonly seed: number) {
    this.dice = new Dice(Math.imul(seed, 0x9e3779b1) ^ 0x5bd1e995);
  }

  /** Hash of the trace so far. Runs with the same seed have the same fingerprint. */
  get fingerprint(): string {
    return (this.hash >>> 0).toString(16).padStart(8, '0');
  }

  trace(line: string): void {
    let { hash } = this;
    for (let index = 0; index < line.length; index++) hash = Math.imul(hash ^ line.charCodeAt(index), 0x01000193);
    this.hash = Math.imul(hash ^ this.now, 0x01000193);
    this.print?.(`${this.now.toFixed(0).padStart(7)} ${line}`);
  }

  fail(error: unknown): void {
    this.failure ??= error;
  }

  /**
   * Charges virtual CPU time for handling messages. Expensive messages come in runs, as they do with costly filters.
   */
  spend(messages: number): void {
    if (!this.expensive) return;
    for (let count = 0; count < messages; count++) {
      if (this.expensiveLeft === 0) {
        if (this.dice.chance(EXPENSIVE_RUN_CHANCE)) this.expensiveLeft = this.dice.between(5, 25);
        continue;
      }
      this.expensiveLeft--;
      this.now += this.dice.between(2, 25);
      // No process could run while the clock advanced.
      for (const process of this.processes) process.awakeSince = this.now;
    }
  }

  /** Schedules a callback after `delay` ms. The callback is dropped if its process has died by then. */
  later(delay: number, run: () => void, process?: SimProcess): void {
    this.push({ at: this.now + delay, order: this.order++, process, run });
  }

  defer(run: () => void): void {
    this.deferred.push(run);
  }

  /** Advances the clock by at most `limit` ms, and checks every `every` ms whether `done` returns true. */
  async until(limit: number, every: number, done: () => boolean): Promise<boolean> {
    const end = this.now + limit;
    while (this.now < end) {
      await this.run(Math.min(end, this.now + every));
      if (done()) return true;
    }
    return false;
  }

  /** node:test tracks every promise, which can cost more than an event, so this loop calls no async function. */
  async run(until: number): Promise<void> {
    while (this.failure === undefined) {
      const event = this.next(until);
      if (event === undefined) break;
      const { process, run } = event;
      if (process?.alive && process.paused) process.backlog.push(run);
      else if (process === undefined || process.alive) {
        this.stepBegan = this.now;
        try {
          run();
          do {
            this.flush();
            if (this.drainsMicrotasks) await afterMicrotasks();
            else for (let turn = 0; turn < MICROTASK_ROUNDS; turn++) await RESOLVED;
          } while (this.deferred.length > 0);
          if (process?.alive) this.afterStep(process);
        } catch (error) {
          this.fail(error);
        }
      }
      // The promise chains of AMQP span several events, so the seeds that tests name depend on this round too.
      await RESOLVED;
    }
    if (this.failure !== undefined) throw this.failure;
    this.now = until;
  }

  /** Takes the next event or timer, and advances the clock to it. Returns undefined if none is due by `until`. */
  private next(until: number): Pick<Event, 'process' | 'run'> | undefined {
    let process: SimProcess | undefined;
    let due = this.heap[0]?.at ?? Number.POSITIVE_INFINITY;
    for (const each of this.processes) {
      if (each.due < due && !each.paused) {
        due = each.due;
        process = each;
      }
    }
    if (due > until) return undefined;
    this.now = Math.max(this.now, due);
    this.events++;
    return process === undefined ? this.pop() : { process, run: () => process.advance() };
  }

  private flush(): void {
    while (this.deferred.length > 0) {
      const runs = this.deferred;
      this.deferred = [];
      for (const run of runs) run();
    }
  }

  // The event queue is a binary heap, ordered by time and then by insertion order.

  private push(event: Event): void {
    const { heap } = this;
    let at = heap.length;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!earlier(event, heap[parent]!)) break;
      heap[at] = heap[parent]!;
      at = parent;
    }
    heap[at] = event;
  }

  private pop(): Event {
    const { heap } = this;
    const top = heap[0]!;
    const last = heap.pop()!;
    const { length } = heap;
    let at = 0;
    for (let child = 1; child < length; child = 2 * at + 1) {
      if (child + 1 < length && earlier(heap[child + 1]!, heap[child]!)) child++;
      if (!earlier(heap[child]!, last)) break;
      heap[at] = heap[child]!;
      at = child;
    }
    if (length > 0) heap[at] = last;
    return top;
  }
}

function earlier(left: Event, right: Event): boolean {
  return left.at === right.at ? left.order < right.order : left.at < right.at;
}

/** One incarnation of a simulated process. A restart creates a new instance. */
export class SimProcess {
  alive = true;
  paused = false;
  /** Time at which the process was last resumed. */
  awakeSince = 0;
  /** Deadline of the process's next timer. */
  due = Number.POSITIVE_INFINITY;
  readonly timers: Timers;
  readonly context: SessionContext;
  /** Events that arrived while the process was paused. */
  readonly backlog: (() => void)[] = [];
  /** Callback that closes the process's connections when the process is killed. */
  onDeath: () => void = () => {};

  constructor(
    readonly world: SimulatedRuntime,
    readonly name: string,
    limits: Partial<SessionLimits>,
  ) {
    this.timers = new Timers(world.clock, {
      set: (deadline) => {
        this.due = deadline;
      },
      clear: () => {
        this.due = Number.POSITIVE_INFINITY;
      },
    });
    const random = new Dice(Math.floor(world.dice.next() * 2 ** 32));
    const identity: Identity = { instance: random.bytes(16), name };
    this.context = {
      clock: world.clock,
      timers: this.timers,
      random,
      flusher: new Flusher((run) =>
        world.defer(() => {
          if (this.alive) run();
        }),
      ),
      turns: new Turns(world.clock, this.timers),
      identity,
      limits: { ...defaultSessionLimits, ...limits },
    };
    world.processes.add(this);
  }

  advance(): void {
    this.due = Number.POSITIVE_INFINITY;
    this.timers.advance();
  }

  /** Simulates SIGSTOP: the process receives nothing and fires no timer until `resume`. */
  pause(): void {
    this.paused = true;
  }

  resume(): void {
    if (!this.paused || !this.alive) return;
    this.paused = false;
    this.awakeSince = this.world.now;
    for (const run of this.backlog.splice(0)) this.world.later(0, run, this);
  }

  /** Simulates kill -9. */
  kill(): void {
    if (!this.alive) return;
    this.alive = false;
    this.world.processes.delete(this);
    this.onDeath();
  }
}
