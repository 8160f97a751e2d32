import { TIME_RECORD } from '../queues/storage/committer.js';
import { RecordList } from '../queues/storage/record-set.js';
import { type Commit, POSITION_RECORD, type Store, type StoreContents } from '../queues/storage/store.js';
import { decodeJson, encodeJson, type Position } from './entry.js';

export type CopyStore = Store & Required<Pick<Store, 'snapshot'>>;

/** The place where a node keeps its copy. */
export interface CopyLocation {
  /** Returns a store for the copy, which has not been opened yet. */
  store(): CopyStore;
  /** Durably writes a database next to the copy. Without any piece, the database is empty. */
  stage(pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void>;
  /** Replaces the copy, which must be closed, with the staged database. */
  install(): Promise<void>;
}

/** An open local store that records, in the same transaction as each commit, how far it has followed the log. */
export class Copy {
  private failure: unknown = undefined;

  private constructor(readonly store: CopyStore) {}

  /**
   * Opens the copy. `position` is undefined for a store that has never been a copy.
   * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  static async open(location: CopyLocation) {
    const store = location.store();
    const found = await store.open();
    const recordSet = () => {
      const records = found.recordSet?.() ?? new RecordList(found.records);
      return { records, own: new Map(records.take(POSITION_RECORD)).get(POSITION_RECORD) };
    };
    const { records, own } = recordSet();
    records.take(TIME_RECORD);
    const contents: StoreContents = {
      get records() {
        return new Map(recordSet().records);
      },
      recordSet: () => recordSet().records,
      queues: found.queues,
      damages: found.damages,
    };
    const isEmpty = found.queues.length === 0 && records[Symbol.iterator]().next().done === true;
    return { copy: new Copy(store), contents, isEmpty, position: own && decodeJson<Position>(own) };
  }

  /** After one failure, all later commits fail too, because they would move the position past the missing commit. */
  async apply({ append, put, trim, drop, free = [], cut = [], split = [] }: Commit, position: Position): Promise<void> {
    if (this.failure !== undefined) throw this.failure;
    try {
      await this.store.commit({
        append,
        put: new Map(put).set(POSITION_RECORD, encodeJson(position)),
        trim,
        drop,
        free,
        cut,
        split,
      });
    } catch (error) {
      this.failure ??= error;
      throw error;
    }
  }
}
