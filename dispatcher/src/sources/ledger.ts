import type { payload } from '@trunkline/proto/internal';
import { type Claim, UNUSED } from './election.js';

/** It covers daily quotas. @limit Pause that a server asks for | {ms} | The source tries again. */
export const MAX_PAUSE = 86_400_000;
/** Number of ended tenures that are remembered per code. The last one may belong to the runner that asks. */
const MAX_ENDED = 2;

/** The claims of one dispatcher, and the time to which their durations refer. */
export interface Report {
  readonly node: string;
  readonly at: number;
  readonly claims: readonly Claim[];
}

/** One runner's use of one service code. Times are clock values in ms. */
class Tenure {
  /** The nodes at which the runner holds the source. */
  holders: readonly string[] = [];
  /** Whether the runner is known to have been active, or cannot be asked. */
  isUsed = false;
  endedAt = 0;
  left = 0;
  pace = 0;
  waitsUntil = 0;
  pausedUntil = 0;
  /** The latest lifting that preceded the pause and the pace. */
  resumed = 0;

  constructor(readonly runner: string) {}
}

/** Remembers what the runners of each service have spent and been told, so that a successor continues from there. */
export class Ledger {
  /** Called when a pause begins, is extended or is lifted. */
  onPause = () => {};
  /** By service code and runner. */
  private readonly tenures = new Map<number, Map<string, Tenure>>();
  /** The latest lifting of a pause, by service code. */
  private readonly resumed = new Map<number, number>();

  /** Updates the tenures from all current claims. */
  observe(reports: readonly Report[], now: number): void {
    const seen = new Map<Tenure, { node: string; at: number; claim: Claim }[]>();
    for (const { node, at, claims } of reports) {
      for (const claim of claims) {
        for (const code of claim.codes) {
          const tenure = claim.held ? this.ensure(code, claim.runner) : this.tenures.get(code)?.get(claim.runner);
          if (tenure !== undefined) seen.getOrInsert(tenure, []).push({ node, at, claim });
        }
      }
    }
    let hasPaused = false;
    for (const [code, tenures] of this.tenures) {
      let hasEnded = false;
      for (const tenure of tenures.values()) {
        const claims = seen.get(tenure) ?? [];
        const holders = claims.filter(({ claim }) => claim.held).map(({ node }) => node);
        if (holders.length + tenure.holders.length === 0) continue;
        for (const { at, claim } of claims) hasPaused = this.note(tenure, claim, at, this.resumedOf(code)) || hasPaused;
        // A holder that vanishes without a final claim may have spent everything.
        const finals = tenure.holders
          .filter((node) => !holders.includes(node))
          .map((node) => claims.find((each) => each.node === node)?.claim.left ?? 0);
        tenure.isUsed ||= finals.some((left) => left !== UNUSED);
        tenure.holders = holders;
        if (holders.length > 0) continue;
        const left = Math.min(...finals);
        tenure.left = left === UNUSED ? 0 : left;
        tenure.endedAt = now;
        hasEnded = true;
      }
      if (hasEnded) this.prune(tenures);
    }
    if (hasPaused) this.onPause();
  }

  /** Returns what the other runners of the codes leave to a runner, or undefined if there have been none. */
  handoverFor(runner: string, codes: readonly number[], now: number): payload.SourceHandover | undefined {
    const others = codes.flatMap((code) => this.tenuresOf(code)).filter((each) => each.runner !== runner);
    if (others.length === 0) return undefined;
    const remaining = (until: number) => Math.max(0, Math.ceil(until - now));
    const pauseMs = remaining(others.reduce((until, each) => Math.max(until, each.pausedUntil), 0));
    const current = others.find(({ holders }) => holders.length > 0);
    const last = current ?? others.filter(({ isUsed }) => isUsed).sort((a, b) => b.endedAt - a.endedAt)[0];
    if (last === undefined) return { inUse: false, idleMs: MAX_PAUSE, left: UNUSED, pauseMs, waitMs: 0, pace: 0 };
    const bucket = current ? { idleMs: 0, left: 0 } : { idleMs: Math.floor(now - last.endedAt), left: last.left };
    return { inUse: current !== undefined, ...bucket, pauseMs, waitMs: remaining(last.waitsUntil), pace: last.pace };
  }

  /** Returns the remaining duration of each pause by service code, in ms. */
  pauses(now: number): Map<number, number> {
    const pauses = new Map<number, number>();
    for (const [code, tenures] of this.tenures) {
      const rest = Math.max(...tenures.values().map(({ pausedUntil }) => pausedUntil)) - now;
      if (rest > 0) pauses.set(code, rest);
    }
    return pauses;
  }

  /**
   * Adds a pause from before the dispatcher's restart.
   * @param resumed The value of `resumedOf` at that time.
   */
  restore(code: number, ms: number, now: number, resumed = 0): void {
    Object.assign(this.ensure(code, 'restored'), { pausedUntil: now + Math.min(MAX_PAUSE, ms), resumed });
    this.resume(code, resumed);
  }

  resumedOf(code: number): number {
    return this.resumed.get(code) ?? 0;
  }

  /** Forgets the pauses and the lowered pace that date from before a lifting. */
  resume(code: number, resumed: number): void {
    if (resumed <= this.resumedOf(code)) return;
    this.resumed.set(code, resumed);
    for (const tenure of this.tenuresOf(code)) {
      if (tenure.resumed < resumed) Object.assign(tenure, { pausedUntil: 0, pace: 0, resumed });
    }
    this.onPause();
  }

  private tenuresOf(code: number): Tenure[] {
    return [...(this.tenures.get(code)?.values() ?? [])];
  }

  private ensure(code: number, runner: string): Tenure {
    return this.tenures.getOrInsert(code, new Map()).getOrInsertComputed(runner, () => new Tenure(runner));
  }

  /** Returns true if the claim extends the pause by more than the time that a report can take. */
  private note(tenure: Tenure, claim: Claim, at: number, latest: number): boolean {
    const { pause = 0, wait = 0, pace = 0, resumed = 0 } = claim;
    const before = tenure.pausedUntil;
    if (wait > 0) tenure.waitsUntil = at + Math.min(MAX_PAUSE, wait);
    if (resumed < latest) return false;
    tenure.resumed = resumed;
    if (pause > 0) tenure.pausedUntil = Math.max(before, at + Math.min(MAX_PAUSE, pause));
    if (pace > 0) tenure.pace = pace;
    return tenure.pausedUntil > before + 500;
  }

  /**
   * Keeps the current tenures, the latest ended ones and the one with the longest pause. Unused tenures fill the free
   * places, because a runner that has been told of one assumes an empty bucket until it gets another handover.
   */
  private prune(tenures: Map<string, Tenure>): void {
    const ended = [...tenures.values()].filter(({ holders }) => holders.length === 0);
    const latest = ended.sort((a, b) => +b.isUsed - +a.isUsed || b.endedAt - a.endedAt).slice(0, MAX_ENDED);
    const longest = tenures.values().reduce((a, b) => (b.pausedUntil > a.pausedUntil ? b : a));
    const isKept = (each: Tenure) => latest.includes(each) || (each === longest && each.pausedUntil > 0);
    for (const each of ended) if (!isKept(each)) tenures.delete(each.runner);
  }
}
