import { type Commit, MemoryImage } from '@trunkline/dispatcher/internal/stores';
import { TrunklineError } from '@trunkline/proto';
import type { CopyLocation, CopyStore } from '../../../../dispatcher/dist/replication/copy.js';

interface Dump {
  readonly records: [key: string, value: string][];
  readonly chunks: [queue: number, first: number, last: number, bytes: string][];
}

const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');

/** Returns the contents of a store as canonical text. */
export function dump(image: MemoryImage, except = ''): string {
  const records = [...image.records].filter(([key]) => key !== except).sort(([a], [b]) => (a < b ? -1 : 1));
  const queues = [...image.queues].sort(([a], [b]) => a - b);
  return JSON.stringify({
    records: records.map(([key, value]) => [key, base64(value)]),
    chunks: queues.flatMap(([queue, list]) =>
      list.read(1, Number.POSITIVE_INFINITY).map(({ first, last, bytes }) => [queue, first, last, base64(bytes)]),
    ),
  });
}

/** The inverse of `dump`. */
export function load(text: string): MemoryImage {
  const { records, chunks }: Dump = text === '' ? { records: [], chunks: [] } : JSON.parse(text);
  const image = new MemoryImage();
  for (const [key, value] of records) image.records.set(key, Buffer.from(value, 'base64'));
  for (const [queue, first, last, bytes] of chunks) {
    const chunk = { queue, first, last, bytes: Buffer.from(bytes, 'base64') };
    const list = image.queues.get(queue);
    // A queue can have holes, which `apply` does not accept.
    if (list === undefined) image.apply({ append: [chunk], put: new Map(), trim: [], drop: [] });
    else list.add(chunk);
  }
  return image;
}

/** A node's disk. It outlives the node's processes. */
export class MemoryDisk {
  image = new MemoryImage();
  commitsToFail = 0;
  installs = 0;
  free: number | undefined = undefined;
  private staged = '';

  /** @param delay Waits for the duration of one operation. */
  location(delay: () => Promise<void>): CopyLocation {
    return {
      store: () => this.store(delay),
      stage: async (pieces) => {
        const all: Uint8Array[] = [];
        for await (const piece of pieces) all.push(piece);
        this.staged = Buffer.concat(all).toString();
      },
      install: async () => {
        await delay();
        this.image = load(this.staged);
        this.installs++;
      },
    };
  }

  private store(delay: () => Promise<void>): CopyStore {
    let last: Promise<unknown> = Promise.resolve();
    let hasFailed = false;
    const inOrder = <T>(operation: () => T): Promise<T> => {
      const result = last.then(delay).then(operation);
      last = result.catch(() => undefined);
      return result;
    };
    const commit = (changes: Commit) => {
      if (this.commitsToFail > 0) [hasFailed, this.commitsToFail] = [true, this.commitsToFail - 1];
      if (hasFailed) throw new TrunklineError('STORE_FAILED', 'the disk fails');
      this.image.apply(changes);
    };
    const snapshot = () => {
      const file = Buffer.from(dump(this.image));
      const read = (offset: number, length: number) => inOrder(() => file.toString('base64', offset, offset + length));
      return { bytes: file.length, read, release() {} };
    };
    return {
      open: () => inOrder(() => ({ records: new Map(this.image.records), queues: this.image.stored(), damages: [] })),
      commit: (changes) => inOrder(() => commit(changes)),
      read: (queue, ...request) => inOrder(() => this.image.queues.get(queue)?.read(...request) ?? []),
      usage: () => inOrder(() => ({ bytes: dump(this.image).length, free: this.free })),
      snapshot: () => inOrder(snapshot),
      close: () => inOrder(() => undefined),
    };
  }
}
