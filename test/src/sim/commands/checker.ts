// The promises of PROTOCOL.md §43, checked against what callers, handlers and the network see. Attempts with one key
// have equal params, so a trace ID distinguishes them.
import { isOutcomeUnknown, type TrunklineError } from '@trunkline/proto';
import { type SimProcess, type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import type { Tap, Wire } from '../network.js';

const RULES = {
  once: 'M-214',
  retryable: 'M-214',
  answers: 'M-215',
  keys: 'M-215',
  repeats: '§43.5',
  order: 'M-219',
  known: 'M-217',
  settled: 'M-218',
  leaks: 'M-215',
};
export type Check = keyof typeof RULES;

/** What an application wants done. All its attempts have the same params. */
export interface Order {
  readonly name: string;
  /** Undefined if the SDK generates the key, in which case the order has one attempt. */
  readonly key: string | undefined;
  readonly caller: { readonly hasChangedUser: boolean };
  readonly attempts: Attempt[];
  readonly runs: Attempt[];
}

export interface Attempt {
  readonly id: number;
  readonly order: Order;
  /** Whether it is marked as the repeat of an unknown outcome. */
  readonly isRepeat: boolean;
  /** The request and its resends. `position` counts the arrivals of all attempts. */
  readonly arrivals: { readonly dispatcher: SimProcess; readonly position: number; readonly at: number }[];
  dispatch?: { readonly dispatcher: SimProcess; readonly at: number };
  /** What its handler has returned or thrown. */
  produced?: string;
  /** The outcome that its caller has received. */
  result?: string;
  answeredAt?: number;
  /** Whether that result says that it has not started. */
  isDeclined?: boolean;
}

const TRACE_ID = /c0ffee(\d{26})/g;
export const traceparentOf = ({ id }: Attempt): string => `00-c0ffee${`${id}`.padStart(26, '0')}-${'1'.repeat(16)}-01`;

/** The errors with which an attempt of this workload can fail before its start, although they are not retryable. */
const REFUSALS = ['ABORTED', 'CLOSED', 'FORBIDDEN', 'UNAUTHENTICATED', 'UNKNOWN_SERVICE', 'SERVICE_REMOVED'];

const endsOf = ({ dialler, acceptor }: Wire, toAcceptor: boolean) =>
  toAcceptor ? { from: dialler, to: acceptor } : { from: acceptor, to: dialler };

export class Checker implements Tap {
  readonly coverage = new Map<string, number>();
  private readonly attempts: Attempt[] = [];
  private readonly evictedAt = new Map<SimProcess, number>();
  /** For each provider and dispatcher, the latest first arrival among the commands that have started. */
  private readonly positions = new Map<SimProcess, Map<SimProcess, number>>();
  private readonly stoppedNodes = new Set<SimProcess>();
  private arrivals = 0;
  private movesUntil = 0;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly permitsUnknown: boolean,
    private readonly isCluster: boolean,
    private readonly isIdempotent: boolean,
  ) {}

  count(rule: string): void {
    this.coverage.set(rule, (this.coverage.get(rule) ?? 0) + 1);
  }

  fail(check: Check, what: string): void {
    this.world.fail(new Violation(check, RULES[check], what));
  }

  evicted(dispatcher: SimProcess): void {
    this.evictedAt.set(dispatcher, this.world.now);
  }

  stopped(dispatcher: SimProcess): void {
    if (this.isCluster) this.stoppedNodes.add(dispatcher);
  }

  /** The commands that wait now, or arrive within `ms`, may move to the end of another provider's queue. */
  permitMoves(ms: number): void {
    this.movesUntil = Math.max(this.movesUntil, this.world.now + ms);
  }

  attempt(order: Order, isRepeat: boolean): Attempt {
    const attempt = { id: this.attempts.length, order, isRepeat, arrivals: [] };
    this.attempts.push(attempt);
    order.attempts.push(attempt);
    this.count('attempts');
    if (isRepeat) this.count('marked repeats');
    this.world.trace(`attempt ${attempt.id} of ${order.name}`);
    return attempt;
  }

  attemptsIn(data: Uint8Array | string): Attempt[] {
    const text = Buffer.from(data).toString('latin1');
    return [...text.matchAll(TRACE_ID)].map(([, id]) => this.attempts[Number(id)]!);
  }

  sent(wire: Wire, toAcceptor: boolean, batch: Uint8Array): void {
    const { from, to } = endsOf(wire, toAcceptor);
    if (!to.name.startsWith('provider')) return;
    for (const attempt of this.attemptsIn(batch)) {
      this.world.trace(`attempt ${attempt.id} leaves ${from.name} for ${to.name}`);
      attempt.dispatch = { dispatcher: from, at: this.world.now };
    }
  }

  delivered(wire: Wire, toAcceptor: boolean, batch: Uint8Array): void {
    const { from, to } = endsOf(wire, toAcceptor);
    if (!from.name.startsWith('caller')) return;
    for (const { id, arrivals } of this.attemptsIn(batch)) {
      this.world.trace(`attempt ${id} reaches ${to.name} on wire ${wire.id}`);
      if (arrivals.length > 0) this.count('resends');
      arrivals.push({ dispatcher: to, position: ++this.arrivals, at: this.world.now });
    }
  }

  damaged(): void {}

  started(attempt: Attempt, provider: SimProcess, call: { params: unknown; execution?: string | undefined }): void {
    const { id, order } = attempt;
    this.world.trace(`attempt ${id} starts at ${provider.name}`);
    this.count('starts');
    if (order.runs.includes(attempt)) this.fail('once', `attempt ${id} has started twice`);
    if (attempt.isDeclined) this.fail('retryable', `attempt ${id} has started after ${attempt.result}`);
    if (call.params !== order.name || !call.execution || call.execution !== (order.key ?? call.execution))
      this.fail('answers', `attempt ${id} has started with the params ${call.params} and the key ${call.execution}`);
    if (attempt.isRepeat && !this.isIdempotent) this.fail('repeats', `the marked repeat ${id} has started`);
    this.checkKey(attempt);
    this.checkOrder(attempt, provider);
    order.runs.push(attempt);
  }

  private checkKey({ id, order, dispatch }: Attempt): void {
    const { dispatcher, at } = dispatch!;
    for (const earlier of order.runs) {
      const isEvicted = (this.evictedAt.get(dispatcher) ?? 0) >= Math.min(at, earlier.dispatch!.at);
      const isLost = !this.isCluster && (earlier.dispatch!.dispatcher !== dispatcher || isEvicted);
      if (isLost || order.caller.hasChangedUser) this.count('retries that ran again after the loss of their key');
      else if (this.mayBeUnknown(earlier, dispatcher, at)) this.count('reruns of an idempotent command');
      else this.fail('keys', `attempts ${earlier.id} and ${id} have both started, although their key was kept`);
    }
  }

  /** Whether an idempotent run may follow an earlier one. It must not if its dispatcher has already given that one's answer. */
  private mayBeUnknown(
    { produced, result, dispatch, answeredAt = 0 }: Attempt,
    dispatcher: SimProcess,
    at: number,
  ): boolean {
    if (!this.isIdempotent || (!this.permitsUnknown && !this.isCluster)) return false;
    const isKept = dispatch!.dispatcher === dispatcher && (this.evictedAt.get(dispatcher) ?? 0) < dispatch!.at;
    return !(isKept && result !== undefined && result === produced && answeredAt < at);
  }

  /** A resend may keep the place of its command, or take a new one. */
  private checkOrder({ id, arrivals, dispatch }: Attempt, provider: SimProcess): void {
    const { dispatcher, at } = dispatch!;
    const own = arrivals.filter((each) => each.dispatcher === dispatcher && each.at <= at);
    const positions = this.positions.get(provider) ?? new Map<SimProcess, number>();
    const latest = positions.get(dispatcher) ?? 0;
    this.positions.set(provider, positions.set(dispatcher, Math.max(latest, own[0]!.position)));
    if (own[0]!.at <= this.movesUntil) return;
    if (own.at(-1)!.at < at) this.count('queued commands checked for order');
    if (own.at(-1)!.position < latest) this.fail('order', `attempt ${id} has started after one that arrived later`);
  }

  /** Checks an answer, or the message of a handler's error. */
  answered(attempt: Attempt, text: string): void {
    const { id, order } = attempt;
    this.settle(attempt, text);
    const run = order.runs.find(({ produced }) => produced === text);
    if (run === undefined)
      this.fail('answers', `attempt ${id} got "${text}", which no run of ${order.name} has produced`);
    this.count(run === attempt ? 'outcomes of the own run' : 'outcomes of a repeated key');
    if (this.isCluster && attempt.arrivals.every(({ dispatcher }) => dispatcher !== run?.dispatch?.dispatcher))
      this.count('outcomes from another node');
  }

  failed(attempt: Attempt, error: TrunklineError): void {
    const { id, order } = attempt;
    const { code, retryable, message } = error;
    if (!retryable && !isOutcomeUnknown(error) && !REFUSALS.includes(code)) {
      this.answered(attempt, /error of run \d+/.exec(message)?.[0] ?? `${code}: ${message}`);
      return;
    }
    this.settle(attempt, `${code}: ${message}`);
    this.count(`errors: ${code}`);
    attempt.isDeclined = retryable || REFUSALS.includes(code);
    if (attempt.isDeclined && order.runs.includes(attempt))
      this.fail('retryable', `attempt ${id} has started, but failed with ${attempt.result}`);
    if (attempt.isRepeat && attempt.isDeclined)
      this.fail('retryable', `the marked repeat ${id} has failed with ${attempt.result}`);
    if (retryable || this.permitsUnknown || attempt.isRepeat) return;
    if (isOutcomeUnknown(error) && this.repeatsAcrossStop(attempt)) this.count('repeated keys whose node has stopped');
    else if (isOutcomeUnknown(error) && this.isFailedRerun(attempt)) this.count('reruns whose handler has failed');
    else this.fail('known', `attempt ${id} has failed with ${attempt.result}`);
  }

  /** Whether an attempt that has not run shares its key with one at another node, and one of the two nodes has stopped. */
  private repeatsAcrossStop(attempt: Attempt): boolean {
    const own = attempt.arrivals.at(-1)?.dispatcher;
    if (own === undefined || attempt.dispatch !== undefined) return false;
    return attempt.order.attempts.some(({ dispatch, arrivals }) => {
      // The other attempt may hold the key's claim without having started, and can start after this node has stopped.
      const other = (dispatch ?? arrivals.at(-1))?.dispatcher ?? own;
      return other !== own && (this.stoppedNodes.has(other) || this.stoppedNodes.has(own));
    });
  }

  /** Whether an idempotent handler has failed after a run at a node that has stopped, which leaves the outcome unknown. */
  private isFailedRerun(attempt: Attempt): boolean {
    if (!this.isIdempotent || !attempt.produced?.startsWith('error')) return false;
    return attempt.order.runs.some((run) => run !== attempt && this.stoppedNodes.has(run.dispatch!.dispatcher));
  }

  private settle(attempt: Attempt, result: string): void {
    this.world.trace(`attempt ${attempt.id} ends with ${result}`);
    attempt.result = result;
    attempt.answeredAt = this.world.now;
  }
}
