import type { SnapshotEvent } from '@trunkline/subscriber/core';
import type { Handle, SeenMessage, Segment } from '../handle.js';
import type { Entry } from '../ledger.js';
import { Checker } from './checker.js';

/**
 * Checks that a new subscriber receives the complete snapshot, then exactly one end-of-snapshot marker, and only then
 * live responses.
 */
export class Snapshots extends Checker {
  readonly name = 'snapshots';
  readonly rules = '9';

  override message(handle: Handle, segment: Segment, { sequence, snapshot }: SeenMessage): void {
    if (segment.damaged) return;
    const right = snapshot ? segment.snapshots === 0 : segment.snapshots === 1 || segment.shared;
    this.check(
      right,
      () => `${handle}: ${sequence} ${snapshot ? 'retained, after' : 'live, before'} the end of the snapshot`,
    );
  }

  override snapshot(handle: Handle, segment: Segment, { count }: SnapshotEvent): void {
    segment.snapshots++;
    if (segment.damaged) return;
    this.check(segment.snapshots === 1, () => `${handle}: the snapshot ended twice`);
    const { ledger, event, joined, delivered, before } = segment;
    const { mode } = handle.options;
    const came = delivered.filter(({ snapshot }) => snapshot).length;
    this.check(count === came, () => `${handle}: the snapshot reports ${count} responses, but ${came} arrived`);
    // A resumed group member does not receive the responses that went to other members meanwhile.
    if (ledger === undefined || !event.snapshot || (event.resumed && mode === 'group')) return;
    // A subscriber continues from its position even if it is told of a gap.
    const kept = ledger.keptAt(joined, before) ?? [];
    // With delayed delivery, the subscriber may already have responses beyond its position, and the SDK drops
    // duplicates.
    const had = handle.segments.filter((each) => each.ledger === ledger);
    // A conflating subscriber's position can be past responses that newer responses with the same key have replaced.
    const cameBack = event.resumed || handle.segments.at(-2)?.epoch === segment.epoch;
    const conflates = cameBack && mode === 'latest';
    const replaced = ({ key, sequence }: Entry) =>
      conflates && kept.some((other) => other.key === key && other.sequence > sequence);
    const missing = kept.find(
      (entry) =>
        handle.matches(entry.body) &&
        !had.some((each) => each.seen.has(entry.sequence) || each.wasReportedLost(entry.sequence)) &&
        !replaced(entry),
    );
    this.check(missing === undefined, () => `${handle}: the snapshot ended without ${missing?.sequence}`);
  }

  override quiet(): void {
    for (const handle of this.sim.handles) {
      const { segment } = handle;
      if (segment === undefined || segment.damaged) continue;
      this.check(segment.snapshots === 1, () => `${handle}: the end of the snapshot never arrived`);
    }
  }
}
