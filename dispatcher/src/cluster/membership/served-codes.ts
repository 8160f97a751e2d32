import type { Log } from '@trunkline/proto';
import type { Lease } from '../ports.js';
import { spans } from './owner-table.js';

/** Maximum number of ranges in one field of a lease. */
export const MAX_RANGES = 1000;

export interface ServedRange {
  readonly from: number;
  readonly to: number;
}

/** A configured service whose providers have static addresses. */
export interface StaticService {
  readonly definition: ServedRange;
  /** Whether all providers of the service are unreachable. */
  readonly isCutOff: boolean;
}

/** Computes the service codes for which this node has providers. The lease advertises these codes. */
export class ServedCodes {
  /** Served code ranges, as ascending pairs of first and last code. */
  ranges: readonly number[] = [];
  /** The served code ranges whose providers are currently unreachable or stopping. */
  silent: readonly number[] = [];
  /** Maps each service without a reachable provider to the time at which the outage began, in ms. */
  private cutOff = new Map<StaticService, number>();
  private connected = new Set<StaticService>();
  private tooMany = false;

  constructor(
    private readonly log: Log,
    private readonly now: () => number,
    /**
     * Time that a service's providers may be unreachable before other nodes take over the service, in ms. The delay
     * avoids a takeover during a provider restart.
     */
    private readonly patience: number,
  ) {}

  /**
   * Recomputes the served codes. Returns true if they changed.
   * @param stopping The codes that this node keeps although their providers are stopping.
   */
  update(
    services: Iterable<StaticService>,
    offers: Iterable<ServedRange>,
    others: readonly Lease[],
    stopping: readonly ServedRange[] = [],
  ): boolean {
    const { cutOff, connected } = this;
    this.cutOff = new Map();
    this.connected = new Set();
    const served: ServedRange[] = [...offers, ...stopping];
    const unreachable: ServedRange[] = [...stopping];
    for (const service of services) {
      if (service.isCutOff) {
        // If this node has never reached a provider of the service, other nodes may take over the service without
        // delay.
        const since = cutOff.get(service) ?? (connected.has(service) ? this.now() : Number.NEGATIVE_INFINITY);
        this.cutOff.set(service, since);
        const { from } = service.definition;
        // Let other nodes take over the service only if one of them can reach a provider. If none can, the provider may
        // just be busy.
        const isReached = others.some(({ codes, silent }) => spans(codes, from) && !spans(silent, from));
        if (this.now() - since >= this.patience && isReached) continue;
        unreachable.push(service.definition);
      } else this.connected.add(service);
      served.push(service.definition);
    }
    const ranges = this.bounded(joinedRanges(served));
    const silent = joinedRanges(unreachable).slice(0, 2 * MAX_RANGES);
    if (ranges.join() === this.ranges.join() && silent.join() === this.silent.join()) return false;
    this.silent = silent;
    this.ranges = ranges;
    return true;
  }

  private bounded(ranges: readonly number[]): readonly number[] {
    const exceedsLimit = ranges.length > 2 * MAX_RANGES;
    if (exceedsLimit && !this.tooMany) {
      const fields = { ranges: ranges.length / 2, most: MAX_RANGES };
      this.log.warn(
        { failure: 'cluster', ...fields },
        'too many service code ranges: the highest ranges are not advertised to other nodes',
      );
    }
    this.tooMany = exceedsLimit;
    return exceedsLimit ? ranges.slice(0, 2 * MAX_RANGES) : ranges;
  }
}

/** Sorts ranges and merges overlapping or adjacent ranges. */
export function joinedRanges(ranges: readonly ServedRange[]): number[] {
  const joined: number[] = [];
  for (const { from, to } of [...ranges].sort((a, b) => a.from - b.from)) {
    const last = joined.length - 1;
    if (last < 0 || from > joined[last]! + 1) joined.push(from, to);
    else if (to > joined[last]!) joined[last] = to;
  }
  return joined;
}

/** Returns the parts of `ranges` that lie inside `bounds`. */
export function* within(ranges: Iterable<ServedRange>, bounds: readonly ServedRange[]): Generator<ServedRange> {
  const [own, outer] = [joinedRanges([...ranges]), joinedRanges(bounds)];
  for (let at = 0, outerAt = 0; at < own.length && outerAt < outer.length;) {
    const from = Math.max(own[at]!, outer[outerAt]!);
    const to = Math.min(own[at + 1]!, outer[outerAt + 1]!);
    if (from <= to) yield { from, to };
    if (to === own[at + 1]) at += 2;
    else outerAt += 2;
  }
}
