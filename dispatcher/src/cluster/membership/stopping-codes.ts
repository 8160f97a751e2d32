import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { rangesOf } from '../../protocol/provider-messages.js';
import type { Lease } from '../ports.js';
import { joinedRanges, type ServedRange, within } from './served-codes.js';

/** Time for the other nodes of a provider with `everywhere` to publish that it is stopping there too, in ms. */
const SETTLE_MS = 250;

/**
 * Decides for which codes a node keeps its streams although its providers are stopping. Giving a code up lets new calls
 * reach another node's provider. If there is none, it would only cut off the streams that are still being served.
 */
export class StoppingCodes implements TimerOwner {
  private known = '';
  private readonly settling = new Timer(this);

  constructor(
    private readonly core: Core,
    readonly onTimer: () => void,
  ) {}

  /** @param active The offers of this node's providers that are not stopping. */
  kept(stopping: Iterable<ServedRange>, active: readonly ServedRange[], others: readonly Lease[]): ServedRange[] {
    const codes = without(stopping, active);
    const before = this.known;
    this.known = joinedRanges(codes).join();
    if (codes.length === 0) return codes;
    if (this.known !== before) this.core.context.timers.start(this.settling, SETTLE_MS);
    if (this.settling.active) return codes;
    const elsewhere = others.flatMap((lease) => without(rangesOf(lease.codes), rangesOf(lease.silent)));
    return without(codes, elsewhere);
  }

  stop(): void {
    this.core.context.timers.stop(this.settling);
  }
}

function without(ranges: Iterable<ServedRange>, excluded: readonly ServedRange[]): ServedRange[] {
  const edges = joinedRanges(excluded).map((code, index) => (index % 2 === 0 ? code - 1 : code + 1));
  return [...within(ranges, rangesOf([-1, ...edges, Number.MAX_SAFE_INTEGER]))];
}
