import { Fifo } from '@trunkline/proto/internal';

interface Kept<Entry> {
  readonly order: number;
  readonly entry: Entry;
}

/** Keeps the latest entries of several kinds. The most frequent kind makes room, so it cannot displace a rare one. */
export class RecentEntries<Entry> {
  private readonly kinds = new Map<string, Fifo<Kept<Entry>>>();
  private size = 0;

  constructor(private readonly max: number) {}

  add(kind: string, order: number, entry: Entry): void {
    const entries = this.kinds.get(kind) ?? new Fifo<Kept<Entry>>();
    this.kinds.set(kind, entries);
    entries.push({ order, entry });
    if (this.size < this.max) this.size++;
    else this.makeRoom();
  }

  private makeRoom(): void {
    const [kind, entries] = [...this.kinds].reduce((most, other) => (other[1].size > most[1].size ? other : most));
    entries.shift();
    if (entries.size === 0) this.kinds.delete(kind);
  }

  all(): Kept<Entry>[] {
    return [...this.kinds.values()].flatMap((entries) => entries.values());
  }
}
