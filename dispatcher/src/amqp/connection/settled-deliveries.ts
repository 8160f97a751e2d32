import type { DeliveryOrigin } from '../broker/ports.js';
import type { SettledSink } from './unacknowledged.js';

/** An inclusive range of sequence numbers that is extended as acknowledgements arrive. */
interface GrowingRange {
  first: number;
  last: number;
}

interface OriginRanges {
  readonly origin: DeliveryOrigin;
  ranges: GrowingRange[];
  ascending: boolean;
}

/**
 * Batches the acknowledgements from one socket read, so that the broker is called once per consumer instead of once per
 * message.
 */
export class SettledDeliveries implements SettledSink {
  private origins: OriginRanges[] = [];
  private last: OriginRanges | undefined = undefined;

  settled(origin: DeliveryOrigin, _tag: number, first: number, last: number): void {
    const { ranges } = this.of(origin);
    const before = ranges[ranges.length - 1];
    if (before !== undefined && before.last + 1 === first) {
      before.last = last;
      return;
    }
    if (before !== undefined && first < before.first) this.last!.ascending = false;
    ranges.push({ first, last });
  }

  private of(origin: DeliveryOrigin): OriginRanges {
    if (this.last?.origin === origin) return this.last;
    let found = this.origins.find((one) => one.origin === origin);
    if (found === undefined) {
      found = { origin, ranges: [], ascending: true };
      this.origins.push(found);
    }
    this.last = found;
    return found;
  }

  get isEmpty(): boolean {
    return this.last === undefined;
  }

  /**
   * Passes the batched acknowledgements to `settle` as ascending ranges of sequence numbers, with one call per
   * consumer.
   */
  flush(settle: (origin: DeliveryOrigin, ranges: readonly GrowingRange[]) => void): void {
    if (this.last === undefined) return;
    const { origins } = this;
    this.origins = [];
    this.last = undefined;
    for (const { origin, ranges, ascending } of origins) {
      if (!ascending) ranges.sort((a, b) => a.first - b.first);
      settle(origin, ranges);
    }
  }
}
