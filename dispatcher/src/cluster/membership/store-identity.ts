import { type Random, TrunklineError } from '@trunkline/proto/internal';
import { hex } from '../../core/hex.js';
import type { Queues } from '../../queues/index.js';
import { IDENTITY_RECORD } from '../../queues/storage/store.js';
import type { StoreIds } from '../ports.js';

const ID_BYTES = 8;

/** Ties the name of an unreplicated home to its store, so that an empty directory cannot pass for the queues. */
export class StoreIdentity {
  private isRegistering = false;

  private constructor(
    private readonly id: string,
    private readonly node: string,
    private readonly queues: Queues,
    private readonly ids: StoreIds,
  ) {}

  /** Reads the ID of a store, or gives it one. */
  static async open(queues: Queues, node: string, ids: StoreIds, random: Random): Promise<StoreIdentity> {
    let id = queues.takeRecords(IDENTITY_RECORD).get(IDENTITY_RECORD);
    if (id === undefined) {
      id = random.bytes(ID_BYTES);
      queues.record(IDENTITY_RECORD, id);
      await queues.committer.settled();
    }
    return new StoreIdentity(hex(id), node, queues, ids);
  }

  /** Says why this store must not replace the one that the cluster expects, or returns undefined. */
  mismatch(expected: string | undefined): string | undefined {
    if (expected === undefined || expected === this.id) return undefined;
    const remedy = `start it with its previous "dataDirectory" or a backup, or give up the stored messages with "trunkline accept-store" at this node`;
    return `node ${this.node} has kept its queues in store ${expected}, but its data directory has store ${this.id}: ${remedy}`;
  }

  /** Registers this store's ID if the cluster has none. The next call retries a failed attempt. */
  register(): void {
    // A store that refuses commits may not have its ID yet.
    if (this.isRegistering || this.ids.get(this.node) !== undefined || this.queues.refusal() !== undefined) return;
    this.isRegistering = true;
    const done = () => {
      this.isRegistering = false;
    };
    this.ids.put(this.node, this.id).then(done, done);
  }

  /**
   * Makes this store the one that the cluster expects.
   * @throws TrunklineError DISCONNECTED if NATS is unavailable.
   */
  async accept(): Promise<void> {
    await this.ids.put(this.node, this.id).catch(({ message }: Error) => {
      throw new TrunklineError('DISCONNECTED', `the store's ID cannot be saved: ${message}`, { retryable: true });
    });
  }
}
