import { type Lenient, TrunklineError } from '@trunkline/proto';
import type { Authenticator } from './access/authenticator.js';
import type { ConfigurationState, ReloadOptions, ReloadReport } from './admin/context.js';
import type { Cluster } from './cluster/cluster.js';
import type { Core } from './core/core.js';
import type { Handlers } from './handlers/handlers.js';
import { sameValue } from './options/json.js';
import type { Peer } from './peers/peer.js';
import type { ApplicationMessages } from './protocol/application.js';
import type { OfferMessages } from './protocol/offer-messages.js';
import type { Relays } from './protocol/relay/relays.js';
import { sessionEffects } from './protocol/session-effects.js';
import type { SourceRunners } from './protocol/sources/source-runners.js';
import { type CodeUse, noticeChangedOffers } from './protocol/unused-offers.js';
import type { StaticProviders } from './providers/static-providers.js';
import type { Queues } from './queues/index.js';
import type { Configuration, ConfiguredQueue } from './routing/configuration.js';
import { type ConfigurationDiff, diffConfigurations, withRestartSettings } from './routing/configuration-diff.js';
import { accessEffects } from './routing/plan/access-effects.js';
import { type Effect, needsAttention } from './routing/plan/effect.js';
import { effectsAtHomes } from './routing/plan/home-effects.js';
import { nameEffects } from './routing/plan/name-effects.js';
import { planOutdated } from './routing/plan/outdated-file.js';
import {
  type Conflict,
  measureQueues,
  planQueues,
  preventsStartup,
  type QueuePlan,
  refuse,
  type Terms,
  type Wanted,
  withoutConflicts,
} from './routing/plan/queue-effects.js';
import { type BindingEnds, referenceEffects } from './routing/plan/reference-effects.js';
import { replacedServices } from './routing/plan/replaced-services.js';
import { restartEffects } from './routing/plan/restart-effects.js';
import { urlEffects } from './routing/plan/url-effects.js';
import { diffQueues } from './routing/queue-diff.js';
import { QueueHomes } from './routing/queue-homes.js';
import { changedSources } from './sources/changed-values.js';
import { memoryEffects } from './streams/memory-shortage.js';
import type { Recorder } from './streams/recorder.js';
import type { Registry } from './streams/registry.js';
import { streamEffects } from './streams/reload-effects.js';

/** The components of a dispatcher that depend on its configuration. */
interface Configurable {
  readonly core: Core;
  readonly registry: Registry;
  readonly statics: StaticProviders;
  readonly sourceRunners: SourceRunners;
  readonly relays: Relays;
  readonly recorder: Recorder;
  readonly authenticator: Authenticator;
  readonly application: ApplicationMessages;
  readonly offers: OfferMessages;
  readonly peers: ReadonlyMap<number, Peer>;
  queues(): Queues;
  cluster(): Cluster;
  bindings(): Iterable<BindingEnds>;
}

/** A reload, as far as it concerns the stored queues. A cluster node sends it to the homes of the queues. */
interface Transition extends Lenient<ReloadOptions> {
  readonly running: Wanted;
  readonly next: Wanted;
}

/** Owns the active configuration of a dispatcher, and validates and applies replacements for it. */
export class Reloader implements ConfigurationState {
  conflicts: readonly Conflict[] = [];
  refusedAt: number | undefined = undefined;
  awaitingRestart: readonly string[] = [];
  warnings = 0;
  ignoresStore = false;
  private active: Configuration;
  private activeHomes: QueueHomes;
  /** The effects that the homes of the queues have reported for the configurations that `prepare` has sent. */
  private readonly effectsAtHome = new WeakMap<Configuration, readonly Effect[]>();

  constructor(
    private readonly parts: Configurable,
    configuration: Configuration,
  ) {
    this.active = configuration;
    this.activeHomes = new QueueHomes(configuration);
  }

  get configuration(): Configuration {
    return this.active;
  }

  get homes(): QueueHomes {
    return this.activeHomes;
  }

  /**
   * Creates the configured queues, once the dispatcher's own store is open.
   * @throws TrunklineError CONFIG_INVALID or OPTION_INVALID if the configuration would delete stored messages.
   */
  async start(): Promise<void> {
    await measureQueues(this.active, this.parts.queues());
    const advice = '. To run a command, start the dispatcher with the previous configuration';
    refuse(this.planQueues(this.active).conflicts.filter(preventsStartup), advice);
    this.logEffects(this.applyQueues({}));
  }

  /** Opens a queue engine, and reads what `configureQueues` needs to know about its messages. */
  async open(queues: Queues): Promise<void> {
    await queues.open();
    await measureQueues(this.active, queues);
  }

  /**
   * Applies the configured queues at a takeover, and logs the effects. A takeover cannot refuse the
   * configuration, so a setting that conflicts with a stored queue is left out and reported.
   */
  configureQueues(): void {
    this.logEffects(this.applyQueues({ isTakeover: true }));
  }

  logEffects(effects: readonly Effect[]): void {
    for (const effect of effects) {
      const { kind, code, count, text } = effect;
      this.parts.core.log[needsAttention(effect) ? 'warn' : 'info']({ effect: kind, code, count }, text);
    }
  }

  private applyQueues(options: Omit<Terms, 'isLocal'>): Effect[] {
    const { core, queues, registry } = this.parts;
    const { conflicts, effects, replaced } = this.planQueues(this.active, options);
    this.conflicts = conflicts;
    for (const { code, message } of conflicts) core.log.error({ code }, message);
    const configured = withoutConflicts(this.active, queues(), conflicts);
    for (const code of replaced) if (configured.some((queue) => queue.code === code)) queues().vacate(code);
    const local = this.localAmong(configured);
    const localCodes = new Set(local.map(({ code }) => code));
    for (const { code } of configured) if (!localCodes.has(code)) queues().adopt(code);
    queues().configure(local);
    for (const { code } of configured) registry.endStreamsOf(code);
    return effects;
  }

  private homesOf({ queues }: Pick<Wanted, 'queues'>): QueueHomes {
    return new QueueHomes({ queues, cluster: this.active.cluster }, this.homes);
  }

  private localAmong(queues: Wanted['queues']): ConfiguredQueue[] {
    const homes = this.homesOf({ queues });
    return queues.filter(({ code }) => homes.of(code) === undefined);
  }

  /** A reload of anything else than the queues, such as a renewed secret, leaves them as outdated as they were. */
  private isOutdated({ queues }: Wanted): boolean {
    return this.homes.isOutdated && Object.values(diffQueues(this.active.queues, queues)).flat().length === 0;
  }

  private planQueues(wanted: Wanted, terms: Omit<Terms, 'isLocal'> = {}): QueuePlan {
    const homes = this.homesOf(wanted);
    const all = { ...terms, isLocal: (code: number) => homes.of(code) === undefined };
    const queues = this.parts.queues();
    return this.isOutdated(wanted)
      ? planOutdated(wanted, queues, all, homes.inMemoryAtHome)
      : planQueues(wanted, queues, all);
  }

  /** Refuses a reload that introduces a conflict. The conflicts that the running configuration has too stay unapplied. */
  private checkQueues({ running, next, ...options }: Transition): QueuePlan {
    const isTakeover = this.homes.isOutdated;
    const plan = this.planQueues(next, { discard: options.discard, isRunning: true, isTakeover });
    const { conflicts, effects } = plan;
    if (this.isOutdated(next)) return { ...plan, effects: conflicts.map(unapplied) };
    effects.push(...referenceEffects(this.localAmong(next.queues), this.parts.queues(), this.parts.bindings));
    if (conflicts.length === 0) return plan;
    const known = new Set(this.planQueues(running, { isRunning: true }).conflicts.map(({ message }) => message));
    const [old, fresh] = [running, next].map(
      ({ queues }) => new Map(queues.map(({ code, options }) => [code, options])),
    );
    const isKnown = ({ kind, code, message }: Conflict) =>
      kind === 'limit' ? sameValue(old!.get(code), fresh!.get(code)) : known.has(message);
    // The option `discard` applies every limit, so a refusal also names the known ones.
    if (!conflicts.every(isKnown))
      refuse(conflicts.filter((conflict) => conflict.kind === 'limit' || !isKnown(conflict)));
    effects.push(...conflicts.map(unapplied));
    return plan;
  }

  /**
   * Performs the checks of a reload that need I/O, also at the other nodes that store queues. Call it before `plan` or
   * `apply`.
   * @throws TrunklineError CONFIG_INVALID or OPTION_INVALID if one of these nodes would refuse the reload.
   */
  async prepare(configuration: Configuration, options: Lenient<ReloadOptions> = {}): Promise<void> {
    const { core, queues, cluster } = this.parts;
    const calls = cluster().services?.calls;
    if (calls !== undefined) {
      const { main, anyHome, others } = this.homes;
      const nodes = new Set([main ?? [], ...others, ...this.homesOf(configuration).others].flat());
      const transition: Transition = { ...options, running: wantedBy(this.active), next: wantedBy(configuration) };
      const ask = (node: string) => calls.callWithText(node, 'transition', JSON.stringify(transition));
      this.effectsAtHome.set(configuration, await effectsAtHomes([...nodes], { ask, anyHome, log: core.log }));
    }
    await measureQueues(configuration, queues());
  }

  /** Answers the call that `prepare` makes on another node. */
  async checkForStandby(request: string): Promise<string> {
    const transition = JSON.parse(request) as Transition;
    await measureQueues(transition.next, this.parts.queues());
    return JSON.stringify(this.checkQueues(transition).effects);
  }

  /**
   * Validates a configuration against the stored queues and the cluster.
   * @throws TrunklineError CLOSED, CONFIG_INVALID or OPTION_INVALID
   */
  check(
    configuration: Configuration,
    options: Lenient<ReloadOptions> = {},
  ): { diff: ConfigurationDiff; effects: Effect[] } {
    const { core, queues } = this.parts;
    if (core.isDraining) throw new TrunklineError('CLOSED', 'the dispatcher is stopping');
    const { conflicts, effects } = this.checkQueues({ ...options, running: this.active, next: configuration });
    queues().checkConfiguration(this.localAmong(withoutConflicts(configuration, queues(), conflicts)));
    const diff = diffConfigurations(this.active, configuration);
    this.parts.cluster().checkReload(diff, configuration);
    return { diff, effects };
  }

  /** Validates a configuration and reports what `apply` would change. */
  plan(configuration: Configuration, options: Lenient<ReloadOptions> = {}): ReloadReport {
    const { active } = this;
    const { diff, effects: atQueues } = this.check(configuration, options);
    const next = withRestartSettings(configuration, active);
    const sources = changedSources(active.sources, next.sources);
    const queueName = (code: number) =>
      (active.queues.find((queue) => queue.code === code) ?? this.parts.queues().entry(code)?.declaration)?.name;
    const effects = [
      ...accessEffects(active, next),
      ...nameEffects(active, next),
      ...atQueues,
      ...(this.effectsAtHome.get(configuration) ?? []),
      ...streamEffects(this.parts.registry, next, sources, replacedServices(active, next, sources.outdated)),
      ...memoryEffects(this.parts.core, this.parts.registry, configuration.memoryLimit),
      ...sessionEffects({ ...this.parts, queueName }, active, next),
      ...urlEffects(active, next),
      ...restartEffects(active, configuration, this.parts.queues()),
    ];
    const total = (wanted: Effect['kind']) =>
      effects.reduce((sum, { kind, count = 0 }) => (kind === wanted ? sum + count : sum), 0);
    const removed = diff.services.removed.map(({ name }) => name);
    const changed = diff.live.includes('queues') && { queues: diffQueues(active.queues, configuration.queues) };
    return { diff, ...changed, removed, ended: total('ended'), moved: total('moved'), effects };
  }

  /** Applies a configuration completely, or throws before changing anything. */
  apply(configuration: Configuration, handlers: Handlers, options: Lenient<ReloadOptions> = {}): ReloadReport {
    const { core, queues, registry, statics, relays, recorder, authenticator, application } = this.parts;
    const report = this.plan(configuration, options);
    application.handlers = handlers.application;
    const { outdated } = changedSources(this.active.sources, configuration.sources);
    const isOutdated = this.isOutdated(configuration);
    const replaced = replacedServices(this.active, configuration, outdated);
    this.active = withRestartSettings(configuration, this.active);
    this.awaitingRestart = report.diff.restart;
    const queueCodes = new Set([...queues().all()].map(({ declaration }) => declaration.code));
    const { homes } = this;
    const before: CodeUse = { table: registry.table, isQueue: (code) => queueCodes.has(code) || homes.has(code) };
    const removed = registry.replace(this.active.services, handlers);
    for (const code of outdated) registry.service(code)?.answers?.invalidate(code);
    statics.update(this.active);
    relays.reloaded();
    this.parts.sourceRunners.reconfigured();
    this.activeHomes = new QueueHomes(this.active, homes);
    this.activeHomes.isOutdated = isOutdated;
    this.parts.cluster().reloaded(homes);
    this.applyQueues({ discard: options.discard, isRunning: true });
    recorder.update(this.active.services);
    authenticator.reload(configuration);
    // Only now, so that a provider that has lost its access cannot fill the streams again.
    registry.dropRetainedOf(replaced);
    // Only now is it known whether another node protects a service that this file opens.
    registry.gates.retryParked();
    // The facts that an edge receives depend on its new role.
    core.bulkTasks.after(() => relays.announce());
    core.memory.setLimit(configuration.memoryLimit);
    core.limits.rates = configuration.limits;
    this.notifyProviders(before);
    return { ...report, removed };
  }

  /** Notifies providers if the reload added or removed services that they offer. */
  private notifyProviders(before: CodeUse): void {
    const { core, peers, registry, offers } = this.parts;
    const { codeUse } = offers;
    core.bulkTasks.each(peers.values(), (peer) => {
      const { provider } = peer;
      if (provider !== undefined) noticeChangedOffers(peer, provider, registry.offers.by(provider), before, codeUse);
    });
  }
}

const unapplied = ({ code, message }: Conflict): Effect => ({
  kind: 'unapplied',
  code,
  text: `not applied: ${message}`,
});

function wantedBy({ services, queues }: Configuration): Wanted {
  return { services: services.map(({ from, to, name }) => ({ from, to, name })), queues };
}
