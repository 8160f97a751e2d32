import { LEASE } from '../tiers.js';
import { drawTerms } from './application.js';
import type { TableFeed } from './feed.js';
import { LOSS, ROLE_CHANGE } from './model.js';
import type { User } from './participants.js';
import {
  describe,
  drawCache,
  drawClaims,
  drawKeep,
  drawLimits,
  drawRoles,
  drawTimers,
  type Options,
  OVERFLOWS,
  STALE_AFTER,
  settingsOf,
  type Trouble,
} from './scenario.js';
import type { StreamSimulation } from './simulation.js';
import { ANSWERS, TABLES } from './stage.js';

/** Time within which heartbeats reveal a lost peer, in milliseconds. */
export const DETECTION = 5000;
/** Time within which all nodes of a cluster apply a reload, in milliseconds. */
const RELOAD_WITHIN = 50;

/** The random events of a run. Each one tells the model what it excuses. */
export class Events {
  /** Time by which the system must have recovered from all events so far. */
  recoveredAt = 0;

  constructor(private readonly sim: StreamSimulation) {}

  /** Changes a table, joins, calls or unsubscribes. None of these excuses a gap or an error. */
  work(): void {
    const { world, sources, users } = this.sim;
    const { dice } = world;
    const user = dice.pick([...users]);
    const { application } = user;
    const choice = dice.next();
    if (choice < 0.45) {
      const stream = this.table();
      for (let count = dice.pick([1, 1, 1, 3, 15]); count > 0; count--) sources.change(stream);
    } else if (choice < 0.58) this.join(user, 'table');
    else if (choice < 0.76) this.join(user, 'answer');
    else if (choice < 0.94) {
      for (let count = dice.pick([1, 1, 5]); count > 0; count--) application.request(this.answer());
    } else if (application.subscriptions.size > 0) {
      application.unsubscribe(dice.pick([...application.subscriptions.keys()]));
    }
  }

  join({ application, reader }: User, kind: 'table' | 'answer'): void {
    const { sim } = this;
    const { dice } = sim.world;
    const terms = drawTerms(sim.stage, kind, kind === 'table' ? this.table() : this.answer());
    // The members of a group in one session must have the same policy.
    const overflow = terms.delivery !== 'group' && dice.chance(0.5) ? dice.pick(OVERFLOWS) : undefined;
    const usual = sim.deployment.tiers[reader.tier]!.overflow;
    const policy = overflow ?? (terms.delivery === 'latest' && usual === 'dropOldest' ? 'latest' : usual);
    // A slow subscriber with `block` holds up everything behind it, including changes of status.
    if (reader.isSlow && policy === 'block') sim.model.delayStatus(sim.troubleEndsAt + DETECTION - sim.world.now);
    application.subscribe({ ...terms, overflow: policy }, overflow);
  }

  private table(): string {
    return TABLES[this.sim.world.dice.chance(0.75) ? 0 : 1]!;
  }

  private answer(): string {
    const { dice } = this.sim.world;
    return dice.chance(0.5) ? ANSWERS[0]! : dice.pick(ANSWERS);
  }

  trouble(trouble: Trouble): void {
    this.sim.world.trace(`trouble: ${trouble}`);
    this.sim.model.count(trouble);
    this.troubles[trouble]();
  }

  private readonly troubles: Record<Trouble, () => void> = {
    stall: () => {
      const { world, users } = this.sim;
      for (const { reader, application } of users)
        if (reader.isSlow) application.stalledUntil = world.now + world.dice.between(200, 2000);
    },
    break: () => {
      const { network, world } = this.sim;
      if (network.wires.size === 0) return;
      const wire = world.dice.pick([...network.wires]);
      const notice = world.dice.pick([1, 1, 800]);
      this.outage(`break between ${wire.dialler.name} and ${wire.acceptor.name}`, notice);
      network.break(wire, notice);
    },
    partition: () => {
      const { network, world } = this.sim;
      if (network.wires.size === 0) return;
      const { dialler, acceptor } = world.dice.pick([...network.wires]);
      const time = world.dice.between(100, 5000);
      this.outage(`partition between ${dialler.name} and ${acceptor.name}`, time);
      network.block(dialler.name, acceptor.name);
      world.later(time, () => network.unblock(dialler.name, acceptor.name, world.dice.chance(0.5)));
    },
    'dispatcher crash': () => this.restart(false),
    'dispatcher stop': () => this.restart(true),
    'provider crash': () => {
      const { world, providers } = this.sim;
      const [provider, time] = [world.dice.pick(providers), world.dice.between(10, 2000)];
      this.outage(`crash of ${provider.process.name}`, time);
      provider.crash(time);
    },
    'provider pause': () => {
      const { world, providers } = this.sim;
      const [provider, time] = [world.dice.pick(providers), world.dice.between(100, 6000)];
      this.outage(`pause of ${provider.process.name}`, time);
      provider.pause(time);
    },
    'provider failure': () => {
      this.sim.model.disturb('provider failure', ['table']);
      this.withFeed((feed) => feed.fail(this.sim.world.dice.chance(0.8)));
      this.recoverWithin(2000);
    },
    'source outage': () => {
      const { sources, world } = this.sim;
      sources.setState(sources.state === 'working' ? world.dice.pick(['stale', 'stale', 'silent']) : 'working');
    },
    'source gap': () => {
      if (this.sim.scenario.style !== 'declared') this.sim.model.disturb(LOSS, ['table']);
      for (let count = 0; count < 4; count++) this.sim.sources.change(this.table());
      this.withFeed((feed) => feed.skip());
    },
    'reload keep': () => {
      this.sim.model.disturb('changed retention');
      this.reload(drawKeep(this.sim.world.dice));
    },
    'reload limits': () => this.reload(drawLimits(this.sim.world.dice)),
    'reload cache': () => {
      this.sim.model.disturb('changed cache', ['answer']);
      this.reload({ cache: drawCache(this.sim.world.dice) });
    },
    'reload roles': () => {
      const { model, world, deployment } = this.sim;
      const { userRole, relayRole } = drawRoles(world.dice);
      const isForRelay = deployment.tiers.length > 1 && world.dice.chance(0.4);
      if (isForRelay) this.outage('change of a relay role', 0);
      else model.disturb(ROLE_CHANGE);
      this.reload(isForRelay ? { relayRole } : { userRole });
    },
    'reload timers': () => {
      const { model, world, scenario } = this.sim;
      model.delayStatus(STALE_AFTER + 1000);
      this.reload(drawTimers(world.dice, scenario.hasStaleAfter));
    },
    claims: () => {
      const { model, world, users } = this.sim;
      model.disturb(ROLE_CHANGE);
      world.dice.pick([...users]).claims = drawClaims(world.dice);
    },
    departure: () => {
      const { sim } = this;
      const { dice } = sim.world;
      dice.pick([...sim.users]).depart(dice.chance(0.5));
      this.join(sim.addUser(), 'table');
    },
  };

  /** Announces a fault that lasts for `time` ms and may be detected only by a timeout. */
  outage(what: string, time: number): void {
    const { model, world, scenario } = this.sim;
    const recovery = time + DETECTION + (scenario.topology.includes('cluster') ? LEASE : 0);
    world.trace(`${what} for ${time} ms`);
    model.disturb('outage');
    model.delayStatus(recovery);
    this.recoverWithin(recovery);
  }

  private recoverWithin(ms: number): void {
    this.recoveredAt = Math.max(this.recoveredAt, this.sim.world.now + ms);
  }

  private restart(isGraceful: boolean): void {
    const { world, deployment } = this.sim;
    const [host, time] = [world.dice.pick(deployment.hosts), world.dice.between(10, 2000)];
    this.outage(`restart of ${host.name}`, time + 1000);
    if (isGraceful) this.sim.model.prolongReload(host.tier, DETECTION);
    deployment.restart(host, isGraceful, time);
  }

  private withFeed(act: (feed: TableFeed) => void): void {
    const { world, providers } = this.sim;
    const { process, handlers } = world.dice.pick(providers);
    if (process.alive && !process.paused && handlers.feeds.size > 0) act(world.dice.pick([...handlers.feeds]));
  }

  private reload(change: Partial<Options>): void {
    const { world, deployment, model } = this.sim;
    const tier = world.dice.between(0, deployment.tiers.length - 1);
    const options = { ...deployment.tiers[tier]!, ...change };
    if (tier === 0 && this.sim.scenario.style === 'declared') options.keep = 'lastPerKey';
    world.trace(`reload of tier ${tier}: ${describe(options)}`);
    // A dispatcher that is shutting down keeps its configuration until it exits.
    const isStopping = deployment.hosts.some(({ isRestarting, process }) => isRestarting && process.alive);
    model.configure(tier, settingsOf(options), isStopping ? DETECTION : RELOAD_WITHIN);
    deployment.reload(tier, options, RELOAD_WITHIN);
  }
}
