// The reference model of the stream guarantees. It imports nothing, and knows only the configuration, what providers
// send and what applications receive.

export type Guarantee = 'answers' | 'tables' | 'live' | 'forbidden' | 'departed' | 'events';
export type Kind = 'table' | 'answer' | 'visit';

/** One value of a key, or one row of an answer. */
export interface Value {
  readonly id: number;
  readonly stream: string;
  readonly key: string;
  readonly desk: string;
  readonly level: number;
  readonly secret: boolean;
  readonly createdAt: number;
}

export interface Claims {
  readonly desk: string;
  readonly keys: readonly string[];
}

export interface Filter {
  readonly text: string;
  accepts(value: Value, claims: Claims): boolean;
}

export const NO_FILTER: Filter = { text: '', accepts: () => true };
export const NO_CLAIMS: Claims = { desk: '', keys: [] };
export const FILTERS: readonly Filter[] = [
  { text: 'attrs.level > 3', accepts: ({ level }) => level > 3 },
  { text: 'body.desk != "north"', accepts: ({ desk }) => desk !== 'north' },
  { text: 'key != "k1"', accepts: ({ key }) => key !== 'k1' },
  { text: 'key == "k2"', accepts: ({ key }) => key === 'k2' },
  { text: '!has(attrs.secret)', accepts: ({ secret }) => !secret },
];
export const ROLE_FILTERS: readonly Filter[] = [
  { text: '!has(attrs.secret)', accepts: ({ secret }) => !secret },
  { text: 'key in claims.keys', accepts: ({ key }, { keys }) => keys.includes(key) },
  { text: 'attrs.desk == claims.desk', accepts: ({ desk }, claims) => desk === claims.desk },
  { text: 'body.desk == claims.desk', accepts: ({ desk }, claims) => desk === claims.desk },
];

/** The settings of one tier. Tier 0 is the dispatcher or cluster of the providers, and tier N relays from N - 1. */
export interface Settings {
  /** The `keep` mode of the table service. */
  readonly keep: 'none' | 'last' | 'lastPerKey' | 'ring';
  /** The services that retain no state and cache no answer, and so serve events. */
  readonly events: readonly Kind[];
  /** Whether the limits of the table service are too small for all keys. */
  readonly evicts: boolean;
  /** In milliseconds, or Infinity. */
  readonly staleAfter: number;
  /** Whether the answer service has a cache. */
  readonly caches: boolean;
  /** Whether the answer service retains the last response per key, which makes an answer a table too. */
  readonly keepsRows: boolean;
  /** Whether an outage moves the table service's streams to another provider. */
  readonly failsOver: boolean;
  /** Whether the outbox can be too small for the rows that a standby sends after a move by `failoverAfter`. */
  readonly overflowsOnFailover: boolean;
  readonly userRole: Filter;
  /** The filter of the role that the next tier has at this one. */
  readonly relayRole: Filter;
}

type Valid<T> = T & { until: number };

/** One call of a provider's handler. The provider updates the fields. */
export interface Run {
  readonly stream: string;
  readonly startedAt: number;
  /** The rows of an answer, including those that the provider has reported as lost. */
  readonly rows: Value[];
  isComplete: boolean;
  /** Time since which the run is over, unresponsive or without its source. Infinity while it works. */
  downSince: number;
  /** Time of the last response or call of `live()`. */
  heardAt: number;
  /** The last response for a table, unless it was a tombstone. */
  last?: Value | undefined;
  /** Time at which the run last sent a part of a table's initial state. */
  loadedAt?: number;
}

export interface Reader {
  readonly name: string;
  readonly tier: number;
  /** The claims of the tokens that were issued to the reader, oldest first. */
  readonly tokens: Valid<Claims>[];
  /** A slow reader learns of a change of status arbitrarily late. */
  readonly isSlow: boolean;
}

export interface Terms {
  readonly kind: Kind;
  readonly stream: string;
  readonly filter: Filter;
  readonly delivery: 'broadcast' | 'latest' | 'group' | 'request';
  readonly start: 'kept' | 'live';
  readonly removals: boolean;
  /** The overflow policy, which is the service's default unless the subscriber has chosen one. */
  readonly overflow?: string;
}

/** One subscription or call, with everything that it has received. */
export interface View extends Terms {
  readonly name: string;
  readonly reader: Reader;
  readonly openedAt: number;
  /** For a call, the earliest time at which its request was sent, because concurrent calls of a client share one. */
  readonly askedAt: number;
  readonly table: Map<string, Value>;
  readonly rows: Value[];
  state: string;
  /** The number of rows at the last change of `state`. */
  rowsAtStatus: number;
  hasGap: boolean;
  /** False after a gap that no complete snapshot has to follow. */
  isWhole: boolean;
}

/** The cause of a gap after which the dispatcher sends a complete snapshot without being asked. */
export const ROLE_CHANGE = 'role change';

/** The cause of a gap after which the dispatcher fetches the state again. */
export const LOSS = 'loss at the provider';

export class Model {
  readonly views = new Set<View>();
  /** How often each rule was applied, by name. */
  readonly coverage = new Map<string, number>();
  private readonly values: Value[] = [];
  private readonly runs: Run[] = [];
  /** The current state of each table at its source. */
  private readonly tables = new Map<string, Map<string, Value>>();
  private readonly tiers: Valid<Settings>[][] = [];
  /** The reasons for which a gap or an error is permitted at present. */
  private causes: Record<Kind, string[]> = { table: [], answer: [], visit: [] };
  private hasHadCause = false;
  /** Whether the providers have reported an outage, whose end is a gap in events. */
  hasHadOutage = false;
  /** The tables that may keep deleted keys, because one of several providers has lost a tombstone. */
  readonly unmarked = new Set<string>();
  /** The changes of each key of each table at its source, oldest first. A deletion has no value. */
  readonly changes = new Map<string, Map<string, { at: number; value: Value | undefined }[]>>();
  statusLagsUntil = 0;
  /** The `failoverAfter` of tier 1, if it has a second dispatcher to move to. */
  edgeFailoverAfter = Infinity;
  private viewCount = 0;

  /** @param propagation The longest time that a message takes through all tiers without faults, in milliseconds. */
  constructor(
    private readonly now: () => number,
    private readonly propagation: number,
    private readonly fail: (guarantee: Guarantee, what: string) => void,
  ) {}

  count(rule: string): void {
    this.coverage.set(rule, (this.coverage.get(rule) ?? 0) + 1);
  }

  // ---- The environment ----

  /** @param overlap Time for which the previous settings may still apply, in milliseconds. */
  configure(tier: number, settings: Settings, overlap = 0): void {
    this.tiers[tier] ??= [];
    const previous = this.tiers[tier].at(-1);
    if (previous !== undefined) previous.until = this.now() + overlap;
    this.tiers[tier].push({ ...settings, until: Infinity });
  }

  /** Extends the overlap of a reload in progress, because a dispatcher will not apply it before it exits. */
  prolongReload(tier: number, ms: number): void {
    for (const settings of since(this.tiers[tier]!, this.now())) settings.until += ms;
  }

  /** Permits gaps and errors until `calm`. */
  disturb(cause: string, kinds: readonly Kind[] = ['table', 'answer', 'visit']): void {
    for (const kind of kinds) this.causes[kind].push(cause);
    this.hasHadCause = true;
  }

  calm(): void {
    this.causes = { table: [], answer: [], visit: [] };
  }

  /** Permits an outdated status for a while, because only a timeout can detect the fault. */
  delayStatus(ms: number): void {
    this.statusLagsUntil = Math.max(this.statusLagsUntil, this.now() + ms);
  }

  // ---- Providers ----

  create(fields: Omit<Value, 'id' | 'createdAt'>): Value {
    const value = { ...fields, id: this.values.length, createdAt: this.now() };
    this.values.push(value);
    return value;
  }

  tableOf(stream: string): Map<string, Value> {
    if (!this.tables.has(stream)) this.tables.set(stream, new Map());
    return this.tables.get(stream)!;
  }

  /** Sets a key at the source, or deletes it. */
  change(stream: string, key: string, value: Value | undefined): void {
    if (value === undefined) this.tableOf(stream).delete(key);
    else this.tableOf(stream).set(key, value);
    const keys = this.changes.get(stream) ?? new Map();
    this.changes.set(stream, keys.set(key, [...(keys.get(key) ?? []), { at: this.now(), value }]));
  }

  startRun(stream: string): Run {
    const now = this.now();
    this.runs.push({ stream, startedAt: now, rows: [], isComplete: false, downSince: Infinity, heardAt: now });
    return this.runs.at(-1)!;
  }

  // ---- Applications ----

  open(reader: Reader, terms: Terms): View {
    const name = `${reader.name}#${++this.viewCount}`;
    const received = { table: new Map(), rows: [], state: 'pending', rowsAtStatus: 0, hasGap: false, isWhole: true };
    const isShared = (other: View) =>
      other.reader === reader && other.stream === terms.stream && other.delivery === 'request';
    const shared = terms.delivery === 'request' ? [...this.views].find(isShared) : undefined;
    const openedAt = this.now();
    const view = { ...terms, ...received, name, reader, openedAt, askedAt: shared?.askedAt ?? openedAt };
    this.views.add(view);
    return view;
  }

  close(view: View): void {
    this.views.delete(view);
  }

  message(view: View, id: number): void {
    const value = this.values[id]!;
    this.checkVisible(view, value);
    if (value.stream !== view.stream || !view.filter.accepts(value, NO_CLAIMS))
      this.fail('forbidden', `${view.name} received ${show(value)}, which it did not ask for`);
    view.table.set(value.key, value);
    view.rows.push(value);
    this.count('messages');
  }

  /** @param id The value whose body or attributes the tombstone carries, if any. */
  tombstone(view: View, key: string, id: number | undefined): void {
    const filters = this.roleFilters(view, view.openedAt, 0);
    if (!this.valuesOf(view.stream, key).some((value) => filters.some((accepts) => accepts(value))))
      this.fail('forbidden', `${view.name} received a tombstone for ${key}, none of whose values it may see`);
    if (id !== undefined) this.checkVisible(view, this.values[id]!);
    if (this.settings(view.reader.tier).userRole !== NO_FILTER) this.count('tombstones under a role filter');
    view.table.delete(key);
  }

  gap(view: View, reason = ''): void {
    const causes = this.causes[view.kind];
    const isNewEpoch = reason === 'history lost';
    const isExpected =
      view.kind === 'table' ? this.mayLackKeys(view) || this.mayOverflow(view, reason) : this.mayJoinMidway(view, true);
    const losesEvents = this.mayFollowOutage(view, reason) || this.mayReplaceEvents(view, reason);
    const isExplained = causes.length > 0 || isExpected || losesEvents;
    if (!isExplained) this.fail(guaranteeOf(view), `${view.name} received a gap without a cause`);
    this.count(`gaps in ${view.kind}s`);
    view.hasGap = true;
    // A role that changes and changes back during a reconnect leaves an ordinary gap.
    const isRefiltered = causes.every((cause) => cause === ROLE_CHANGE) && (causes.length === 1 || isNewEpoch);
    view.isWhole &&= !isExpected && isRefiltered;
    view.table.clear();
  }

  status(view: View, state: string): void {
    view.state = state;
    view.rowsAtStatus = view.rows.length;
    this.checkLive(view);
  }

  /** A subscription has ended successfully, or a call has resolved with its only row or completed without any. */
  completed(view: View): void {
    this.close(view);
    const isCall = view.delivery === 'request';
    if (view.kind !== 'answer')
      this.fail(guaranteeOf(view), `${view.name} completed, although its provider never does`);
    if (!isCall && !this.isOwedWholeAnswer(view)) return;
    const isAnswerOf = (run: Run) =>
      this.roleFilters(view, view.askedAt, run.startedAt).some((accepts) => {
        const rows = run.rows.filter((row) => accepts(row) && view.filter.accepts(row, NO_CLAIMS));
        // A caller that may see only earlier rows gets an error instead.
        if (isCall && rows.length > 0 && rows.at(-1) !== run.rows.at(-1)) return false;
        return ids(isCall ? rows.slice(-1) : rows) === ids(view.rows);
      });
    const run = this.runs.findLast((each) => each.stream === view.stream && each.isComplete && isAnswerOf(each));
    if (run === undefined) this.fail('answers', `${view.name} completed with [${ids(view.rows)}], which is no answer`);
    else if (view.hasGap) this.fail('answers', `${view.name} completed after a gap`);
    else if (run.startedAt < view.openedAt) this.count('answers that began before the join');
    this.count(isCall ? 'calls answered' : 'whole answers');
  }

  failed(view: View, code: string, retryable: boolean): void {
    this.close(view);
    if (code === 'FORBIDDEN' && this.mayHideResult(view)) {
      this.count('hidden results');
      return;
    }
    const isLoss = code === 'SLOW_CONSUMER' || code === 'SESSION_LOST';
    const guarantee = code === 'LIMIT_EXCEEDED' ? 'departed' : guaranteeOf(view);
    if (this.causes[view.kind].length === 0 && !(isLoss && this.mayJoinMidway(view)))
      this.fail(guarantee, `${view.name} failed with ${code} without a cause`);
    // Providers fail with REFUSED, and a dispatcher cannot tell a visitor behind a broken link from an active one.
    else if (isLoss ? !retryable : code !== (view.kind === 'visit' ? 'LIMIT_EXCEEDED' : 'REFUSED'))
      this.fail(guarantee, `${view.name} failed with ${code}, retryable: ${retryable}`);
    else if (isLoss && view.delivery !== 'request' && !view.hasGap)
      this.fail(guarantee, `${view.name} failed with ${code} without a gap`);
    this.count(`errors in ${view.kind}s`);
  }

  // ---- Rules ----

  private checkVisible(view: View, value: Value): void {
    const since = Math.max(view.openedAt, value.createdAt);
    if (!this.roleFilters(view, since, value.createdAt).some((accepts) => accepts(value)))
      this.fail('forbidden', `${view.name} received ${show(value)}, which its role rejects`);
  }

  checkLive(view: View): void {
    const now = this.now();
    if (view.kind !== 'table' || view.reader.isSlow || now <= this.statusLagsUntil) return;
    const staleAfter = Math.min(...this.path(view).map((_, tier) => this.settings(tier).staleAfter));
    const worksUntil = (run: Run) => Math.min(run.downSince, Math.max(run.heardAt, view.openedAt) + staleAfter);
    if (this.runs.some((run) => run.stream === view.stream && now <= worksUntil(run) + this.propagation)) return;
    if (this.runs.some((run) => run.stream === view.stream && this.isTrustedByEdge(view, run))) return;
    if (view.state === 'live') this.fail('live', `${view.name} is live without a working provider`);
    else if (view.state === 'stale') this.count('stale without a working provider');
  }

  /** An edge that alone has `staleAfter` trusts its standby once, although that relays the same silent run. */
  private isTrustedByEdge({ reader }: View, { heardAt, downSince }: Run): boolean {
    if (reader.tier !== 1 || this.settings(0).staleAfter < Infinity) return false;
    const { staleAfter } = this.settings(1);
    const movedAt = heardAt + staleAfter + this.edgeFailoverAfter;
    return this.now() >= movedAt && this.now() <= Math.min(downSince, movedAt + staleAfter) + this.propagation;
  }

  /** Describes the first view that is not in its final state. Once the system is calm, there must be none. */
  disagreement(): { guarantee: Guarantee; what: string } | undefined {
    for (const view of this.views) {
      if (view.kind !== 'table') return { guarantee: guaranteeOf(view), what: `${view.name} has no answer` };
      if (this.mayAwaitNextValue(view)) continue;
      if (view.state !== 'live') return { guarantee: 'live', what: `${view.name} is ${view.state}` };
      const key = this.isOwedTable(view) ? this.wrongKey(view) : this.missingLast(view)?.key;
      if (key === undefined) continue;
      const [has, source] = [view.table.get(key), this.tableOf(view.stream).get(key)].map(show);
      return { guarantee: 'tables', what: `${view.name} has ${has} for ${key}, and the source has ${source}` };
    }
    return undefined;
  }

  /** Whether the view may have missed a value that a relay without retention cannot send, and has had none since. */
  private mayAwaitNextValue(view: View): boolean {
    if (view.state !== 'stale' || !this.hasHadCause || view.rows.length > view.rowsAtStatus) return false;
    const keeps = this.path(view).map((periods) => periods.map(({ keep }) => keep));
    return keeps.some((own, tier) => own.includes('none') && keeps[tier - 1]?.includes('last'));
  }

  isOwedTable(view: View): boolean {
    const isKeyed = since(this.tiers[view.reader.tier]!, view.openedAt).every(({ keep }) => keep === 'lastPerKey');
    return isKeyed && followsState(view);
  }

  private missingLast(view: View): Value | undefined {
    if (!followsState(view) || this.path(view).some((tier) => tier.some(({ keep }) => keep !== 'last')))
      return undefined;
    const last = this.runs.findLast((run) => run.stream === view.stream && run.downSince === Infinity)?.last;
    return last !== undefined && this.passesNow(view, last) && view.table.get(last.key) !== last ? last : undefined;
  }

  private passesNow(view: View, value: Value): boolean {
    return this.roleFilters(view, Infinity, Infinity)[0]!(value) && view.filter.accepts(value, NO_CLAIMS);
  }

  private wrongKey(view: View): string | undefined {
    const passes = (value: Value) => this.passesNow(view, value);
    const { userRole } = this.settings(view.reader.tier);
    const claims = view.reader.tokens.at(-1)!;
    const passesOwn = (value: Value) => userRole.accepts(value, claims) && view.filter.accepts(value, NO_CLAIMS);
    const source = this.tableOf(view.stream);
    return [...source.keys(), ...view.table.keys()].find((key) => {
      const [has, current] = [view.table.get(key), source.get(key)];
      if (current !== undefined && passes(current)) return has !== current;
      if (has === undefined || this.unmarked.has(view.stream)) return false;
      const later = this.valuesOf(view.stream, key).filter((value) => value.id > has.id);
      const hasLeft = (filter: (value: Value) => boolean) => filter(has) && !later.every(filter);
      // A key that has left the reader's own filter stays without `removals`, even if a relay's role hides it afterwards.
      return view.removals || !(hasLeft(passes) || hasLeft(passesOwn));
    });
  }

  /** Whether a role filter can have withheld the last row of an answer from a call. */
  private mayHideResult(view: View): boolean {
    const isHidden = ({ rows, startedAt }: Run) =>
      rows.length > 1 && this.roleFilters(view, view.askedAt, startedAt).some((accepts) => !accepts(rows.at(-1)!));
    return (
      view.delivery === 'request' &&
      this.runs.some((run) => run.stream === view.stream && run.isComplete && isHidden(run))
    );
  }

  private isOwedWholeAnswer(view: View): boolean {
    // A relay learns of an upstream cache only when it subscribes, which may be long before the view opens.
    const from = (tier: number) => (tier === view.reader.tier ? view.openedAt : 0);
    const caches = this.path(view).some((periods, tier) => since(periods, from(tier)).every((each) => each.caches));
    return caches && view.delivery === 'broadcast';
  }

  /** Whether the view reads events, and the gap can be that of an outage, of a standby's run, or of a snapshot that spans one. */
  private mayFollowOutage(view: View, reason: string): boolean {
    if (!this.hasHadOutage || view.kind !== 'table') return false;
    const servesEvents = this.tiers[0]!.some(({ events }) => events.includes('table'));
    const periods = this.path(view).flat();
    const retains = periods.some(({ keep }) => keep !== 'none');
    const hasMoved = reason === 'history' && periods.some(({ failsOver }) => failsOver);
    return servesEvents && (reason === 'source' || retains || hasMoved);
  }

  /** Whether the overflow policy `latest` can have replaced an event for a slow reader. */
  private mayReplaceEvents({ kind, reader, overflow }: View, reason: string): boolean {
    if (reason !== 'overflow' || overflow !== 'latest' || !reader.isSlow) return false;
    return this.tiers[0]!.some(({ events }) => events.includes(kind));
  }

  /** Whether a snapshot can be incomplete although nothing is wrong at present. */
  private mayLackKeys(view: View): boolean {
    const path = this.path(view);
    const ever = (tier: number, test: (settings: Settings) => boolean) => path[tier]?.some(test) === true;
    const isKeptAfter = (tier: number, mode: Settings['keep']) =>
      path.slice(tier + 1).some((later) => later.some(({ keep }) => keep === mode));
    return path.some(
      (_, tier) =>
        ever(tier, ({ evicts }) => evicts) ||
        // A reload has discarded the values by which tombstones are judged.
        (ever(tier, ({ keep }) => keep !== path[tier]![0]!.keep) && this.settings(tier).keep !== 'lastPerKey') ||
        // A ring replays earlier losses.
        (this.hasHadCause && ever(tier, ({ keep }) => keep === 'ring')) ||
        // A relay cannot fetch what the tier before it does not retain.
        (ever(tier, ({ keep }) => keep !== 'lastPerKey') && isKeptAfter(tier, 'lastPerKey')) ||
        (ever(tier, ({ keep }) => keep === 'none') && isKeptAfter(tier, 'last')),
    );
  }

  /** Whether a standby has just sent a whole table into the small outbox that all views of a slow reader share. */
  private mayOverflow({ reader, openedAt }: View, reason: string): boolean {
    if (reason !== 'overflow' || !reader.isSlow || !this.settings(reader.tier).overflowsOnFailover) return false;
    const since = this.now() - this.propagation;
    return this.runs.some(({ startedAt, loadedAt = -Infinity }) => startedAt > openedAt && loadedAt >= since);
  }

  /** Whether a relay that needs all rows of an answer can join after rows that the first tier does not retain. */
  private mayJoinMidway(view: View, orKeys = false): boolean {
    const [first, ...relays] = this.path(view);
    const needsAll = relays.flat().some(({ caches, keepsRows }) => caches || (orKeys && keepsRows));
    return view.kind === 'answer' && needsAll && first!.some(({ caches }) => !caches);
  }

  /**
   * Returns every combination of role filters that can have applied to a view: the reader's own since one time, and
   * those of the relays on its path since another.
   */
  roleFilters({ reader }: View, userSince: number, relaysSince: number): ((value: Value) => boolean)[] {
    const tokens = userSince === Infinity ? reader.tokens.slice(-1) : since(reader.tokens, userSince);
    let filters = since(this.tiers[reader.tier]!, userSince).flatMap(({ userRole }) =>
      tokens.map((claims) => (value: Value) => userRole.accepts(value, claims)),
    );
    for (const tier of this.tiers.slice(0, reader.tier)) {
      const roles = [...new Set(since(tier, relaysSince).map(({ relayRole }) => relayRole))];
      filters = filters.flatMap((accepts) =>
        roles.map((role) => (value: Value) => accepts(value) && role.accepts(value, NO_CLAIMS)),
      );
    }
    return filters;
  }

  path({ reader }: View): Valid<Settings>[][] {
    return this.tiers.slice(0, reader.tier + 1);
  }

  private settings(tier: number): Settings {
    return this.tiers[tier]!.at(-1)!;
  }

  private valuesOf(stream: string, key: string): Value[] {
    return this.values.filter((value) => value.stream === stream && value.key === key);
  }
}

const since = <T>(periods: readonly Valid<T>[], time: number) => periods.filter(({ until }) => until >= time);
const followsState = ({ kind, isWhole, start, delivery }: View) =>
  kind === 'table' && isWhole && start === 'kept' && delivery !== 'group';
const ids = (values: readonly Value[]) => values.map(({ id }) => id).join(' ');
const guaranteeOf = ({ kind }: View) => (({ table: 'tables', answer: 'answers', visit: 'departed' }) as const)[kind];

export function show(value: Value | undefined): string {
  if (value === undefined) return 'nothing';
  return `${value.id} (${value.key} ${value.desk} ${value.level}${value.secret ? ' secret' : ''})`;
}
