import type { Retention } from '../../kinds/kind.js';
import { declaresTable } from '../../kinds/selection.js';
import { maxKeysOf, type Outlet } from '../outlet.js';
import type { Item, Selection } from '../selector.js';
import { MAX_RETAINED_BYTES, type SourceParts } from '../source.js';
import { InitialKeys } from './initial-keys.js';
import { type SeenSnapshots, SnapshotWait } from './snapshot-wait.js';

/** Estimated memory of a retained message in addition to its text, in bytes. */
export const ENTRY_BYTES = 100;

const WAITING = 'waiting for the current values';
const TORN = 'the source has lost a message, and waits for its feed to send the rows again';

/** What the feeds of one source share. */
export interface FeedParts extends SourceParts {
  /** The size of all messages that the source retains, in bytes. */
  readonly retained: { bytes: number };
  readonly keepalives?: readonly string[] | undefined;
}

/** The options of a service that a feed of any kind reads. */
export interface FeedService {
  readonly code?: number;
  readonly topic?: string | undefined;
  readonly messages?: Selection | undefined;
  readonly retention: Retention;
  readonly loadWait?: number | undefined;
  /** Whether the first rows are a snapshot even without `snapshotStart`, as those of a command are. */
  readonly isStartOptional?: boolean;
}

/**
 * The values, status and streams of one topic of one service, for every kind of feed.
 *
 * A feed that removes keys is a table, and begins each subscription with a snapshot. A stream that has rows from an
 * earlier subscription stays stale while the snapshot is collected, and then loses only the rows that it omits.
 */
export class TopicState {
  readonly outlets = new Set<Outlet>();
  /** Whether the service declares a table, or its module has removed a key. */
  isTable: boolean;
  /** Size of `values`, in bytes. */
  bytes = 0;
  /** The reason why the topic is stale. */
  problem: string | undefined = undefined;
  /** Whether an unreadable message may have changed the state, which the feed has not sent since. */
  needsRenewal = false;
  /** The last message of each key, for a stream that starts later and for the streams that wait for a snapshot. */
  private readonly values = new Map<string, string>();
  /** Whether a value has been dropped for lack of memory. */
  private isLossy = false;
  /** Whether the service retains only the last value, and messages have been lost since it arrived. */
  private isBehind = false;
  /** Whether the values continue those of another process, and so are not the whole state. */
  private isContinued = false;
  /** Whether the snapshot is known to have begun, even if it has no key for this topic. */
  private hasSnapshot = false;
  /** Whether the wait for a table's snapshot has ended without any message, so that the snapshot may still come. */
  private isSilent = false;
  /** Whether `snapshotStart` has begun the current load, so that the next start ends it. */
  private isCollecting = false;
  private phase: 'closed' | 'loading' | 'complete' = 'closed';
  private initialKeys: InitialKeys | undefined = undefined;
  private readonly snapshotWait: SnapshotWait | undefined = undefined;
  /** The streams that wait for the end of the snapshot. */
  private readonly held = new Set<Outlet>();

  constructor(
    private readonly service: FeedService,
    private readonly parts: FeedParts,
    seen: SeenSnapshots = { count: 0, isUnasked: true, hasStarted: false },
  ) {
    this.isTable = declaresTable(service.messages);
    const { snapshot, snapshotStart } = service.messages ?? {};
    if (snapshot === undefined && (snapshotStart === undefined || service.isStartOptional)) return;
    this.snapshotWait = new SnapshotWait(seen, parts, () => {
      // The silence of a topic that was asked for may be a failed subscription.
      if (seen.isUnasked) this.snapshotBegan();
      this.endSnapshotWait();
    });
  }

  /** Whether the topic has had data, also before a reload or a takeover. */
  get hasWorked(): boolean {
    return this.outlets.values().some(({ hasWorked }) => hasWorked);
  }

  /** Attaches a stream, and sends it the values and the status. */
  add(outlet: Outlet): void {
    this.outlets.add(outlet);
    outlet.load.begin();
    if (this.isTable || outlet.isTable) this.becomeTable();
    // In a cluster, a later demand can report that the stream has had data from another runner.
    outlet.onDemand = () => {
      if (this.phase !== 'complete' && !outlet.hasDelivered && !this.holdIfNeeded(outlet)) this.report(outlet);
    };
    if (this.phase === 'loading') this.awaitKeys();
    if (!this.holdIfNeeded(outlet)) {
      const isBehind = this.isBehind && this.values.size > 0;
      outlet.replay(this.values, this.problem ?? (isBehind ? this.parts.statistics.reason(WAITING) : undefined));
      if (this.isLossy || isBehind) outlet.load.gap();
      this.report(outlet);
    }
    if (this.phase === 'complete') this.complete(outlet);
  }

  remove(outlet: Outlet): void {
    this.outlets.delete(outlet);
    if (this.held.delete(outlet) && this.initialKeys !== undefined) {
      // The other streams must not wait for the keys that only this one has had.
      this.initialKeys.forgetExpected();
      for (const { keys } of this.held) this.initialKeys.expect(keys);
    }
    outlet.onDemand = () => {};
  }

  /** Reports an outage, or with undefined, that the topic's messages can arrive. */
  setProblem(problem: string | undefined): void {
    const hasEnded = this.problem !== undefined && problem === undefined;
    if (this.problem === undefined && problem !== undefined) this.snapshotWait?.outageBegan();
    this.problem = problem;
    if (problem !== undefined) this.suspend();
    // The state has missed the changes during the outage, so it must be incomplete before the stream is live.
    if (hasEnded) for (const { load } of this.outlets) load.begin();
    if (problem === undefined && this.phase === 'closed') {
      this.phase = 'loading';
      if (this.outlets.size > 0) this.awaitKeys();
    }
    for (const outlet of this.outlets) this.report(outlet);
  }

  /** Prepares for a subscription that does not resume the previous one. `setProblem` must follow. */
  restart(): void {
    if (this.lacksValue) this.suspend();
    this.isContinued = false;
    this.needsRenewal = false;
    this.hasSnapshot = false;
    this.snapshotWait?.restart();
    // A held stream would receive the values of the previous subscription after its gap, as if they were current.
    if (!this.isTable && this.outlets.size > 0 && this.held.size === 0) return;
    this.close();
    for (const outlet of this.outlets) {
      outlet.load.begin();
      this.holdIfNeeded(outlet);
    }
  }

  /** Notes that the feed has been resumed where another process has left it. */
  continue(): void {
    this.isContinued = true;
  }

  /** Notes an unreadable message, before its `gap`. */
  tear(): void {
    const { service } = this;
    const hasState = service.loadWait !== 0 && (service.retention.keep === 'last' || maxKeysOf(service) > 0);
    this.needsRenewal = this.isTable || hasState;
    if (this.lacksValue) for (const { load } of this.outlets) load.begin();
    if (!this.isTable) return;
    for (const outlet of this.outlets) {
      outlet.load.doubt();
      this.report(outlet);
    }
  }

  /** @param isKeyless Whether only an item without a key is lost, which changes no row. */
  gap(isKeyless = false): void {
    const { service } = this;
    this.isBehind = service.retention.keep === 'last';
    // No snapshot will replace these rows, and a later stream would take them for current.
    const isOutdated = !isKeyless && !this.isTable && maxKeysOf(service) > 0 && service.loadWait !== 0;
    if (isOutdated && this.held.size === 0) this.forget();
    for (const { load } of this.outlets) {
      // The next connection has the whole wait to send a value, before the source counts as silent.
      if (this.isBehind && this.phase === 'closed') load.begin();
      if (this.isValue) load.doubt();
      load.gap(isKeyless);
    }
  }

  deliver({ key, body, isRow, isExcluded }: Item): void {
    if (isExcluded) {
      this.exclude(key);
      return;
    }
    if ((body === undefined || isRow) && !this.isTable) this.becomeTable();
    if (this.phase === 'closed') this.setProblem(undefined);
    if (key !== '' && this.snapshotWait?.state === 'started') this.endSnapshotWait();
    // A message without a key, such as a heartbeat or an error, is no part of a table's snapshot.
    if (key !== '' || !this.isTable) this.received(key, body === undefined);
    this.retain(key, body);
    const { lacksValue } = this;
    if (lacksValue) this.needsRenewal = false;
    this.isBehind = false;
    for (const outlet of this.outlets) if (!this.held.has(outlet)) outlet.event(key, body, this.torn);
    if (lacksValue && this.phase === 'complete') for (const outlet of [...this.outlets]) this.complete(outlet);
    // The next runner resumes after this message, so a value must not wait for further keys.
    else if (this.held.size > 0 && this.isValue) this.finish();
  }

  private get isValue(): boolean {
    return !this.isTable && this.service.retention.keep === 'last';
  }

  /** The gap of an unreadable message discards the value, so a complete state would be empty for a new reader. */
  private get lacksValue(): boolean {
    return this.needsRenewal && this.isValue;
  }

  /** An unreadable message may have added a row, so a table stays stale even if it has no rows or all of them change. */
  private get torn(): string | undefined {
    return this.needsRenewal && this.isTable ? this.parts.statistics.reason(TORN) : undefined;
  }

  /** Removes a row that fails `where`. Streams that never had the row get no tombstone, which would reveal its key. */
  private exclude(key: string): void {
    const { service, isTable } = this;
    if (!isTable && maxKeysOf(service) === 0) return;
    // No snapshot accounts for the rows that a feed of changes has sent through another runner.
    const isUnlisted = !isTable && service.loadWait === 0;
    const has = (outlet: Outlet) => this.values.has(key) || outlet.has(key) || (isUnlisted && outlet.isInherited);
    const holders = [...this.outlets].filter((outlet) => !this.held.has(outlet) && has(outlet));
    if (holders.length > 0 && this.phase === 'closed') this.setProblem(undefined);
    if (this.snapshotWait?.state === 'started') this.endSnapshotWait();
    this.hasSnapshot = isTable;
    if (isTable || this.initialKeys?.hasBegun) this.received(key, isTable);
    this.retain(key, undefined);
    for (const outlet of holders) outlet.event(key, undefined, this.torn);
  }

  /** Notes an empty list, or the data of another topic of the same snapshot. Either shows that the table may be empty. */
  snapshotBegan(): void {
    this.hasSnapshot = this.isTable;
    if (this.hasSnapshot) this.received('');
  }

  /** Prepares for the items of a declared snapshot. One without a known end is collected as after a reconnection. */
  beginSnapshot(isWhole: boolean): void {
    if (!isWhole && this.isCollecting) this.finish();
    if (isWhole) this.needsRenewal = false;
    const startsOver = this.isLossy || (!isWhole && this.values.size > 0);
    if (startsOver) this.restart();
    if (this.phase === 'closed') this.setProblem(undefined);
    if (startsOver) this.gap();
    this.snapshotBegan();
    this.isCollecting = !isWhole;
    if (!isWhole) this.snapshotWait?.started();
  }

  /** Removes the rows that a message with the whole table has omitted, and completes the state. */
  endSnapshot(keys: ReadonlySet<string>): void {
    for (const key of this.values.keys())
      if (key !== '' && !keys.has(key)) this.deliver({ topic: undefined, key, body: undefined });
    this.finish();
    for (const outlet of this.outlets) this.report(outlet);
  }

  /** Ends the wait for the initial keys. */
  finish(): void {
    if (this.phase !== 'loading') return;
    this.isSilent = this.isTable && !this.isContinued && this.initialKeys?.hasBegun === false;
    this.snapshotWait?.end();
    this.suspend();
    this.phase = 'complete';
    for (const outlet of [...this.outlets]) this.complete(outlet);
  }

  close(): void {
    this.suspend();
    this.forget();
    this.needsRenewal = false;
  }

  private forget(): void {
    this.values.clear();
    this.account(-this.bytes);
    this.isLossy = false;
  }

  private received(key: string, isRemoval = false): void {
    if (this.isSilent && this.phase === 'complete') {
      this.phase = 'loading';
      for (const { load } of this.outlets) load.begin();
      if (this.outlets.size > 0) this.awaitKeys();
    }
    this.isSilent = false;
    this.initialKeys?.add(key, isRemoval);
  }

  private becomeTable(): void {
    this.isTable = true;
    for (const outlet of this.outlets) {
      outlet.isTable = true;
      if (!this.isContinued) outlet.load.replaceRetained();
    }
  }

  /** Returns whether the stream has values that the next snapshot must replace. */
  private holdIfNeeded(outlet: Outlet): boolean {
    const { service } = this;
    const isReplaced = outlet.isOutdated && (service.retention.keep === 'last' || maxKeysOf(service) > 0);
    if (!isReplaced && (!this.isTable || this.isContinued)) return false;
    const { keys } = outlet;
    if (keys?.length === 0) return false;
    this.held.add(outlet);
    this.initialKeys?.expect(keys);
    this.report(outlet);
    return true;
  }

  private report(outlet: Outlet): void {
    const wait = this.isLossy ? `the retained messages exceed ${MAX_RETAINED_BYTES} bytes` : WAITING;
    // After a reload or a takeover, the budget can delay the first connection for long.
    const isWaiting = this.held.has(outlet) || (this.phase === 'closed' && outlet.hasWorked);
    outlet.setProblem(this.problem ?? (isWaiting ? this.parts.statistics.reason(wait) : this.torn));
  }

  private endSnapshotWait(): void {
    this.snapshotWait!.end();
    if (this.outlets.size > 0) this.awaitKeys();
  }

  private awaitKeys(): void {
    if (this.initialKeys !== undefined || this.snapshotWait?.proceed()) return;
    // A feed of changes has no initial keys.
    if (this.service.loadWait === 0 && !this.isTable && this.held.size === 0) {
      this.finish();
      return;
    }
    const isBlocked = () => [...this.outlets].some((outlet) => outlet.isBlocked);
    const { snapshotTimeout } = this.service.messages ?? {};
    this.initialKeys = new InitialKeys(this.parts.context, isBlocked, () => this.finish(), snapshotTimeout);
    for (const { keys } of this.held) this.initialKeys.expect(keys);
    if (this.hasSnapshot) this.initialKeys.add('');
    // The values from before an outage are no sign that the feed has sent the current ones.
    if (!this.isTable && this.held.size === 0 && this.hasWorked) return;
    for (const key of this.values.keys()) if (key !== '' || !this.isTable) this.initialKeys.add(key);
  }

  private suspend(): void {
    this.phase = 'closed';
    this.isCollecting = false;
    this.snapshotWait?.suspend();
    this.initialKeys?.stop();
    this.initialKeys = undefined;
  }

  private complete(outlet: Outlet): void {
    if (this.lacksValue) return;
    if (!this.held.has(outlet)) {
      outlet.isOutdated = false;
      outlet.load.end(this.isSilent || !this.isTable ? 'silence' : 'pause');
    } else if (this.isLossy) this.report(outlet);
    else {
      this.held.delete(outlet);
      outlet.replace(this.values);
    }
    if (!this.needsRenewal || !this.isTable) return;
    outlet.load.doubt();
    outlet.load.gap();
    this.report(outlet);
  }

  private retain(key: string, body: string | undefined): void {
    const { values } = this;
    if (this.service.retention.keep === 'none' && !this.isTable) return;
    const previous = values.get(key);
    if (previous !== undefined) this.account(-sizeOf(key, previous));
    if (body !== undefined && this.parts.retained.bytes + sizeOf(key, body) <= MAX_RETAINED_BYTES) {
      values.set(key, body);
      this.account(sizeOf(key, body));
    } else {
      values.delete(key);
      this.isLossy ||= body !== undefined;
    }
  }

  private account(bytes: number): void {
    this.bytes += bytes;
    this.parts.retained.bytes += bytes;
  }
}

const sizeOf = (key: string, body: string): number => key.length + body.length + ENTRY_BYTES;
