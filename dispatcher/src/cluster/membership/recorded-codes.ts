// A service is recorded while the file of any member says so. A node with an outdated file would otherwise own streams,
// and confirm or deliver what it does not store (PROTOCOL.md §23.2).
import { isObject } from '../../options/json.js';
import { type CodeRange, overlaid } from '../../routing/code-ranges.js';
import { ForwardingTable } from '../../routing/forwarding-table.js';
import type { RecordDefinition, ServiceDefinition } from '../../routing/service.js';
import type { AdoptedRecord } from '../../streams/services.js';
import type { Lease, RecordedRange } from '../ports.js';
import { MAX_RANGES } from './served-codes.js';

const ALL_CODES: CodeRange = { from: 0, to: 2 ** 32 - 1 };

export function isRecordedRanges(value: unknown): boolean {
  const isName = (name: unknown) => isObject(name) && typeof name.vhost === 'string' && typeof name.name === 'string';
  const isRange = (range: unknown) =>
    isObject(range) &&
    [range.from, range.to].every(Number.isSafeInteger) &&
    (range.exchange === undefined ? Number.isSafeInteger(range.queue) : isName(range.exchange));
  return Array.isArray(value) && value.every(isRange);
}

export class RecordedCodes {
  published: readonly RecordedRange[] | undefined = undefined;
  /** The ranges that other nodes record, in ascending order. */
  adopted: readonly AdoptedRecord[] = [];
  private readonly others = new Map<string, readonly RecordedRange[]>();
  private text = '[]';

  configure(services: readonly ServiceDefinition[]): void {
    const ranges = new ForwardingTable(services)
      .pieces()
      .flatMap(({ from, to, service: { record } }) =>
        record === undefined ? [] : { from, to, queue: record.queue, exchange: record.exchange },
      );
    this.published = ranges.length === 0 ? undefined : ranges.slice(0, MAX_RANGES);
  }

  /** @param isComplete Whether a node without a lease has left. One that is cut off must not conclude that. */
  review(leases: Iterable<Lease>, isComplete: boolean): void {
    const { others } = this;
    if (isComplete) others.clear();
    for (const { node, recorded } of leases) {
      if (recorded === undefined) others.delete(node);
      else others.set(node, recorded);
    }
    const byName = [...others.keys()].sort().map((node) => others.get(node)!);
    const ranges = [...overlaid(byName, ALL_CODES)];
    const text = JSON.stringify(ranges);
    // Only batches with the same definition share a call.
    if (text === this.text) return;
    this.text = text;
    const recordOf = ({ queue, exchange }: RecordedRange): RecordDefinition => ({ queue, exchange, params: [] });
    this.adopted = ranges.map((range) => ({ from: range.from, to: range.to, record: recordOf(range) }));
  }
}
