import type { SimProcess } from '../../support/simulated-runtime.js';
import { budgetOf, DIAL_EVERY, demandOf, PERIOD } from './configuration.js';
import { KINDS } from './scenario.js';
import type { Stage } from './stage.js';

/** Time that a runner needs to tell the dispatcher what it has learned, in ms. A crash within it loses the news. */
export const REPORT_TIME = 50;

interface Pause {
  readonly runner: SimProcess;
  readonly from: number;
  readonly until: number;
}

/** Checks the requests, connection attempts and command starts of all runners together. */
export class TrafficChecker {
  /** The end of the last pause. If the upstream has stated no time, the next request shows it. */
  limitedUntil = Number.NEGATIVE_INFINITY;
  private isLimited = false;
  private readonly times: number[] = [];
  private pauses: Pause[] = [];
  private forgivenUntil = Number.NEGATIVE_INFINITY;
  /** The calls that may have been paid for. */
  private readonly paid = new Set<string>();
  private readonly limit: number;

  constructor(private readonly stage: Stage) {
    const { scenario } = stage;
    // Retries must stay near the normal demand, however generous the budget is. A feed may reconnect once a second.
    const bound = scenario.isFeed ? (scenario.topics.length * PERIOD) / 1000 : 3 * demandOf(scenario);
    const access = KINDS[scenario.kind];
    if (access === 'socket') this.limit = PERIOD / DIAL_EVERY + 1;
    else this.limit = access === 'command' ? bound : Math.min(bound, budgetOf(scenario));
  }

  /** Called when a request leaves a runner that has a route. */
  sent(runner: SimProcess): void {
    const { stage, times, limit } = this;
    const { now } = stage.world;
    if (this.isLimited) this.limitedUntil = Math.max(this.limitedUntil, now);
    this.isLimited = false;
    times.push(now);
    while (times[0]! <= now - PERIOD) times.shift();
    if (times.length > limit) stage.violated('budget', `${times.length} requests in ${PERIOD} ms, of ${limit} allowed`);
    this.pauses = this.pauses.filter(({ until }) => now < until);
    const pause = this.pauses.find(({ from }) => from < now);
    if (pause === undefined) return;
    stage.violated(
      pause.runner === runner ? 'pause' : 'inherited pause',
      `${runner.name} sent a request ${pause.until - now} ms before the end of a pause`,
    );
  }

  /** Called when a rate limit reaches a runner. */
  limited(runner: SimProcess, stated: number | undefined): void {
    const { now } = this.stage.world;
    const ms = stated ?? 1000;
    this.limitedUntil = Math.max(this.limitedUntil, now + ms);
    this.isLimited = true;
    // A request that was in progress when a pause began reports the same limit, unless it states a time.
    if (stated === undefined && this.pauses.some((pause) => pause.runner === runner && now < pause.until)) return;
    if (now > this.forgivenUntil) this.pauses.push({ runner, from: now, until: now + ms });
  }

  /** Called when an operator lifts the pause. */
  lifted(): void {
    this.pauses = [];
    this.limitedUntil = Number.NEGATIVE_INFINITY;
    this.isLimited = false;
  }

  /** Called when the credentials change, which lifts a pause once the runners have applied the reload. */
  renewed(within: number): void {
    this.pauses = [];
    this.forgivenUntil = Math.max(this.forgivenUntil, this.stage.world.now + within);
  }

  /** Called when a runner is killed or frozen. */
  interrupted(runner: SimProcess): void {
    const { now } = this.stage.world;
    this.pauses = this.pauses.filter((pause) => pause.runner !== runner || now - pause.from > REPORT_TIME);
  }

  /** Called when a request with `once` arrives. */
  called(call: string): void {
    const { stage, paid } = this;
    if (paid.has(call) && !stage.scenario.retries) stage.violated('repeated', `call ${call} was sent again`);
    paid.add(call);
  }

  /** Called when the upstream says that it has not carried out a call. */
  declined(call: string): void {
    this.paid.delete(call);
  }
}
