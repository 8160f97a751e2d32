import { nextVersion } from '../../sources/records.js';
import type { SavedRecords } from './saved-records.js';

/** Prefix of the record that names the nodes which have confirmed the latest invalidation of a service. */
const INVALIDATED = 'invalidated-';

/** The data of a record has only letters, digits, `_` and `-`. */
const encode = (node: string): string => new TextEncoder().encode(node).toHex();

export interface InvalidatingCluster {
  readonly self: string;
  /** Whether this node has yet to join or rejoin. */
  readonly isJoining: boolean;
  /** Rises with every change of the members. */
  readonly term: number;
}

/**
 * Tells a node which sources were invalidated without it (PROTOCOL.md §33.4). Assuming that all of them were would delete
 * their saved results after every outage of NATS, and a daily budget could not replace those.
 */
export class MissedInvalidations {
  /** By service code, the version of the record that this node has examined last. */
  private readonly examined = new Map<number, number>();
  /** The codes whose invalidation waits for this node to rejoin. */
  private readonly missed = new Set<number>();
  /** By service code, the record that this node has written last. */
  private readonly published = new Map<number, { readonly view: string; readonly isShared: Promise<boolean> }>();

  constructor(
    private readonly records: SavedRecords,
    private readonly cluster: () => InvalidatingCluster | undefined,
    private readonly date: () => number,
    private readonly onMissed: (code: number) => void,
  ) {}

  /**
   * Records which nodes have confirmed an invalidation, and resolves with whether all others can see that. An absent node
   * invalidates the whole service, so one record per term is enough.
   */
  async publish(code: number, nodes: readonly string[]): Promise<boolean> {
    const data = nodes.map(encode).join('-');
    const view = `${this.cluster()!.term} ${data}`;
    let last = this.published.get(code);
    if (last?.view !== view) {
      const id = INVALIDATED + code;
      this.records.merge({ id, version: nextVersion(this.records.get(id)?.version ?? 0, this.date()), data });
      last = { view, isShared: this.records.stored(id) };
      this.published.set(code, last);
    }
    if (await last.isShared) return true;
    this.published.delete(code);
    return false;
  }

  recordChanged(id: string): void {
    const cluster = this.cluster();
    const record = id.startsWith(INVALIDATED) ? this.records.get(id) : undefined;
    if (record === undefined || cluster === undefined) return;
    const code = Number(id.slice(INVALIDATED.length));
    if (record.version === this.examined.get(code)) return;
    this.examined.set(code, record.version);
    if (record.data.split('-').includes(encode(cluster.self))) return;
    if (cluster.isJoining) this.missed.add(code);
    else this.onMissed(code);
  }

  /** A node that joins for the first time has no runner that remembers anything. */
  joined(isRejoin: boolean): void {
    if (isRejoin) for (const code of this.missed) this.onMissed(code);
    this.missed.clear();
  }

  /** Keeps the record of a source's service in the bucket, for a node that is absent for long. */
  keep(code: number): void {
    this.records.keep(INVALIDATED + code);
  }
}
