import { majorOf, NO_LINE, ownVersion, payload, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import { type ConfiguredSource, reservedCodes, SOURCES_PROVIDER } from '../../sources/definitions.js';
import { type Claim, ClaimIndex, elect, OTHER_PROVIDERS, Rank, yielding } from '../../sources/election.js';
import { Ledger, type Report } from '../../sources/ledger.js';
import { resultsIdOf } from '../../sources/records.js';
import type { Registry } from '../../streams/registry.js';
import { Accounts } from './accounts.js';
import { type InvalidatingCluster, MissedInvalidations } from './missed-invalidations.js';
import { Pauses } from './pauses.js';
import { ResultRecords } from './result-records.js';
import { type Candidacy, Runner } from './runner.js';
import { SavedRecords } from './saved-records.js';
import { StreamDemand } from './stream-demand.js';

/** Longest time between two elections while there are sources, in ms. */
const REVIEW_EVERY = 1000;
/** Time for which the last claims of a closed session stay in the lease, in ms. */
const KEEP_CLOSED = 3000;
/** Time without a runner after which a source is reported, in ms. It covers a start and a takeover. */
const MISSING_AFTER = 3000;
const MAX_RUNNER_ID = 32;
/** Time for which a stopping dispatcher waits for its runners to save their state, in ms. */
const RECALL_WITHIN = 4000;

/** The other nodes of a cluster, as the election sees them. */
export interface RunnerCluster extends InvalidatingCluster {
  /** Whether this node may activate runners. */
  readonly mayRun: boolean;
  /** Whether this node's lease may have expired. */
  readonly isAlone: boolean;
  /** Longest validity of a grant, in ms. It ends before the other nodes can evict this one. */
  readonly maxGrant: number;
  others(): Report[];
  publish(claims: readonly Claim[]): void;
  /** Whether the lease store has the claim, so that every later claim of another node comes after it. */
  isStored(claim: Claim): boolean;
}

/** The runners of a configured source in the whole cluster. */
export interface SourceCoverage extends ConfiguredSource {
  readonly active: number;
  readonly standby: number;
  /** The time since which the source has no runner, once that has lasted. */
  readonly missingSince: number | undefined;
}

/** Activates one runner per source, keeps the others on standby, and hands the budget over between them. */
export class SourceRunners implements TimerOwner {
  cluster: RunnerCluster | undefined = undefined;
  readonly ledger = new Ledger();
  readonly records: SavedRecords;
  readonly results: ResultRecords;
  readonly pauses: Pauses;
  readonly missed: MissedInvalidations;
  readonly demand: StreamDemand;
  coverage: readonly SourceCoverage[] = [];
  private readonly accounts: Accounts;
  private readonly runners = new Map<Peer, Runner>();
  private missingSince = new Map<string, number>();
  private readonly timer = new Timer(this);
  /** The claims of all nodes at the last election. */
  private claims = new ClaimIndex();
  /** Set once the dispatcher is stopping. Called when no runner holds a source any more. */
  private onRecalled: (() => void) | undefined = undefined;
  /** Set while a recall waits for the runners. */
  private recalling: Promise<void> | undefined = undefined;
  private isClosed = false;

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly configured: () => readonly ConfiguredSource[],
    private readonly date: () => number,
    onNewAccount: (code: number) => void,
  ) {
    this.demand = new StreamDemand(core);
    this.accounts = new Accounts(onNewAccount);
    this.records = new SavedRecords(core, (id) => this.recordChanged(id));
    this.results = new ResultRecords(core, (id) => this.recordChanged(id));
    this.pauses = new Pauses(core, this.ledger, this.records, date);
    const onMissed = (code: number) => this.invalidateMissed(code);
    this.missed = new MissedInvalidations(this.records, () => this.cluster, date, onMissed);
  }

  /** Handles STATUS with service code 0. A runner's first report precedes its offers, so that they attract no streams. */
  report(peer: Peer, batch: Uint8Array, at: number): void {
    const report = peer.session.decode(payload.sourceReport, batch, at);
    if (report === undefined || (report.runner !== '' && this.refusesVersion(peer))) return;
    if (peer.provider !== undefined) this.noteFigures(peer.provider, report);
    if (report.runner === '' || report.runner.length > MAX_RUNNER_ID) {
      if (peer.provider === undefined) peer.session.countFault('unexpected');
      return;
    }
    const runner = this.runners.getOrInsertComputed(peer, () => new Runner(peer, report));
    runner.update({ ...report, runner: runner.id }, this.core.now());
    this.offered(peer);
  }

  /** Ends the session of a runner of another major version. Only its report tells a runner from other providers. */
  private refusesVersion({ session, name }: Peer): boolean {
    const own = ownVersion(this.core.context);
    if (majorOf(session.peerVersion) === majorOf(own)) return false;
    const error = `the source runner runs Trunkline ${session.peerVersion}, but the dispatcher runs ${own}: use the same major version for both`;
    this.core.log.error({ peer: name, address: session.link.label, error }, 'refused a source runner');
    session.close('VERSION_UNSUPPORTED', error);
    return true;
  }

  has(peer: Peer): boolean {
    return this.runners.has(peer);
  }

  private noteFigures(provider: Provider, { sources, claims }: payload.SourceReport): void {
    provider.updateSources(
      sources.map((figures, index) => {
        const { active = true, pace = 0, pauseMs = 0, codes = [] } = claims[index] ?? {};
        return {
          ...figures,
          code: codes[0] ?? 0,
          standby: !active,
          pace: active ? Math.round((pace || 1000) / 10) : 0,
          pausedUntil: pauseMs > 0 ? this.core.now() + pauseMs : undefined,
        };
      }),
    );
  }

  /** Applies the configuration at the start and after a reload. */
  reconfigured(): void {
    const { offers } = this.registry;
    // A standalone dispatcher has a static provider for these codes.
    const reserved = new Set(this.cluster === undefined ? [] : reservedCodes(this.configured()));
    const before = offers.reserve([...reserved]);
    const codes = [...before, ...reserved].filter((code) => before.has(code) !== reserved.has(code));
    if (codes.length > 0) for (const provider of offers.offering()) this.reroute(provider, codes);
    this.changed();
  }

  private reroute(provider: Provider, codes: readonly number[]): void {
    const { registry } = this;
    const counts = (code: number) => registry.offers.has(provider, code);
    registry.withdrawn(
      provider,
      codes.filter((code) => !counts(code)),
      [],
    );
    registry.offered(provider, codes.filter(counts), []);
  }

  /** Called before streams are assigned to the codes that a provider has offered. */
  offered(peer: Peer): void {
    const runner = this.runners.get(peer);
    if (runner !== undefined) this.route(runner);
    this.changed();
  }

  closed(peer: Peer): void {
    const runner = this.runners.get(peer);
    if (runner === undefined) return;
    runner.closedAt = this.core.now();
    this.changed();
  }

  /** Schedules an election, unless neither this dispatcher nor `isConcerned` knows of any source. */
  changed(isConcerned = false): void {
    if (this.isClosed) return;
    if (isConcerned || this.timer.active || this.runners.size + this.configured().length > 0)
      this.core.context.timers.start(this.timer, 0);
  }

  /**
   * Revokes all grants for good, and resolves when the runners have stopped and their state is stored. Returns undefined
   * if there is nothing to wait for.
   */
  recall(): Promise<void> | undefined {
    if (this.onRecalled !== undefined || !this.awaitsRunner()) return this.recalling;
    const { timers } = this.core.context;
    this.recalling = new Promise<void>((resolve) => {
      const timer = new Timer({ onTimer: () => resolve() });
      timers.start(timer, RECALL_WITHIN);
      this.onRecalled = () => resolve(timers.stop(timer));
      this.changed();
    }).then(() => {
      this.recalling = undefined;
    });
    return this.recalling;
  }

  /**
   * Returns the runners that a stopping dispatcher must not disconnect yet, because their state is not stored. They are
   * recalled once none of them is working on a call.
   */
  unsaved(working: ReadonlySet<Provider>): Provider[] {
    const providers = [...this.runners.keys()].flatMap(({ provider }) => provider ?? []);
    const hasCalls = providers.some((provider) => working.has(provider) || provider.pacer.unanswered > 0);
    return (hasCalls ? this.awaitsRunner() : this.recall() !== undefined) ? providers : [];
  }

  private awaitsRunner(): boolean {
    const isHeld = ({ state, reported }: Candidacy) =>
      state !== 'standby' && Boolean(reported.saved?.length || reported.results?.length);
    return [...this.runners.values()].some((runner) => !runner.isGone && [...runner.candidacies.values()].some(isHeld));
  }

  private recordChanged(id: string): void {
    this.missed.recordChanged(id);
    const uses = ({ reported }: Candidacy) =>
      [reported.saved, reported.results].some((records) => records?.some((record) => record.id === id));
    for (const runner of this.runners.values()) {
      // A lifting concerns every runner.
      if (Pauses.isLifting(id) || [...runner.candidacies.values()].some(uses)) runner.owesAnswer = true;
    }
    this.changed();
  }

  /** Whether a source provides the code, according to the configuration or to a runner at any node. */
  hasSource(code: number): boolean {
    return this.claims.of(code).length > 0 || this.configured().some(({ codes }) => codes.includes(code));
  }

  /** Like `Pauses.lift`, but updates this node's ledger at once. Runners and other nodes follow asynchronously. */
  resume(code: number): Promise<boolean> {
    const shared = this.pauses.lift(code);
    this.pauses.apply([...this.claims.of(code), ...this.configured()]);
    return shared;
  }

  /** Whether a reset of the code's budget takes effect, as far as the active runner is known. */
  canResetBudget(code: number): boolean {
    const held = this.claims.of(code).filter((claim) => claim.held);
    return held.length === 0 || held.some(({ resets }) => resets);
  }

  /** Tells the connected runners of a code that its data has changed, and returns how many of them are active. */
  invalidate(code: number, invalidation: Partial<payload.Invalidation>): number {
    const bytes = payload.invalidation.encode(invalidation);
    let active = 0;
    for (const runner of this.runners.values()) {
      const candidacy = [...runner.candidacies.values()].find(({ codes }) => codes.includes(code));
      if (candidacy === undefined || runner.closedAt !== undefined) continue;
      // A runner whose grant has lapsed still remembers results.
      runner.peer.session.send({ type: Type.STATUS, code, line: NO_LINE }, bytes);
      if (candidacy.state !== 'granted') continue;
      active++;
      const savesResults = candidacy.reported.results?.some(({ id }) => id === resultsIdOf(code));
      if (invalidation.all || !savesResults) this.results.discard(code, this.date());
    }
    // Only a runner can find the results that params select.
    if (!this.claims.of(code).some(({ held }) => held)) this.results.discard(code, this.date());
    return active;
  }

  /** Applies the invalidations that this node has missed while it was no member. */
  joined(isRejoin: boolean): void {
    this.missed.joined(isRejoin);
    if (!isRejoin) return;
    // The others could invalidate such a cache without knowing that it has a source, and have then left no record.
    const configured = new Set(this.configured().flatMap(({ codes }) => codes));
    const served = [...this.runners.values()].flatMap(({ candidacies }) => [...candidacies.values()]);
    for (const code of new Set(served.flatMap(({ codes }) => codes)).difference(configured))
      if (this.registry.service(code)?.answers !== undefined) this.invalidateMissed(code);
  }

  private invalidateMissed(code: number): void {
    const bytes = payload.invalidation.encode({ all: true });
    for (const { candidacies, closedAt, peer } of this.runners.values()) {
      if (closedAt === undefined && candidacies.values().some(({ codes }) => codes.includes(code)))
        peer.session.send({ type: Type.STATUS, code, line: NO_LINE }, bytes);
    }
    this.registry.service(code)?.answers?.invalidate(code, undefined);
  }

  close(): void {
    this.isClosed = true;
    this.records.close();
    this.results.close();
    this.core.context.timers.stop(this.timer);
    this.demand.close();
  }

  onTimer(): void {
    const { cluster, core } = this;
    const now = core.now();
    const others = cluster?.others() ?? [];
    const remote = others.flatMap(({ claims }) => claims);
    for (const [peer, runner] of this.runners) {
      if (now - (runner.closedAt ?? now) > KEEP_CLOSED) this.runners.delete(peer);
      else this.refresh(runner);
    }
    // The ledger must see the end of a tenure before a successor is told what is left.
    const before = this.localClaims(remote, now);
    this.pauses.apply([...before, ...remote, ...this.configured()]);
    this.ledger.observe([{ node: '', at: now, claims: before }, ...others], now);
    this.decide([...before, ...remote], now);
    const local = this.localClaims(remote, now);
    this.ledger.observe([{ node: '', at: now, claims: local }, ...others], now);
    cluster?.publish(local);
    this.accounts.observe([...local, ...remote]);
    for (const runner of this.runners.values()) {
      if (runner.closedAt !== undefined) continue;
      // A node that has not joined does not know the pauses of the others.
      if (cluster?.mayRun !== false) this.pauses.checkCredentials(runner);
      if (runner.owesAnswer) this.answer(runner, now);
      this.route(runner);
    }
    this.claims = new ClaimIndex([...local, ...remote]);
    if (this.onRecalled !== undefined && !this.awaitsRunner()) this.onRecalled();
    this.survey([...local, ...remote], now);
    if (this.runners.size + remote.length + this.coverage.length > 0)
      core.context.timers.start(this.timer, REVIEW_EVERY);
  }

  private answer(runner: Runner, now: number): void {
    const room = { bytes: runner.peer.session.peerMaxMessage / 4 };
    const { maxGrant = Number.POSITIVE_INFINITY, isAlone: alone = false } = this.cluster ?? {};
    const { isShared: clustered, isInMemory: forgets } = this.records;
    runner.answer({ maxGrant, alone, clustered, forgets }, ({ codes, reported, state }) => {
      const legacy = this.ledger.handoverFor(runner.id, codes, now);
      // Only a provider that may serve a source can read and write records.
      if (codes.length === 0) return { legacy };
      const allowed = new Set(codes.map(resultsIdOf));
      const results = reported.results?.filter(({ id }) => allowed.has(id)) ?? [];
      return {
        legacy,
        reset: this.pauses.resetOf(codes),
        resumed: this.pauses.resumedOf(codes),
        saved: this.records.exchange(reported.saved ?? [], room),
        results: this.results.exchange(results, room, state === 'granted'),
      };
    });
  }

  // ---- Election ----

  /** Limits a runner's claims to the codes that it may serve, and ends the tenures of a runner that is gone. */
  private refresh(runner: Runner): void {
    const { provider } = runner.peer;
    for (const candidacy of runner.candidacies.values()) {
      if (runner.isGone) candidacy.release(false);
      else candidacy.codes = candidacy.reported.codes.filter((code) => provider && this.mayServe(provider, code));
    }
  }

  private mayServe(provider: Provider, code: number): boolean {
    const service = this.registry.service(code);
    if (service?.definition.providers !== 'dynamic') return service?.isStaticFor(provider) === true;
    return this.registry.offers.hasOffered(provider, code);
  }

  private claimOf(runner: Runner, candidacy: Candidacy, now: number): Claim {
    const rank = runner.peer.provider?.address === SOURCES_PROVIDER ? Rank.OWN : Rank.EXTERNAL;
    const mayRun = candidacy.codes.length > 0 && this.cluster?.mayRun !== false && this.onRecalled === undefined;
    return runner.claimOf(candidacy, mayRun ? rank : Rank.UNAVAILABLE, now);
  }

  private localClaims(remote: readonly Claim[], now: number): Claim[] {
    const claims = [...this.runners.values()].flatMap((runner) =>
      [...runner.candidacies.values()].map((candidacy) => this.claimOf(runner, candidacy, now)),
    );
    const codes = this.configured()
      .flatMap((source) => source.codes)
      .filter((code) => this.registry.service(code)?.candidates(code).some(isOtherProvider));
    if (codes.length > 0) claims.push({ runner: OTHER_PROVIDERS, codes, rank: Rank.EXTERNAL, held: true });
    const all = new ClaimIndex([...claims, ...remote]);
    return claims.filter((claim) => claim.codes.length > 0).map((claim) => yielding(claim, all));
  }

  private decide(claims: readonly Claim[], now: number): void {
    const { cluster } = this;
    const winners = elect(claims);
    const holders = new ClaimIndex(claims.filter(({ held }) => held));
    const all = new ClaimIndex(claims);
    for (const runner of this.runners.values()) {
      for (const candidacy of runner.candidacies.values()) {
        const claim = yielding(this.claimOf(runner, candidacy, now), all);
        const hasLost = winners.contests(claim);
        if (hasLost || claim.rank === Rank.UNAVAILABLE) {
          // A withdrawn claim can be what another runner waits for.
          if (candidacy.state === 'claimed') this.core.bulkTasks.after(() => this.changed());
          if (hasLost && claim.failing && candidacy.state === 'granted') {
            const fields = { source: candidacy.reported.id, provider: runner.peer.name };
            this.core.log.warn(fields, 'the source fails at this runner, which yields to a standby');
          }
          runner.revoke(candidacy);
          // The runner's saved event IDs cover the responses that it sends until it has confirmed the revocation.
          if (hasLost && candidacy.state === 'standby') candidacy.isServing = false;
        } else if (!holders.contests(claim) && candidacy.state !== 'granted') {
          if (candidacy.state === 'standby') candidacy.state = 'claimed';
          if (cluster?.isStored(claim) !== false) runner.grant(candidacy);
        }
      }
    }
  }

  /** Gives a runner the streams of the sources that it serves, and takes the others away. */
  private route({ peer: { provider }, candidacies }: Runner): void {
    if (provider === undefined) return;
    const { registry } = this;
    provider.demand = this.demand;
    const before = provider.standbyCodes;
    const standby = new Set([...candidacies.values()].flatMap((each) => (each.isServing ? [] : each.reported.codes)));
    const resumed = [...(before ?? [])].filter((code) => !standby.has(code));
    const suspended = [...standby].filter((code) => !before?.has(code));
    if (before !== undefined && resumed.length + suspended.length === 0) return;
    registry.offers.setStandby(provider, standby);
    const isDynamic = (code: number) => registry.service(code)?.definition.providers === 'dynamic';
    registry.withdrawn(provider, suspended.filter(isDynamic), []);
    registry.offered(provider, resumed.filter(isDynamic), []);
  }

  // ---- Monitoring ----

  private survey(claims: readonly Claim[], now: number): void {
    const available = new ClaimIndex(claims.filter(({ rank }) => rank !== Rank.UNAVAILABLE));
    for (const { codes } of [...claims, ...this.configured()]) {
      for (const code of codes) {
        this.demand.watch(this.registry.service(code));
        this.missed.keep(code);
      }
    }
    const before = this.missingSince;
    const reported = new Set(
      this.coverage.flatMap(({ name, missingSince }) => (missingSince === undefined ? [] : name)),
    );
    this.missingSince = new Map();
    this.coverage = this.configured().map((source) => {
      const { name, codes } = source;
      const all = codes.flatMap((code) => available.of(code));
      const count = (some: readonly Claim[]) => new Set(some.map(({ runner }) => runner)).size;
      const active = count(all.filter(({ held }) => held));
      const since = codes.every((code) => available.of(code).some(({ held }) => held))
        ? undefined
        : (before.get(name) ?? now);
      if (since !== undefined) this.missingSince.set(name, since);
      const missingSince = now - (since ?? now) >= MISSING_AFTER ? since : undefined;
      if (missingSince !== undefined && !reported.has(name))
        this.core.log.warn({ source: name }, 'source has no runner');
      if (since === undefined && reported.has(name)) this.core.log.info({ source: name }, 'source has a runner again');
      return { ...source, active, standby: count(all) - active, missingSince };
    });
  }
}

const isOtherProvider = ({ standbyCodes, address, busy }: Provider): boolean =>
  standbyCodes === undefined && address !== SOURCES_PROVIDER && !busy;
