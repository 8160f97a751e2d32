import type { Log } from '@trunkline/proto';
import type { Lease } from '../ports.js';
import { spans } from './owner-table.js';

/** A node tells the others of at most so many ranges of codes. */
const MAX_RANGES = 1000;

export interface ServedRange {
  readonly from: number;
  readonly to: number;
}

/** A service of the table whose providers have addresses. */
export interface StaticService {
  readonly definition: ServedRange;
  /** None of its providers is heard. */
  readonly isCutOff: boolean;
}

/** Finds for which service codes this node can ask providers, so that it owns no others. */
export class ServedCodes {
  /** Ranges, as pairs of first and last in ascending order. */
  ranges: readonly number[] = [];
  /** Those of them whose providers are not heard. */
  silent: readonly number[] = [];
  /** Services without a provider that is heard, and since when, ms. */
  private cutOff = new Map<StaticService, number>();
  private connected = new Set<StaticService>();
  private tooMany = false;

  constructor(
    private readonly log: Log,
    private readonly now: () => number,
    /** How long providers may be away before others take over, ms: all nodes lose one that restarts. */
    private readonly patience: number,
  ) {}

  /** Looks at everything again. Returns whether the codes are others. */
  update(services: Iterable<StaticService>, offers: Iterable<ServedRange>, others: readonly Lease[]): boolean {
    const { cutOff, connected } = this;
    this.cutOff = new Map();
    this.connected = new Set();
    const served: ServedRange[] = [...offers];
    const unheard: ServedRange[] = [];
    for (const service of services) {
      if (service.isCutOff) {
        // one that never had a provider takes nothing from those who have
        const since = cutOff.get(service) ?? (connected.has(service) ? this.now() : Number.NEGATIVE_INFINITY);
        this.cutOff.set(service, since);
        const { from } = service.definition;
        // a provider that is silent for all nodes may be busy, and keeps what it is at work on
        const isReached = others.some(({ codes, silent }) => spans(codes, from) && !spans(silent, from));
        if (this.now() - since >= this.patience && isReached) continue;
        unheard.push(service.definition);
      } else this.connected.add(service);
      served.push(service.definition);
    }
    const ranges = this.bounded(joinedRanges(served));
    const silent = joinedRanges(unheard).slice(0, 2 * MAX_RANGES);
    if (ranges.join() === this.ranges.join() && silent.join() === this.silent.join()) return false;
    this.silent = silent;
    this.ranges = ranges;
    return true;
  }

  private bounded(ranges: readonly number[]): readonly number[] {
    const isTooMuch = ranges.length > 2 * MAX_RANGES;
    if (isTooMuch && !this.tooMany) {
      const what = { ranges: ranges.length / 2, most: MAX_RANGES };
      this.log.warn(what, 'too many ranges of codes: other nodes do not hear of the last ones');
    }
    this.tooMany = isTooMuch;
    return isTooMuch ? ranges.slice(0, 2 * MAX_RANGES) : ranges;
  }
}

/** Puts ranges in order, and joins those that overlap or touch. */
function joinedRanges(ranges: readonly ServedRange[]): number[] {
  const joined: number[] = [];
  for (const { from, to } of [...ranges].sort((a, b) => a.from - b.from)) {
    const last = joined.length - 1;
    if (last < 0 || from > joined[last]! + 1) joined.push(from, to);
    else if (to > joined[last]!) joined[last] = to;
  }
  return joined;
}
