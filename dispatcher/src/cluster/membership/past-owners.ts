import type { Candidate, OwnerTable } from './owner-table.js';

/** Older changes are not told apart above so many that not everybody has acted on: then a new owner waits for all nodes. */
const MAX_CHANGES = 64;

/**
 * Who may still have what he owned before. A new owner asks a provider only when nobody has the request any more, so that no
 * request is asked for twice.
 */
export class PastOwners {
  /** The tables since the oldest change that not everybody has acted on; the last one counts. */
  private changes: { readonly revision: number; readonly table: OwnerTable }[] = [];
  /** This node knows nothing of what was before: until all others have acted on this revision, anybody may have anything. */
  private unknownUntil = 0;

  constructor(
    private readonly self: string,
    /** Up to which revision somebody has acted; Infinity if he is gone, and has nothing therefore. */
    private readonly actedOn: (member: Candidate) => number,
    /** The other nodes. */
    private readonly others: () => Iterable<Candidate>,
  ) {}

  /** Whether some may have what is not theirs any more. */
  get waiting(): boolean {
    return this.changes.length > 1 || this.unknownUntil > 0;
  }

  get table(): OwnerTable | undefined {
    return this.changes.at(-1)?.table;
  }

  /** Revision of the newest change. */
  get newest(): number {
    return this.changes.at(-1)?.revision ?? 0;
  }

  /** This node begins, or begins anew. */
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

  /** Forgets what everybody has acted on. */
  forget(): void {
    if (this.unknownUntil > 0 && !this.isBehind(this.unknownUntil)) this.unknownUntil = 0;
    while (this.changes.length > 1 && !this.isBehind(this.changes[1]!.revision)) this.changes.shift();
  }

  private isBehind(revision: number): boolean {
    for (const other of this.others()) if (this.actedOn(other) < revision) return true;
    return false;
  }

  /** Whether another node may have an upstream subscription for the request. */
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
