import type { Handle, Segment } from '../handle.js';
import type { Entry, StreamLedger } from '../ledger.js';
import { Checker } from './checker.js';

/**
 * Checks that responses lost during a subscriber's disconnect are reported exactly once, and only to that subscriber.
 */
export class Losses extends Checker {
  readonly name = 'losses';
  readonly rules = '11';

  override quiet(): void {
    for (const handle of this.sim.handles) {
      const { segment, options } = handle;
      const before = handle.segments.at(-2);
      if (segment === undefined || before === undefined) continue;
      // Skip damaged links, because a lost batch is detected only later.
      if (segment.ledger === undefined || segment.damaged || before.damaged) continue;
      this.once(handle, segment);
      if (options.mode === 'group') this.ofGroup(handle, segment, segment.ledger);
      else if (before.epoch === segment.epoch) this.exact(handle, before, segment, segment.ledger);
      else this.another(handle, before, segment);
    }
  }

  private once(handle: Handle, { epoch }: Segment): void {
    const gaps = handle.segments.filter((each) => each.epoch === epoch).flatMap(({ historyGaps }) => historyGaps);
    const reported = gaps.filter(({ last }) => last > 0).sort((left, right) => left.first - right.first);
    for (const [index, { first }] of reported.entries()) {
      const { last } = reported[index - 1] ?? { last: 0 };
      this.check(first > last, () => `${handle}: the loss of ${first} was reported twice`);
    }
  }

  /**
   * Checks that a response reported as lost to a group member was not delivered to another member. Equal subscriptions
   * of one process count as one member.
   */
  private ofGroup(handle: Handle, { historyGaps, epoch }: Segment, { entries }: StreamLedger): void {
    const isOther = ({ owner, laneKey }: Handle) => owner !== handle.owner && laneKey === handle.laneKey;
    const group = [...this.sim.handles].filter((each) => each === handle || isOther(each));
    const segments = group.flatMap((each) => each.segments).filter((each) => each.epoch === epoch);
    // A snapshot also has the responses that the group gave to other members.
    const deliveries = segments.flatMap(({ delivered }) => delivered).filter(({ snapshot }) => !snapshot);
    const taken = new Set(deliveries.map(({ sequence }) => sequence));
    for (const { count, first, last } of historyGaps) {
      const range = entries.slice(first - 1, last).filter(({ body }) => handle.matches(body));
      const lost = range.filter(({ sequence }) => !taken.has(sequence)).length;
      this.check(
        count <= lost,
        () => `${handle}: ${count} of ${first}-${last} were reported lost, but ${lost} are lost`,
      );
    }
  }

  private another(handle: Handle, before: Segment, segment: Segment): void {
    const hadSeen = before.delivered.some(({ snapshot }) => !snapshot);
    const reported = segment.historyGaps.length > 0;
    this.check(!hadSeen || reported, () => `${handle}: the history was lost without a gap event`);
  }

  private exact(handle: Handle, before: Segment, segment: Segment, ledger: StreamLedger): void {
    const segments = handle.segments.filter(({ epoch }) => epoch === segment.epoch);
    if (segments.some(({ damaged }) => damaged)) return;
    const { mode, overflow } = handle.options;
    const replaces = mode === 'latest' || overflow === 'latest';
    const keeps = new Set(ledger.keeps.map(({ keep }) => keep.mode));
    const due = ledger.entries.slice(before.joined, segment.joined).filter(({ body }) => handle.matches(body));
    const absent = due.filter(
      ({ sequence }) => !segments.some((each) => each.seen.has(sequence) || each.wasReportedLost(sequence)),
    );
    const conflated = replaces || keeps.has('last') || keeps.has('lastPerKey');
    const lost = conflated ? newest(absent, ledger.entries, keeps.has('last')) : absent;
    const gaps = segments.flatMap(({ historyGaps }) => historyGaps);
    for (const { sequence } of lost) {
      const reported = gaps.some(({ first, last }) => sequence >= first && sequence <= last);
      this.check(reported, () => `${handle}: ${sequence} was lost without a gap event`);
    }
    for (const { count, first, last } of segment.historyGaps) {
      if (count === 0) continue;
      const there = absent.filter(({ sequence }) => sequence >= first && sequence <= last).length;
      const right = conflated ? there > 0 : there === count;
      this.check(right, () => `${handle}: ${count} of ${first}-${last} were reported lost, but ${there} are lost`);
    }
  }
}

/**
 * Returns the entries that no later response with the same key has replaced. With `whole`, any later response replaces
 * an entry.
 */
function newest(entries: readonly Entry[], all: readonly Entry[], whole: boolean): Entry[] {
  const last = new Map(all.map(({ key, sequence }) => [whole ? '' : key, sequence]));
  return entries.filter(({ key, sequence }) => last.get(whole ? '' : key) === sequence);
}
