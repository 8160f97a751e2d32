import type { Document } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { reactionTo } from '../failures.js';
import type { Outlet } from '../outlet.js';
import type { Item, Misfit, Selector } from '../selector.js';
import type { FeedOutput } from './feed.js';
import { isHousekeeping, isKeepalive } from './housekeeping.js';
import { type Snapshot, Snapshots } from './snapshots.js';
import { type FeedParts, type FeedService, TopicState } from './topic-state.js';
import { UnrequestedTopics } from './unrequested-topics.js';

/** Number of messages that nothing selects after which the streams are stale. */
const MAX_UNMATCHED = 20;

/** The topics of a connection that sends all of them unasked. Without topics, the only name is the empty string. */
export class Topics implements FeedOutput {
  private readonly requested = new Map<string, TopicState>();
  private readonly unrequested = new UnrequestedTopics();
  private readonly snapshots: Snapshots;
  private isOpen = false;
  /** Whether the connection has had an item of any topic. */
  private hasItems = false;
  problem: string | undefined = undefined;
  /** Called when a topic may need its state again. */
  onTorn = () => {};
  onJoin: ((outlet: Outlet) => void) | undefined = undefined;
  /** Number of messages that have arrived, until one of them is selected. */
  private unmatched: number | undefined = 0;

  /** @param selectedBy The options that select the data, as error messages name them. */
  constructor(
    private readonly service: FeedService,
    private readonly parts: FeedParts,
    private readonly selectedBy = '"messages"',
  ) {
    this.snapshots = new Snapshots(service, parts.statistics, () => [
      ...this.requested.keys(),
      ...this.unrequested.names,
    ]);
  }

  get outlets(): Outlet[] {
    return [...this.requested.values()].flatMap(({ outlets }) => [...outlets]);
  }

  get sole(): Outlet | undefined {
    const [state] = this.requested.values();
    return this.requested.size === 1 && state!.outlets.size === 1 ? state!.outlets.values().next().value : undefined;
  }

  /** The requested topics whose state an unreadable message may have changed. */
  get torn(): TopicState[] {
    return [...this.requested.values()].filter(({ needsRenewal }) => needsRenewal);
  }

  get isEmpty(): boolean {
    return this.requested.size === 0;
  }

  add(name: string, outlet: Outlet): void {
    const state = this.requested.getOrInsertComputed(name, () => this.unrequested.take(name) ?? this.create());
    state.add(outlet);
    if (state.needsRenewal) this.onTorn();
    this.onJoin?.(outlet);
  }

  remove(name: string, outlet: Outlet): void {
    const state = this.requested.get(name);
    state?.remove(outlet);
    if (state?.outlets.size !== 0) return;
    this.requested.delete(name);
    this.unrequested.put(name, state);
  }

  setProblem(problem: string | undefined): void {
    this.problem = problem;
    this.isOpen = problem === undefined;
    for (const state of this.all()) state.setProblem(problem);
  }

  restart(): void {
    this.hasItems = false;
    this.unrequested.clear();
    for (const state of this.requested.values()) state.restart();
  }

  continue(): void {
    for (const state of this.requested.values()) state.continue();
  }

  gap(name?: string): void {
    for (const state of this.named(name)) state.gap();
  }

  refuse(reason: string, name?: string): void {
    for (const { outlets } of this.named(name)) for (const outlet of [...outlets]) outlet.refuse(reason);
  }

  /** Handles an error message. Returns false if it concerns the whole connection. */
  receivedError(verdict: Verdict): boolean {
    const { topic, action, problem } = verdict;
    if (topic === undefined || this.service.topic === undefined || action === 'pause') return false;
    const state = this.requested.get(topic);
    if (state === undefined) {
      // The feed may not repeat the error for a later subscriber, whose stream would be live without the values.
      this.unrequested.update(topic, (each) => each.setProblem(this.parts.statistics.reason(problem)), this.create);
      return true;
    }
    const isRefused = reactionTo(verdict, state.hasWorked) === 'refuse';
    // Only a new connection can ask for the topic again, which is harmless if no other topic is requested.
    if (!isRefused && this.requested.size === 1) return false;
    const reason = this.parts.statistics.failed(problem);
    if (isRefused) this.refuse(reason, topic);
    const isFirst = state.problem === undefined;
    state.setProblem(reason);
    if (isFirst && state.hasWorked) state.gap();
    return true;
  }

  /** Handles a JSON message, given the items that have been selected from it. */
  received(document: Document, items: readonly (Item | Misfit)[] | undefined, selector: Selector): void {
    const emptied = items?.length === 0 ? selector.topicOfEmptyList(document) : undefined;
    const snapshot = this.snapshots.of(document, items, selector);
    if (snapshot !== undefined) this.deliverSnapshot(snapshot, document.text);
    else if (emptied !== undefined) this.requested.get(emptied)?.snapshotBegan();
    else if (items?.length || (this.unmatched !== undefined && !selector.excludes(document)))
      this.deliver(items ?? [], document.text);
  }

  deliver(items: readonly (Item | Misfit)[], text = '...'): void {
    const { keepalives } = this.parts;
    const isSuspect = this.unmatched !== undefined && !isHousekeeping(text, keepalives);
    if (items.length === 0 && isSuspect)
      this.missed(`${MAX_UNMATCHED} messages arrived, but ${this.selectedBy} selects nothing in them`);
    for (const item of items) {
      const name = this.service.topic === undefined ? undefined : item.topic;
      if ('problem' in item) {
        if (!isKeepalive(text, keepalives)) this.lose(item, name, isSuspect && this.unmatched !== undefined);
        continue;
      }
      // An excluded item does not show that `body` fits the feed.
      if (!item.isExcluded) this.unmatched = undefined;
      if (!this.isOpen && this.unmatched === undefined) this.setProblem(undefined);
      if (name !== undefined && !this.hasItems) for (const state of this.requested.values()) state.snapshotBegan();
      this.hasItems = true;
      if (name === undefined) for (const state of this.requested.values()) state.deliver(item);
      else if (this.requested.has(name)) this.requested.get(name)!.deliver(item);
      else this.deliverUnrequested(name, item);
    }
  }

  /** Completes the state, because the feed has nothing more to send. */
  finish(): void {
    for (const state of this.requested.values()) state.finish();
  }

  close(): void {
    for (const state of this.all()) state.close();
  }

  private deliverSnapshot({ isWhole, items, keys }: Snapshot, text: string): void {
    const update = (name: string, change: (state: TopicState) => void) =>
      this.requested.has(name) ? change(this.requested.get(name)!) : this.unrequested.update(name, change);
    for (const name of keys.keys()) update(name, (state) => state.beginSnapshot(isWhole));
    if (items.length > 0) this.deliver(items, text);
    if (isWhole) for (const [name, present] of keys) update(name, (state) => state.endSnapshot(present));
  }

  private missed(problem: string): void {
    if (++this.unmatched! === MAX_UNMATCHED) this.setProblem(this.parts.statistics.failed(problem));
  }

  /**
   * Reports a message that cannot be delivered as a gap.
   * @param isSuspect Whether it may show that the options are wrong. One unreadable line can also be a greeting.
   */
  private lose({ problem, isUnreadable, isKeyless }: Misfit, name: string | undefined, isSuspect: boolean): void {
    const reason = this.parts.statistics.failed(problem);
    if (isSuspect && isUnreadable) this.missed(problem);
    else if (isSuspect) this.setProblem(reason);
    // A greeting precedes the state, and would come again.
    if (isUnreadable && !isKeyless && this.hasItems) {
      for (const state of this.all()) state.tear();
      this.onTorn();
    }
    for (const state of this.named(name)) state.gap(isKeyless);
  }

  private deliverUnrequested(name: string, item: Item): void {
    this.parts.statistics.unmatched++;
    if (this.service.retention.keep !== 'none')
      this.unrequested.update(name, (state) => state.deliver(item), this.create);
  }

  private readonly create = (): TopicState => {
    const state = new TopicState(this.service, this.parts, this.snapshots);
    if (this.isOpen || this.problem !== undefined) state.setProblem(this.problem);
    return state;
  };

  private named(name: string | undefined): TopicState[] {
    return name === undefined ? [...this.requested.values()] : [this.requested.get(name) ?? []].flat();
  }

  private all(): TopicState[] {
    return [...this.requested.values(), ...this.unrequested.all];
  }
}
