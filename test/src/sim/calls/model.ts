// The promises of calls.md. The model imports nothing, and knows only what callers and handlers see, and when something
// was disturbed. All times are in virtual milliseconds.

export type Check = 'fresh' | 'resends' | 'sharing' | 'answered';

/** The calls and runs with one code and equal params. */
export interface Request {
  readonly name: string;
  readonly since: number;
  /** The most runs that sharing permits, however many calls there are. */
  readonly maxRuns: number;
  readonly runs: Run[];
  /** Includes subscriptions, each of which may start a run. */
  calls: number;
}

/** `step` orders calls and runs that have the same time. */
export interface Run {
  readonly step: number;
  /** Whether a call with the execution key was waiting when the run began. */
  readonly mayHaveKey: boolean;
}

export interface Call {
  readonly step: number;
  readonly hasKey: boolean;
  readonly request: Request;
  readonly at: number;
}

export class Model {
  readonly coverage = new Map<string, number>();
  readonly pending = new Set<Call>();
  private readonly requests: Request[] = [];
  private steps = 0;
  /** The end of the newest trouble of any kind, and of the newest that may repeat or fail a call. */
  private disturbedUntil = -Infinity;
  private interruptedUntil = -Infinity;

  constructor(
    private readonly now: () => number,
    private readonly fail: (check: Check, what: string) => void,
  ) {}

  get calmFrom(): number {
    return this.disturbedUntil;
  }

  count(rule: string): void {
    this.coverage.set(rule, (this.coverage.get(rule) ?? 0) + 1);
  }

  disturb(ms: number): void {
    this.disturbedUntil = Math.max(this.disturbedUntil, this.now() + ms);
  }

  /** Notes a trouble that can take a run from its provider, or a request to another dispatcher. */
  interrupt(ms: number): void {
    this.disturb(ms);
    this.interruptedUntil = Math.max(this.interruptedUntil, this.now() + ms);
  }

  /** Returns the number of a new request. */
  open(kind: string, maxRuns = Infinity): number {
    const name = `request ${this.requests.length} (${kind})`;
    return this.requests.push({ name, since: this.now(), maxRuns, runs: [], calls: 0 }) - 1;
  }

  subscribed(request: number): void {
    this.requests[request]!.calls++;
  }

  called(number: number, hasKey: boolean): Call {
    const request = this.requests[number]!;
    const call = { request, hasKey, step: ++this.steps, at: this.now() };
    request.calls++;
    this.pending.add(call);
    return call;
  }

  /** Returns the number of the run within its request. */
  started(number: number): number {
    const request = this.requests[number]!;
    const { name, runs, calls, since, maxRuns } = request;
    const mayHaveKey = [...this.pending].some((call) => call.request === request && call.hasKey);
    runs.push({ step: ++this.steps, mayHaveKey });
    if (runs.length > maxRuns && since > this.disturbedUntil)
      this.fail('sharing', `${name} has ${runs.length} runs for a burst of ${calls} calls`);
    if (runs.length <= calls) return runs.length - 1;
    if (since > this.interruptedUntil) this.fail('resends', `${name} has ${runs.length} runs for ${calls} calls`);
    this.count('runs repeated after an interruption');
    return runs.length - 1;
  }

  /** @param number The run that the answer names. A progress message names none. */
  answered(call: Call, number: number | undefined): void {
    const { request, step, hasKey } = call;
    const run = number === undefined ? undefined : request.runs[number]!;
    this.pending.delete(call);
    if (run === undefined) this.fail('answered', `a call of ${request.name} at ${call.at} returned a progress message`);
    else if (run.step > step) this.count('answers of a later run');
    else if (hasKey && run.mayHaveKey) this.count('answers of a repeated key');
    else this.fail('fresh', `a call of ${request.name} at ${call.at} was answered by run ${number}, which is older`);
  }

  failed(call: Call, error: string): void {
    this.pending.delete(call);
    if (call.at > this.interruptedUntil) this.fail('answered', `a call of ${call.request.name} failed with ${error}`);
    this.count('calls failed after an interruption');
  }
}
