import { isResultsId, NO_RESULTS, nextVersion, resultsIdOf, type SavedRecord } from '../../sources/records.js';
import { SavedRecords } from './saved-records.js';

/**
 * Maximum size of all saved results, in bytes. Those of a cluster must leave most of the lease bucket free.
 * @limit All saved results, compressed and in Base64 | {bytes MAX_TOTAL.single}, or {bytes MAX_TOTAL.cluster} in a
 * cluster | Those of removed services are dropped, and then those of the service that grows.
 */
const MAX_TOTAL = { single: 8 * 1024 * 1024, cluster: 1024 * 1024 };

/** Keeps the poll results of each service, with a file and limits apart from tokens and budgets (PROTOCOL.md §33.5). */
export class ResultRecords extends SavedRecords {
  /** Deletes the results of a service. */
  discard(code: number, date: number): void {
    const record = this.get(resultsIdOf(code));
    if (record !== undefined)
      this.merge({ id: record.id, version: nextVersion(record.version, date), data: NO_RESULTS });
  }

  protected override isOfRunner(id: string): boolean {
    return isResultsId(id);
  }

  protected override accept(record: SavedRecord): void {
    const limit = this.isShared ? MAX_TOTAL.cluster : MAX_TOTAL.single;
    const growth = record.data.length - this.get(record.id)!.data.length;
    while (growth > 0 && this.size + growth > limit) {
      if (this.dropUnused()) continue;
      this.core.failures.note(
        'limit',
        `the saved results of sources exceed ${limit} bytes, so a restart repeats some polls`,
      );
      // The previous version may have a result that has been invalidated since.
      this.merge({ ...record, data: NO_RESULTS });
      return;
    }
    this.merge(record);
  }
}
