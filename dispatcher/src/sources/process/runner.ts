import { isDeepStrictEqual } from 'node:util';
import { decodeParams, type Log, onAbort, payload, TrunklineError } from '@trunkline/proto/internal';
import type { Provided, Provider, Subscription } from '@trunkline/publisher';
import { askForDeclaration, declarationOf, markAsCall, withBodyId } from '@trunkline/publisher/internal';
import { changesValues } from '../changed-values.js';
import type { SourceDefinition, SourceServiceDefinition, SourcesDefinition } from '../definitions.js';
import { createContext } from './context.js';
import { accountOf, fingerprintOf } from './credentials.js';
import { Dispatchers, type Reporter, type Stake } from './dispatchers.js';
import { Health, provesRoute } from './health.js';
import { type AnySource, openSource, type SharedSource } from './kinds.js';
import { RefreshTokens } from './network/refresh-token.js';
import { Outlet } from './outlet.js';
import { Grants, type Standing } from './permit.js';
import { adoptCaching, bodyIdFor, canMove, cannotMove, INTERRUPTED, isOnce, rejoin } from './reload.js';
import { ResultRecord } from './result-record.js';
import { RotationGuard } from './rotation-guard.js';
import { SavedBudget } from './saved-budget.js';
import { type Leave, type SourceContext, SourceStatistics, Timeout } from './source.js';
import { StoredState } from './stored-state.js';

// `trunkline sources` serializes its reloads with this class.
export { SerialQueue } from '../../core/serial-queue.js';

export { trySource } from './trial.js';

interface Running {
  /** Names the source in the messages to the dispatchers. */
  readonly id: string;
  readonly definition: Parameters<typeof fingerprintOf>[0];
  readonly statistics: SourceStatistics;
  readonly source: AnySource;
}

/** An entry of `sources`, which services share. */
interface Shared extends Running {
  readonly definition: SourceDefinition;
  /** The calls that it may finish after a reload has replaced its credentials. */
  readonly finishing: Promise<void>[];
  readonly source: SharedSource;
}

interface Served {
  definition: SourceServiceDefinition;
  running: Running;
  readonly outlets: Map<Outlet, Leave>;
  provided?: Provided;
}

/** What the runner keeps of a source across reloads. */
interface Tenure extends Stake {
  health: Health;
  /** The latest lifting of a pause that has been applied. */
  resumed: number;
  credentials: number;
}

const NEW_CREDENTIALS = 'waiting for the first response with the new credentials';
/** The value of `Standing.pace` for the normal rate. */
const FULL_PACE = 1000;
const NO_LIMITS: Standing = { left: 0, pauseMs: 0, waitMs: 0, pace: 0 };

/**
 * Keeps a client's own `user` out of the templates. The error is retryable, because a reload reaches the dispatcher and
 * the runner at different times.
 * @throws TrunklineError FORBIDDEN
 */
function checkPerUser({ code, perUser }: SourceServiceDefinition, subscription: Subscription): void {
  if ((declarationOf(subscription)?.endsWith(' per user') === true) === (perUser === true)) return;
  const [has, lacks] = perUser ? ['source runner', 'dispatcher'] : ['dispatcher', 'source runner'];
  const message = `service ${code} has "perUser" at the ${has}, but not at the ${lacks}: give both the same configuration`;
  throw new TrunklineError('FORBIDDEN', message, { retryable: true });
}

/** Provides the services of a configuration from their sources, and applies changes without ending streams. */
export class SourceRunner implements Reporter {
  readonly stakes = new Map<string, Tenure>();
  private readonly context: SourceContext;
  private readonly dispatchers: Dispatchers;
  private definition: SourcesDefinition = { sources: {}, services: [], secrets: [] };
  private shared = new Map<string, Shared>();
  private readonly services = new Map<number, Served>();
  private readonly onDemand = new WeakMap<Subscription, (demand: payload.Demand) => void>();
  private readonly closing = new Set<Promise<void>>();

  constructor(
    private readonly provider: Provider,
    private readonly log: Log,
    simulated?: Pick<SourceContext, 'clock' | 'timers' | 'io'>,
  ) {
    this.context = { ...createContext(log, () => this.definition.secrets), ...simulated };
    const { redact } = this.context;
    provider.on('error', ({ code, message }) =>
      log.error({ failure: 'source', code, error: redact(message) }, 'provider error'),
    );
    this.dispatchers = new Dispatchers(this.context, this);
    provider.observeSessions(this.dispatchers);
  }

  /**
   * @param outdated The ID of a source to open afresh, although its definition is unchanged.
   * @param standing What that source starts with, instead of the limits of its predecessor.
   */
  update(definition: SourcesDefinition, outdated?: string, standing?: payload.SourceHandover): void {
    const { sources, services } = definition;
    this.definition = definition;
    this.bindResults(services);
    const previous = this.shared;
    this.shared = new Map(
      Object.entries(sources).map(([name, each]) => [
        name,
        this.share(name, each, previous.get(name), name === outdated && { standing }),
      ]),
    );
    const wanted = new Map(services.map((service) => [service.code, service]));
    for (const [code, served] of this.services) {
      const definition = wanted.get(code);
      if (definition === undefined || !this.adapt(served, definition, String(code) === outdated)) this.withdraw(served);
    }
    for (const [name, running] of previous)
      if (this.shared.get(name) !== running) this.closeSource(running, running.finishing);
    for (const service of services) {
      if (this.services.has(service.code)) continue;
      this.services.set(service.code, { definition: service, running: this.sourceOf(service), outlets: new Map() });
    }
    const ids = new Set([...this.services.values()].map(({ running }) => running.id));
    for (const id of this.stakes.keys()) if (!ids.has(id)) this.stakes.delete(id);
    // The dispatchers must know a source before its offer, which would otherwise attract streams to a standby.
    this.dispatchers.report();
    for (const [code, served] of this.services) {
      const handler = askForDeclaration((request: Subscription) => this.open(served, request));
      if (served.provided === undefined) withBodyId(handler, bodyIdFor(served.definition));
      served.provided ??= this.provider.provide(code, isOnce(served.definition) ? markAsCall(handler) : handler);
    }
  }

  /** Closes the provider and all sources, and resolves when all commands have exited. */
  async close(): Promise<void> {
    // A rotated token must reach the dispatchers before another runner takes over.
    await RefreshTokens.of(this.context).close();
    await this.dispatchers.close();
    await this.provider.close();
    for (const served of this.services.values()) this.withdraw(served);
    for (const running of this.shared.values()) this.closeSource(running);
    this.context.timers.close();
    await Promise.all(this.closing);
  }

  /** Returns the source for an entry of `sources`. A changed source inherits the counters. */
  private share(
    name: string,
    definition: SourceDefinition,
    old: Shared | undefined,
    afresh: false | { standing: payload.SourceHandover | undefined },
  ): Shared {
    const tenure = this.tenureOf(name, name);
    const { grants: permit, saved, savedBudget, results } = tenure;
    if (!isDeepStrictEqual(old?.definition, definition)) {
      const known = [...this.stakes.values()].flatMap((each) => each.saved.records);
      if (saved.bind(name, definition, known)) permit.suspend();
      Object.assign(tenure, { health: new Health(), credentials: accountOf(definition) });
    } else if (!afresh) return old!;
    if (!afresh && old?.definition.kind === definition.kind && old.source.renew?.(definition as never)) {
      return Object.assign(old, { definition });
    }
    const { context } = this;
    const statistics = old?.statistics ?? new SourceStatistics(name, context);
    const standing = afresh ? afresh.standing : undefined;
    const previous = standing === undefined ? old?.source : undefined;
    const source = openSource(definition, { context, statistics, permit, saved, savedBudget, results, previous });
    if (standing !== undefined) source.inherit?.(standing);
    return { id: name, definition, statistics, source, finishing: [] };
  }

  private sourceOf(definition: SourceServiceDefinition): Running {
    if ('source' in definition) return this.shared.get(definition.source)!;
    const { context } = this;
    // The name of an entry in `sources` cannot start with a digit.
    const id = String(definition.code);
    const statistics = new SourceStatistics(definition.name, context);
    const tenure = this.tenureOf(id, definition.name);
    const { grants: permit, saved, results } = tenure;
    tenure.credentials = accountOf(definition);
    const source = openSource(definition, { context, statistics, permit, saved, results });
    return { id, definition, statistics, source };
  }

  private tenureOf(id: string, source: string): Tenure {
    const known = this.stakes.get(id);
    if (known !== undefined) return known;
    const grants = new Grants(this.context.clock, {
      changed: () => this.dispatchers.reportSoon(),
      superseded: () => {
        this.log.info({ source }, 'another runner has taken the source over');
        this.update(this.definition, id);
      },
      inherit: (handover) => {
        this.log.info({ source, pauseMs: Math.ceil(handover.pauseMs) }, 'taking the source over');
        this.shared.get(id)?.source.inherit?.(handover);
      },
    });
    const saved = new StoredState((record) => this.dispatchers.store([record]), new RotationGuard(this.dispatchers));
    const savedBudget = new SavedBudget(saved, this.dispatchers, this.context.clock);
    const tenure = { grants, saved, savedBudget, results: new Map(), health: new Health(), resumed: 0, credentials: 0 };
    this.stakes.set(id, tenure);
    return tenure;
  }

  /** Gives a record to each service that saves its results, and takes those of the others away. */
  private bindResults(services: readonly SourceServiceDefinition[]): void {
    const used = new Set<ResultRecord>();
    for (const service of services) {
      if (!('saveResults' in service && service.saveResults)) continue;
      const { code } = service;
      const [id, source] = 'source' in service ? [service.source, service.source] : [String(code), service.name];
      const { results } = this.tenureOf(id, source);
      const record =
        results.get(code) ??
        new ResultRecord(code, {
          changed: () => this.dispatchers.resultsChanged(),
          log: (level, problem) => this.log[level]({ source, code, problem }, 'a poll result is not saved'),
        });
      if (results.size < payload.MAX_RESULT_RECORDS) results.set(code, record);
      if (!results.has(code)) record.note('warn', `only ${results.size} services of a source can save their results`);
      used.add(record);
    }
    for (const { results } of this.stakes.values())
      for (const [code, record] of results) if (!used.has(record)) results.delete(code);
  }

  granted(id: string, reset = 0): void {
    const source = (this.shared.get(id) ?? this.services.get(Number(id))?.running)?.source;
    source?.poller?.restorer.restoreWaiting();
    if (!this.stakes.get(id)!.savedBudget.reset(reset)) return;
    this.log.info({ source: id }, 'the budget of the source is reset');
    source?.resetBudget?.();
  }

  resume(id: string, resumed: number): void {
    const tenure = this.stakes.get(id)!;
    if (resumed <= tenure.resumed) return;
    tenure.resumed = resumed;
    tenure.saved.guard!.resumed = resumed;
    tenure.grants.resume();
    this.dispatchers.reportSoon();
    const source = this.shared.get(id)?.source;
    source?.client?.oauth?.resume();
    const { left, pauseMs, waitMs, pace } = source?.standing ?? NO_LIMITS;
    if (pauseMs === 0 && (pace === 0 || pace === FULL_PACE)) return;
    this.log.info({ source: id }, 'the pause of the source is lifted');
    const standing = { inUse: false, idleMs: 0, left, pauseMs: 0, waitMs, pace: FULL_PACE };
    // Every timer and backoff of a paused source is set for the end of the pause.
    if (pauseMs > 0) this.update(this.definition, id, standing);
    else source!.inherit?.(standing);
  }

  invalidate(code: number, { all, params, complete }: payload.Invalidation): void {
    const served = this.services.get(code);
    served?.running.source.poller?.invalidate(served.definition, all ? {} : decodeParams(params), complete);
  }

  /** Moves the streams of a service to its new definition. Returns false if the dispatcher must request them again. */
  private adapt(served: Served, definition: SourceServiceDefinition, isAfresh: boolean): boolean {
    const { definition: previous, running, outlets } = served;
    const shared = 'source' in definition ? this.shared.get(definition.source)! : undefined;
    adoptCaching(previous, definition);
    if (isDeepStrictEqual(previous, definition) && (shared ?? running) === running && !isAfresh) return true;
    if (!isDeepStrictEqual(previous.contractBody, definition.contractBody))
      this.stakes.get(running.id)?.results.get(definition.code)?.deleteOthers([], Date.now());
    if (!canMove(previous, definition)) return false;
    served.definition = definition;
    const isRenewed = shared === undefined && !isAfresh && running.source.renew?.(definition as never);
    served.running = shared ?? (isRenewed ? running : this.sourceOf(definition));
    const isOutdated = changesValues(
      { service: previous, source: running.definition },
      { service: definition, source: served.running.definition },
    );
    const hasNewCredentials =
      isOutdated && fingerprintOf(running.definition) !== fingerprintOf(served.running.definition);
    const mayFinish = hasNewCredentials && shared !== undefined && isDeepStrictEqual(previous, definition);
    for (const [outlet, leave] of [...outlets]) {
      if (mayFinish && cannotMove(definition, outlet) && !outlet.isStale) {
        outlets.set(outlet, this.letFinish(running as Shared, outlet, leave));
        continue;
      }
      leave();
      outlets.delete(outlet);
      outlet.isOutdated ||= isOutdated && outlet.hasWorked;
      // The values may belong to another account.
      if (hasNewCredentials && outlet.hasWorked && !outlet.isStale)
        outlet.setProblem(running.statistics.reason(NEW_CREDENTIALS));
      // A stream that has been moved is attached synchronously to every kind of source.
      const joined = rejoin(served.running.source as SharedSource, definition, outlet);
      if (outlet.subscription.over) joined?.();
      else outlets.set(outlet, joined!);
    }
    if (shared === undefined && !isRenewed) this.closeSource(running);
    return true;
  }

  /** Leaves a call with the former credentials, so that a rotation does not fail it. Its answer must begin within `timeout`. */
  private letFinish({ definition, finishing }: Shared, outlet: Outlet, leave: Leave): Leave {
    const limit = new Timeout(this.context.timers, () => outlet.hasDelivered || outlet.fail(INTERRUPTED));
    limit.start(definition.timeout);
    const { promise, resolve: finish } = Promise.withResolvers<void>();
    finishing.push(promise);
    return () => {
      limit.stop();
      leave();
      finish();
    };
  }

  private withdraw({ definition, provided, running, outlets }: Served): void {
    // The dispatcher takes a withdrawn request for one that has not started, and sends it again.
    for (const outlet of [...outlets.keys()]) if (cannotMove(definition, outlet)) outlet.fail(INTERRUPTED);
    this.services.delete(definition.code);
    void provided?.withdraw();
    if (!('source' in definition)) this.closeSource(running);
  }

  get hasStreams(): boolean {
    return this.services.values().some(({ outlets }) => outlets.size > 0);
  }

  /** Forgets the remembered results that no stream reads. Returns their size in bytes. */
  forgetUnused(): number {
    const sources = new Set([...this.services.values()].map(({ running }) => running.source));
    return [...sources].reduce((bytes, { poller }) => bytes + (poller?.table.forgetUnused() ?? 0), 0);
  }

  private closeSource({ source }: Running, after: readonly Promise<void>[] = []): void {
    const closed = after.length > 0 ? Promise.all(after).then(() => source.close()) : Promise.resolve(source.close());
    this.closing.add(closed);
    void closed.then(() => this.closing.delete(closed));
  }

  private async open(served: Served, subscription: Subscription): Promise<Leave | undefined> {
    const first = Promise.withResolvers<void>();
    const demands: payload.Demand[] = [];
    this.onDemand.set(subscription, (demand) => first.resolve(void demands.push(demand)));
    // The demand states whether the request has been sent before, so the source must not be contacted without it.
    const unlisten = onAbort(subscription.signal, () => first.resolve());
    await first.promise.finally(unlisten);
    const { definition, running, outlets } = served;
    if (subscription.over || this.services.get(definition.code) !== served) return undefined;
    checkPerUser(definition, subscription);
    const outlet = new Outlet(subscription, definition, running.statistics);
    this.onDemand.set(subscription, (demand) => outlet.setDemand(demand));
    for (const demand of demands) outlet.setDemand(demand);
    if (subscription.over) return undefined;
    const joined = running.source.join(definition, outlet);
    outlets.set(outlet, typeof joined === 'function' ? joined : await joined);
    if (!subscription.over) outlet.onDemand();
    // A reload may have moved the stream to another source since.
    return () => {
      outlet.reportAnswer();
      outlet.onDeserted?.(true);
      outlets.get(outlet)?.();
      outlets.delete(outlet);
    };
  }

  demanded(subscription: Subscription, demand: payload.Demand): void {
    this.onDemand.get(subscription)?.(demand);
  }

  report(): Pick<payload.SourceReport, 'sources' | 'claims'> {
    const all = [...this.shared.values(), ...[...this.services.values()].map(({ running }) => running)];
    const counts = new Map(all.map((running) => [running, { codes: [] as number[], streams: 0, stale: 0 }]));
    for (const [code, { running, outlets }] of this.services) {
      const count = counts.get(running)!;
      count.codes.push(code);
      count.streams += outlets.size;
      for (const { isStale } of outlets.keys()) if (isStale) count.stale++;
    }
    const reported = [...counts].slice(0, payload.MAX_REPORTED_SOURCES);
    return {
      sources: reported.map(([{ definition, statistics, source }, { streams, stale }]) =>
        statistics.figures(definition.kind, { streams, stale, ...source.figures() }),
      ),
      claims: reported.map(([{ id, source, statistics }, { codes, streams, stale }]) => {
        const { grants, health, resumed, credentials } = this.stakes.get(id)!;
        const standing = source.standing ?? NO_LIMITS;
        const active = grants.isValid;
        // A stream that an API refuses is the subscriber's mistake, but a command that cannot start is the runner's.
        const isSuspect = streams > 0 ? 2 * stale >= streams : !this.shared.has(id);
        const isReached = statistics.takeStatuses().some((status) => provesRoute(status, stale < streams));
        const signs = { active, isSuspect: isSuspect && !isReached && standing.pauseMs === 0, counts: statistics };
        const failing = health.assess(signs, this.context.clock.now());
        return { id, codes, active, ...standing, failing, resumed, credentials, resets: 'resetBudget' in source };
      }),
    };
  }
}
