import { withoutDeltas } from '../../../../proto/dist/sessions/greeting.js';
import { type SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { Network } from '../network.js';
import type { Outcome } from '../simulation.js';
import { drawTerms, plainTerms } from './application.js';
import { Deployment } from './deployment.js';
import { DETECTION, Events } from './events.js';
import { LiveTables } from './live-tables.js';
import { Market } from './market/market.js';
import { Model } from './model.js';
import { ProviderProcess, TOKEN_LIFE, User } from './participants.js';
import { describe, drawScenario, type Scenario, SMALL, STALE_AFTER, settingsOf, VISIT_LIMIT } from './scenario.js';
import { Sources } from './sources.js';
import { ANSWERS, type Stage, TABLES } from './stage.js';
import { TableModel } from './table-model.js';

// All times are in virtual milliseconds.
const TROUBLE_TIME = 5000;
/** The longest time that a change of status takes through all tiers without faults. */
const PROPAGATION = 600;
/** Time after which a calm system must agree with the model. */
const AGREE_WITHIN = 15_000;
/** Time after which a dispatcher stops waiting for a provider that does not mark its keys. */
const LOAD_WAIT = 18_000 + PROPAGATION;
const CALLER_PATIENCE = 3000;
/** Longer than every timeout for which a dispatcher waits for a departed client. */
const FORGET_WITHIN = 90_000;

/** Runs one seed against the model: random events, a calm phase, an outage, visitors, and the departure of all. */
export class StreamSimulation {
  readonly world: SimulatedRuntime;
  readonly scenario: Scenario;
  readonly model: Model;
  readonly tables: TableModel;
  readonly stage: Stage;
  readonly network: Network;
  readonly deployment: Deployment;
  readonly sources: Sources;
  readonly market: Market | undefined;
  readonly providers: ProviderProcess[];
  readonly users = new Set<User>();
  troubleEndsAt = 0;
  isCalm = false;
  readonly events = new Events(this);
  private readonly liveTables = new LiveTables(this);
  private userCount = 0;

  constructor(seed: number, print?: (line: string) => void) {
    const world = new SimulatedRuntime(seed);
    const { dice } = world;
    world.print = print;
    this.world = world;
    this.scenario = drawScenario(dice, seed);
    const now = () => world.now;
    const fail = (guarantee: string, what: string) => world.fail(violation(guarantee, what));
    this.model = new Model(now, PROPAGATION, fail);
    this.tables = new TableModel(this.model, now, PROPAGATION);
    world.afterStep = (process) => this.checkTables(process);
    this.stage = this.stageOf(undefined);
    const { tiers, ...rest } = this.scenario;
    world.trace(JSON.stringify(rest));
    for (const [tier, options] of tiers.entries()) {
      world.trace(`tier ${tier}: ${describe(options)}`);
      this.model.configure(tier, settingsOf(options));
    }
    if (rest.topology === 'relay and cluster') this.model.edgeFailoverAfter = tiers[1]!.failoverAfter ?? Infinity;
    const times = { delay: dice.pick([1, 5]), jitter: dice.pick([1, 15]), redial: dice.pick([20, 200]) };
    this.network = new Network(world, times, { sent() {}, delivered() {}, damaged() {} });
    this.deployment = new Deployment(world, this.network, this.scenario);
    this.sources = new Sources(this.stage);
    const referee = { now, fail, propagation: PROPAGATION, count: (rule: string) => this.model.count(rule) };
    this.market = rest.market && new Market(this, rest.market, referee);
    this.providers = Array.from({ length: this.scenario.providers }, (_, index) => new ProviderProcess(this, index));
  }

  stageOf(process: SimProcess | undefined): Stage {
    const { world, model, tables } = this;
    return {
      model,
      tables,
      dice: world.dice,
      valueBytes: this.scenario.hasPages ? 270 : undefined,
      now: () => world.now,
      later: (ms, run) => world.later(ms, run, process),
      trace: (line) => world.trace(line),
    };
  }

  private checkTables(process: SimProcess): void {
    // Changes wait at the provider while its source is down.
    if (this.sources.state === 'stale' && this.scenario.style !== 'declared') this.tables.delayData(PROPAGATION);
    this.tables.advance();
    const what = this.liveTables.disagreement(process);
    if (what !== undefined) throw violation('tables', what);
  }

  /** Adds a user who keeps a live table. */
  addUser(tier?: number): User {
    const user = this.connect(tier, 'user');
    this.liveTables.open(user);
    return user;
  }

  /** Most users connect to the last tier. */
  connect(tier: number | undefined, role: 'user' | 'visitor'): User {
    const { dice } = this.world;
    const last = this.scenario.tiers.length - 1;
    const reader = {
      name: `user-${++this.userCount}`,
      tier: tier ?? (dice.chance(0.5) ? last : dice.between(0, last)),
      tokens: [],
      isSlow: !this.isCalm && dice.chance(0.4),
    };
    const user = new User(this, reader, role);
    this.users.add(user);
    return user;
  }

  async run(): Promise<void> {
    const { world, model, scenario } = this;
    model.count(`topology: ${scenario.topology}`);
    await this.wait(scenario.topology.includes('cluster') ? 3000 : 500);
    if (this.market !== undefined) {
      this.isCalm = true;
      await this.market.run();
      return this.departure();
    }
    model.count(`providers: ${scenario.style}`);
    if (scenario.tiers.some(({ outbox }) => outbox <= 2 * SMALL)) model.disturb('small outbox');
    const { tiers } = scenario;
    if (tiers.some(({ receiveWindow }, tier) => receiveWindow === SMALL && tiers[tier - 1]?.overflow === 'latest'))
      model.disturb('conflation for a relay');
    if (world.dice.chance(0.7)) await this.warmUp();
    await this.trouble();
    await this.calm();
    await this.newcomers();
    if (world.dice.chance(0.5)) await this.outage();
    if (world.dice.chance(0.3)) await this.visitors();
    if (world.dice.chance(0.3)) await this.hungCall();
    const lagging = await this.liveTables.checkRecovered();
    if (lagging !== undefined) throw violation('tables', lagging);
    if (scenario.style === 'declared') await this.replacements();
    this.countDeltas();
    await this.departure();
  }

  /** Changes that providers send with `replace` must leave every table live. */
  private async replacements(): Promise<void> {
    this.world.trace('replacements');
    const changed = this.liveTables.watchStatus();
    for (let count = 0; count < 8; count++) {
      this.sources.change(this.world.dice.pick(TABLES));
      await this.wait(200);
    }
    await this.agree();
    if (changed() !== undefined) throw violation('tables', `${changed()} has not stayed live`);
  }

  /** A receiver recovers from a wrong delta, which would hide it from the model. */
  private countDeltas(): void {
    const { model, deployment, users } = this;
    for (const { process } of [...deployment.hosts, ...users]) {
      if (withoutDeltas.has(process.context)) throw violation('tables', `${process.name} has received a wrong delta`);
    }
    for (const { dispatcher, tier } of deployment.hosts) {
      if (dispatcher.core.counters.deltaSavedBytes > 0)
        model.count(tier > 0 ? 'relays with deltas' : 'nodes with deltas');
    }
  }

  /** Lets the providers mark the end of their keys once, so that they are known to do so. */
  private async warmUp(): Promise<void> {
    const { world } = this;
    const user = this.connect(0, 'user');
    for (const stream of TABLES) user.application.subscribe(plainTerms('table', stream));
    await this.wait(1000);
    user.depart(true);
    await this.wait(world.dice.pick([0, 500]));
  }

  /** One call hangs while callers overlap. Those that come after its start must be answered, unless a cache lets them join it. */
  private async hungCall(): Promise<void> {
    const { world, model, sources } = this;
    world.trace('hung call');
    const users = [this.connect(undefined, 'user'), this.connect(undefined, 'user')];
    await this.wait(PROPAGATION);
    sources.hangsNextCall = true;
    const isCached = this.deployment.tiers.some(({ cache }) => cache > 0);
    const recoveredAt = isCached ? Number.POSITIVE_INFINITY : world.now + PROPAGATION;
    for (let count = 0; count < 12; count++) {
      const isLate = world.now > recoveredAt;
      world.dice.pick(users).application.request('hung', CALLER_PATIENCE, () => {
        if (isLate) world.fail(violation('answers', 'a caller has joined a hung run'));
        else model.count('callers of a hung call');
      });
      await this.wait(CALLER_PATIENCE / 4);
    }
    await this.agree();
  }

  private async trouble(): Promise<void> {
    const { world, scenario, events } = this;
    const { dice } = world;
    this.troubleEndsAt = world.now + TROUBLE_TIME;
    if (scenario.troubles.includes('provider failure')) this.sources.failureRate = 0.25;
    this.sources.hasDelays = true;
    for (let count = dice.between(2, 4); count > 0; count--) events.join(this.addUser(), 'table');
    const troubleRate = dice.pick([0.04, 0.1, 0.2]);
    while (world.now < this.troubleEndsAt) {
      if (dice.chance(troubleRate)) events.trouble(dice.pick(scenario.troubles));
      else events.work();
      await this.wait(dice.pick([0, 5, 30, 100, 300]));
    }
  }

  /** Ends all trouble, and compares the views that have lived through it. */
  private async calm(): Promise<void> {
    const { world, model, sources, scenario } = this;
    world.trace('calm');
    this.isCalm = true;
    sources.failureRate = 0;
    sources.hasBursts = false;
    sources.hasDelays = false;
    if (sources.state !== 'working') sources.setState('working');
    for (const { application } of this.users) application.delay = 0;
    for (const page of this.network.pages.keys()) this.network.pages.set(page, Infinity);
    // Batches that are in flight on a slow link still arrive at its former speed.
    const links = [...this.network.wires].filter(({ dialler }) => this.network.pages.has(dialler));
    const arrivals = links.map(({ toDialler }) => toDialler.lastAt - world.now);
    await this.recover(Math.max(TOKEN_LIFE, ...arrivals) + 1000);
    await this.finishLoads();
    if (scenario.sendHandler === 'all') await this.repeatTables();
    for (const { application } of this.users) application.recovers = false;
    await this.agree();
    for (const view of model.views) {
      if (!model.isOwedTable(view)) continue;
      model.count(view.hasGap ? 'tables compared after a role change' : 'tables compared');
      if (view.removals && view.filter.text !== '') model.count('filtered tables with removals');
    }
    model.calm();
  }

  /** Waits for slow loads, and for the refetches after losses, whose backoff doubles. */
  private async finishLoads(): Promise<void> {
    const { sources, world, scenario } = this;
    await this.wait(Math.max(0, sources.loadsUntil + PROPAGATION - world.now));
    for (let losses = 0; losses < sources.losses;) {
      losses = sources.losses;
      await this.wait(Math.min(30_000, 1000 * 2 ** losses) + LOAD_WAIT);
    }
    if (sources.exceptions > 0) await this.wait(Math.min(30_000, 1000 * 2 ** sources.exceptions));
    if (scenario.style !== 'careful' && scenario.style !== 'declared') await this.wait(LOAD_WAIT);
  }

  /** With several providers at once, a table is defined only after all of them have sent the same state. */
  private async repeatTables(): Promise<void> {
    const { sources } = this;
    const { losses } = sources;
    sources.repeat();
    await this.wait(1500);
    if (sources.losses === losses) return;
    // With several providers, a dispatcher cannot make up for a lost tombstone.
    for (const stream of TABLES) this.model.unmarked.add(stream);
    await this.finishLoads();
  }

  /** New subscribers and callers at every tier must be served without a gap or an error. */
  private async newcomers(): Promise<void> {
    const { world, model, stage } = this;
    world.trace('newcomers');
    for (const tier of this.scenario.tiers.keys()) {
      const { application } = this.addUser(tier);
      application.recovers = false;
      for (const stream of TABLES) {
        const terms = { ...drawTerms(stage, 'table', stream), delivery: 'broadcast', start: 'kept' } as const;
        const view = application.subscribe(terms);
        await this.wait(PROPAGATION);
        await this.agree();
        if (model.isOwedTable(view)) model.count('fresh snapshots compared');
      }
      application.request(world.dice.pick(ANSWERS));
      application.subscribe(plainTerms('answer', world.dice.pick(ANSWERS)));
      await this.agree();
    }
  }

  /** Makes all providers useless for long enough that no subscription may be live, including new ones. */
  private async outage(): Promise<void> {
    const { world, model, sources, scenario, events } = this;
    const kind = world.dice.pick(['stale', 'crash', 'pause', scenario.hasStaleAfter ? 'silent' : 'stale'] as const);
    const detection = { stale: 0, silent: STALE_AFTER, crash: DETECTION, pause: DETECTION }[kind];
    const time = detection + PROPAGATION + 1000;
    world.trace(`outage: ${kind}`);
    if (kind === 'stale' || kind === 'silent') sources.setState(kind);
    else {
      model.disturb('outage');
      model.delayStatus(DETECTION);
      for (const provider of this.providers) provider[kind](time);
    }
    await this.wait(time - 900);
    for (const tier of scenario.tiers.keys()) {
      const { application } = this.addUser(tier);
      application.recovers = false;
      application.subscribe(plainTerms('table', TABLES[0]!));
    }
    if (kind !== 'silent' && scenario.sendHandler !== 'all') sources.change(TABLES[0]!);
    await this.wait(900);
    if (kind === 'stale' || kind === 'silent') sources.setState('working');
    else events.outage('recovery', 0);
    await this.recover(1000);
    await this.finishLoads();
    await this.agree();
    model.calm();
  }

  /** More visitors than the limits allow come one at a time, and each leaves a lingering stream behind. */
  private async visitors(): Promise<void> {
    const { world, model } = this;
    const role = world.dice.pick(['user', 'visitor'] as const);
    for (let count = 0; count < 3 * VISIT_LIMIT; count++) {
      const user = this.connect(undefined, role);
      const filter = { text: `attrs.level != ${100 + count}`, accepts: () => true };
      const view = user.application.subscribe({ ...plainTerms('visit', `visit-${count}`), filter });
      if (!(await world.until(AGREE_WITHIN, 50, () => view.state === 'live')))
        throw violation('departed', `${view.name} is ${view.state}`);
      model.count('visitors served');
      user.depart(world.dice.chance(0.5));
      await this.wait(200);
    }
  }

  private async departure(): Promise<void> {
    const { world } = this;
    for (const user of this.users) user.depart(world.dice.chance(0.7));
    const leftover = () =>
      this.providers.some(({ handlers }) => handlers.running > 0) ? 'a handler still runs' : this.deployment.leftover();
    if (!(await world.until(FORGET_WITHIN, 500, () => leftover() === undefined)))
      throw violation('departed', `after all clients have left, ${leftover()}`);
  }

  private recover(atLeast: number): Promise<void> {
    return this.wait(Math.max(atLeast, this.events.recoveredAt - this.world.now));
  }

  private async agree(): Promise<void> {
    const { world, model } = this;
    if (await world.until(AGREE_WITHIN, 100, () => model.disagreement() === undefined)) return;
    const { guarantee, what } = model.disagreement()!;
    throw violation(guarantee, what);
  }

  private async wait(ms: number): Promise<void> {
    const { world, model } = this;
    const end = world.now + ms;
    do {
      await world.run(Math.min(end, world.now + 250));
      for (const view of model.views) model.checkLive(view);
    } while (world.now < end);
  }
}

const GUARANTEES = ['answers', 'tables', 'live', 'forbidden', 'departed', 'events'];

function violation(guarantee: string, what: string): Violation {
  return new Violation(guarantee, `G${GUARANTEES.indexOf(guarantee) + 1}`, what);
}

export async function simulateStreams(seed: number, print?: (line: string) => void): Promise<Outcome> {
  const simulation = new StreamSimulation(seed, print);
  const { world, model } = simulation;
  // Capturing long stack traces is slow, so only a traced replay keeps the full stacks.
  const { stackTraceLimit } = Error;
  if (print === undefined) Error.stackTraceLimit = 4;
  const unhandled = (reason: unknown) => world.fail(reason);
  process.on('unhandledRejection', unhandled);
  try {
    await simulation.run();
    await new Promise((resolve) => setImmediate(resolve));
  } catch (error) {
    world.fail(error);
  } finally {
    process.off('unhandledRejection', unhandled);
    Error.stackTraceLimit = stackTraceLimit;
  }
  const { events, now, fingerprint, failure } = world;
  const { coverage } = model;
  return { seed, failure, events, time: now, fingerprint, messages: coverage.get('messages') ?? 0, coverage };
}
