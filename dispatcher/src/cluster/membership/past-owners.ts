import type { Candidate, OwnerTable } from './owner-table.js';

/**
 * Maximum number of unfinished ownership changes to track. Beyond this limit, a new owner waits for all nodes instead
 * of only the previous owner.
 */
const MAX_CHANGES = 64;

/**
 * Tracks which nodes may still be subscribed to streams that they used to own. A new owner node subscribes at a
 * provider only after the previous owner has unsubscribed, so a provider never serves a stream twice.
 */
export class PastOwners {
  /**
   * The assignments of streams to nodes that may still be in use, oldest first. The last assignment is the current one.
   */
  private changes: { readonly revision: number; readonly table: OwnerTable }[] = [];
  /**
   * If the previous owners of streams are unknown, this node subscribes at providers only after all other nodes have
   * processed this version of the lease store. 0 if the previous owners are known.
   */
  private unknownUntil = 0;

  constructor(
    private readonly self: string,
    /**
     * Returns the latest lease store version that a node has processed, or Infinity if the node has left the cluster.
     */
    private readonly actedOn: (member: Candidate) => number,
    private readonly others: () => Iterable<Candidate>,
  ) {}

  /** Whether any node may still be subscribed to streams that it no longer owns. */
  get waiting(): boolean {
    return this.changes.length > 1 || this.unknownUntil > 0;
  }

  get table(): OwnerTable | undefined {
    return this.changes.at(-1)?.table;
  }

  /** Lease store version at which streams were last reassigned between nodes. */
  get newest(): number {
    return this.changes.at(-1)?.revision ?? 0;
  }

  /** Resets the tracking when this node joins or rejoins the cluster. */
  begin(revision: number, table: OwnerTable): void {
    this.changes = [{ revision, table }];
    this.unknownUntil = revision;
    this.forget();
  }

  change(revision: number, table: OwnerTable): void {
    if (this.changes.length >= MAX_CHANGES) {
      this.begin(revision, table);
      return;
    }
    this.changes.push({ revision, table });
    this.forget();
  }

  /** Discards old assignments of streams to nodes once all nodes have finished the handover. */
  forget(): void {
    if (this.unknownUntil > 0 && !this.isBehind(this.unknownUntil)) this.unknownUntil = 0;
    while (this.changes.length > 1 && !this.isBehind(this.changes[1]!.revision)) this.changes.shift();
  }

  private isBehind(revision: number): boolean {
    for (const other of this.others()) if (this.actedOn(other) < revision) return true;
    return false;
  }

  /** Whether another node may still be subscribed to the stream at a provider. */
  mayBeHeld(code: number, params: string): boolean {
    if (this.unknownUntil > 0) return true;
    for (let index = 0; index + 1 < this.changes.length; index++) {
      const owner = this.changes[index]!.table.ownerOf(code, params);
      if (owner === undefined || owner.node === this.self) continue;
      if (this.actedOn(owner) < this.changes[index + 1]!.revision) return true;
    }
    return false;
  }
}
