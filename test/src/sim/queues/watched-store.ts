import type { Chunk, Commit, Store, StoreContents } from '@trunkline/dispatcher/internal/stores';
import { decodeGroup } from '../../../../dispatcher/dist/queues/groups/group-record.js';
import { MessagePage } from '../../../../dispatcher/dist/queues/groups/message-page.js';

/** Receives the consumer group records that a store has written. */
export interface StoreListener {
  /** Reports a group's stored position by record key. The position is undefined if the record was deleted. */
  positionStored(key: string, position: number | undefined, opening: boolean): void;
  /** Reports a stored page of message states by record key. The page is undefined if the record was deleted. */
  pageStored(key: string, page: MessagePage | undefined): void;
  /** Called when a commit that contains this page record starts. */
  pageWritten(key: string, bytes: Uint8Array | null): void;
  /** A commit failed, so its records have to be written again. */
  commitFailed(): void;
}

/** A store that notifies a listener of the groups' records once they are stored. */
export class WatchedStore implements Store {
  constructor(
    private readonly store: Store,
    private readonly listener: StoreListener,
  ) {}

  async open(): Promise<StoreContents> {
    const contents = await this.store.open();
    this.notify(contents.records, true);
    return contents;
  }

  async commit(commit: Commit): Promise<void> {
    for (const [key, bytes] of commit.put) if (key.startsWith('page/')) this.listener.pageWritten(key, bytes);
    try {
      await this.store.commit(commit);
    } catch (error) {
      this.listener.commitFailed();
      throw error;
    }
    this.notify(commit.put, false);
  }

  private notify(records: ReadonlyMap<string, Uint8Array | null>, opening: boolean): void {
    for (const [key, bytes] of records) {
      if (key.startsWith('page/'))
        this.listener.pageStored(key, bytes === null ? undefined : MessagePage.decode(bytes));
      if (!key.startsWith('group/')) continue;
      this.listener.positionStored(key, bytes === null ? undefined : decodeGroup(bytes).position, opening);
    }
  }

  read(...request: Parameters<Store['read']>): Promise<readonly Chunk[]> {
    return this.store.read(...request);
  }

  usage(): ReturnType<Store['usage']> {
    return this.store.usage();
  }

  close(): Promise<void> {
    return this.store.close();
  }
}
