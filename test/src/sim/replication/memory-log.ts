import type { Random } from '@trunkline/proto/internal';
import {
  LogRejection,
  type LogState,
  LogUnavailable,
  type ReplicationLog,
  type StoredEntry,
  type Topic,
  type TopicFilter,
} from '../../../../dispatcher/dist/replication/log.js';

const TIMEOUT_MS = 200;
const OVERHEAD = 100;

/** A log in memory, with the semantics of a JetStream stream. */
export class MemoryLog {
  /** Whether the servers have the batched reads of NATS 2.11. */
  readsSeveral = false;
  entries: (StoredEntry & { readonly topic: Topic })[] = [];
  last = 0;
  exists = false;

  constructor(
    public maxEntry: number,
    public maxBytes: number,
  ) {}

  get bytes(): number {
    return this.entries.reduce((sum, { bytes }) => sum + bytes.length + OVERHEAD, 0);
  }

  /** @param behind Number of entries that the answering server lacks. */
  state(behind = 0): LogState | undefined {
    const { entries, last, bytes, maxBytes } = this;
    const first = entries[0]?.sequence ?? (last === 0 ? 0 : last + 1);
    const state = { first, last: Math.max(0, last - behind), entries: entries.length, bytes, maxBytes, warnings: [] };
    return this.exists ? state : undefined;
  }

  append(after: number, topic: Topic, bytes: Uint8Array): boolean {
    if (!this.exists) throw new LogUnavailable('no stream');
    if (bytes.length > this.maxEntry) throw new LogRejection('maximum payload exceeded');
    if (after !== this.last) return false;
    if (this.bytes + bytes.length + OVERHEAD > this.maxBytes) throw new LogRejection('maximum bytes exceeded');
    this.entries.push({ sequence: ++this.last, topic, bytes: new Uint8Array(bytes) });
    return true;
  }

  from(from: number, filter: TopicFilter, behind = 0): StoredEntry | undefined {
    const matches = (topic: Topic) =>
      filter === 'all' || topic === filter || (filter === 'chain' && !topic.startsWith('base'));
    const found = this.entries.find(({ sequence, topic }) => sequence >= from && matches(topic));
    return found !== undefined && found.sequence <= this.last - behind ? found : undefined;
  }

  /** Returns up to five entries, or none. */
  several(from: number, filter: TopicFilter, behind = 0): StoredEntry[] {
    const found: StoredEntry[] = [];
    for (let next = from; found.length < from % 6;) {
      const entry = this.from(next, filter, behind);
      if (entry === undefined) break;
      found.push(entry);
      next = entry.sequence + 1;
    }
    return found;
  }

  newestSeal(behind = 0): StoredEntry | undefined {
    return this.entries.findLast(({ sequence, topic }) => topic === 'seal' && sequence <= this.last - behind);
  }

  /** Returns a client that reaches the log through `call`, by default without delay or faults. */
  client(
    call: <T>(operation: (behind: number) => T) => Promise<T> = async (operation) => operation(0),
  ): ReplicationLog {
    const keep = (isKept: (entry: MemoryLog['entries'][number]) => boolean) =>
      call(() => {
        this.entries = this.entries.filter(isKept);
      });
    const maxEntry = () => this.maxEntry;
    return {
      get maxEntry() {
        return maxEntry();
      },
      create: () =>
        call(() => {
          this.exists = true;
        }),
      state: () => call((behind) => this.state(behind)),
      append: (after, topic, bytes) => call(() => this.append(after, topic, bytes)),
      from: (sequence, filter) => call((behind) => this.from(sequence, filter, behind)),
      several: async (sequence, filter) =>
        this.readsSeveral ? call((behind) => this.several(sequence, filter, behind)).catch(() => []) : [],
      newestSeal: () => call((behind) => this.newestSeal(behind)),
      purgeBefore: (first) => keep(({ sequence }) => sequence >= first),
      purgeBase: (begin) => keep(({ topic }) => topic !== `base.${begin}`),
    };
  }
}

/** The network to the log. It loses, delays and repeats requests, loses replies, and lets stale servers answer. */
export class FaultyNetwork<Process> {
  /** Probability of each kind of fault. */
  rate = 0;

  constructor(
    private readonly scheduler: { after(ms: number, run: () => void, process?: Process): void },
    private readonly random: Random,
  ) {}

  private happens(weight = 1): boolean {
    return this.random.next() < this.rate * weight;
  }

  call<T>(process: Process, operation: (behind: number) => T): Promise<T> {
    const { scheduler, random } = this;
    return new Promise((resolve, reject) => {
      const reply = (settle: () => void) => {
        if (!this.happens()) scheduler.after(random.next() * 3, settle, process);
      };
      const arrive = () => {
        try {
          const result = operation(this.happens(3) ? Math.ceil(random.next() * 8) : 0);
          reply(() => resolve(result));
        } catch (error) {
          reply(() => reject(error));
        }
      };
      if (!this.happens()) scheduler.after(random.next() * (this.happens() ? 10 * TIMEOUT_MS : 3), arrive);
      if (this.happens()) scheduler.after(random.next() * 5 * TIMEOUT_MS, arrive);
      if (this.rate > 0) scheduler.after(TIMEOUT_MS, () => reject(new LogUnavailable('timeout')), process);
    });
  }
}
