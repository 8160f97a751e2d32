import assert from 'node:assert/strict';
import { type Commit, MemoryImage } from '@trunkline/dispatcher/internal/stores';
import type { Random } from '@trunkline/proto/internal';
import { dump } from './memory-copy.js';

const QUEUES = 3;

/** A commit, and the state of the store after it. Commits of competing homes form a tree. */
export interface Version {
  readonly id: number;
  readonly parent: Version | undefined;
  readonly commit: Commit;
  /** The last sequence number of each queue that has chunks. */
  readonly ends: ReadonlyMap<number, number>;
}

/** The model: generates commits, and knows what a store must contain after each of them. */
export class History {
  readonly root: Version = {
    id: 0,
    parent: undefined,
    commit: { append: [], put: new Map(), trim: [], drop: [] },
    ends: new Map(),
  };
  readonly confirmed = new Set<Version>();
  /** Commits that a home rejected while it continued to serve. */
  readonly refused = new Set<Version>();
  private readonly versions = [this.root];

  constructor(private readonly random: Random) {}

  private below(limit: number): number {
    return Math.floor(this.random.next() * limit);
  }

  /** Generates a commit. `deletes` is the probability that it deletes messages of a queue. */
  next(parent: Version, deletes: number, appends = 0.5): Version {
    const { random } = this;
    const id = this.versions.length;
    const ends = new Map(parent.ends);
    const put = new Map<string, Uint8Array | null>([['version', Buffer.from(String(id))]]);
    put.set(`record/${this.below(5)}`, random.next() < 0.3 ? null : random.bytes(this.below(20)));
    const append: Commit['append'][number][] = [];
    const [trim, free, drop] = [
      [] as { queue: number; upTo: number }[],
      [] as Required<Commit>['free'][number][],
      [] as number[],
    ];
    for (let queue = 1; queue <= QUEUES; queue++) {
      if (random.next() < appends) {
        // An empty queue may restart at any sequence number.
        const first = (ends.get(queue) ?? this.below(50)) + 1;
        const bytes = random.bytes(1 + this.below(random.next() < 0.1 ? 1500 : 100));
        append.push({ queue, first, last: first + this.below(3), bytes });
        ends.set(queue, append.at(-1)!.last);
      }
      const end = ends.get(queue);
      if (end === undefined || random.next() >= deletes) continue;
      const [kind, upTo] = [deletes === 1 ? 0 : this.below(6), end - this.below(6)];
      if (kind === 0) drop.push(queue);
      else if (kind === 1) free.push({ queue, first: upTo - 4, last: upTo });
      else trim.push({ queue, upTo });
      if (kind === 0 || (kind > 1 && upTo === end)) ends.delete(queue);
    }
    this.versions.push({ id, parent, commit: { append, put, trim, free, drop }, ends });
    return this.versions[id]!;
  }

  /** Checks that a store holds exactly the result of some sequence of commits, and returns the last of them. */
  check(image: MemoryImage, where: string): Version {
    const version = this.versions[Number(Buffer.from(image.records.get('version') ?? []))]!;
    const model = new MemoryImage();
    for (const each of pathTo(version).reverse()) {
      assert.ok(!this.refused.has(each), `${where} has the refused commit ${each.id}`);
      model.apply(each.commit);
    }
    assert.ok(dump(image, 'log') === dump(model), `${where} differs from the model after commit ${version.id}`);
    return version;
  }

  checkConfirmed(version: Version, where: string): void {
    const path = new Set(pathTo(version));
    for (const each of this.confirmed) assert.ok(path.has(each), `${where} lacks the confirmed commit ${each.id}`);
  }
}

function pathTo(version: Version): Version[] {
  const path: Version[] = [];
  for (let each: Version | undefined = version; each !== undefined; each = each.parent) path.push(each);
  return path;
}
