import type { CopyLocation, CopyStore } from './copy.js';

/** Number of ticks without a finished operation after which a disk counts as stalled. */
export const STALL_TICKS = 10;
/** Opening a store may take another `STALL_TICKS` for each this many bytes. */
const OPENING_BYTES = 256 * 1024 * 1024;

/** Detects a disk that has stopped answering. It counts ticks, so that a frozen process does not blame its disk. */
export class DiskWatch implements CopyLocation {
  private pending = 0;
  private isOpening = false;
  private silentTicks = 0;
  /** Size of the store when it was last measured, in bytes. */
  private bytes = 0;

  constructor(private readonly location: CopyLocation) {}

  get isStalled(): boolean {
    return this.silentTicks > STALL_TICKS * (1 + (this.isOpening ? this.bytes / OPENING_BYTES : 0));
  }

  tick(): void {
    if (this.pending > 0) this.silentTicks++;
  }

  store(): CopyStore {
    const store = this.location.store();
    return {
      open: () => {
        this.isOpening = true;
        return this.watch(store.open());
      },
      commit: (commit) => this.watch(store.commit(commit)),
      read: (...request) => this.watch(store.read(...request)),
      usage: async () => {
        const usage = await this.watch(store.usage());
        this.bytes = usage.bytes;
        return usage;
      },
      snapshot: () => this.watch(store.snapshot()),
      close: () => this.watch(store.close()),
    };
  }

  stage(pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    return this.location.stage(pieces);
  }

  install(): Promise<void> {
    return this.location.install();
  }

  private watch<T>(operation: Promise<T>): Promise<T> {
    this.pending++;
    operation.then(this.finished, this.finished);
    return operation;
  }

  private readonly finished = (): void => {
    this.pending--;
    this.isOpening = false;
    this.silentTicks = 0;
  };
}
