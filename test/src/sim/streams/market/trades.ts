import type { Subscription } from '@trunkline/publisher/core';
import { LEASE } from '../../tiers.js';
import type { User } from '../participants.js';
import type { StreamSimulation } from '../simulation.js';
import type { Market, Vendor } from './market.js';
import { LARGEST_RING, TRADES } from './scenario.js';
import { TradeModel, type TradeView } from './trade-model.js';

/** Time in which a client whose link has returned reconnects and resumes, in milliseconds. */
const RESUME_WITHIN = 3000;
const LONGEST_RESTART = 1200;

/** One stream of trades, with its handlers, its readers and the events that interrupt it. */
export class Trades {
  private readonly model: TradeModel;
  private readonly sim: StreamSimulation;
  private readonly runs = new Set<{ vendor: Vendor; send(n: number): void }>();
  private readonly readers = new Map<User, TradeView>();
  /** The vendor that has lost its feed. */
  private down: Vendor | undefined = undefined;

  constructor(
    private readonly market: Market,
    private readonly stream: number,
  ) {
    this.sim = market.sim;
    this.model = new TradeModel(market.referee, this.sim.scenario.sendHandler === 'all' ? 2 : 1);
  }

  /** Like the manual's handler, a run reports the holes within its own numbers. A later one may be slow to connect. */
  serve(vendor: Vendor, subscription: Subscription): () => void {
    const { model, sim } = this;
    sim.world.trace(`${vendor.process.name} runs trades ${this.stream}`);
    const isLater = model.startRun();
    let isStarting = true;
    let wasDown = false;
    const startedAt = sim.world.now;
    const connectsAt = startedAt + (isLater ? sim.world.dice.pick([0, 500]) : 0);
    let previous = model.newest;
    const send = (n: number) => {
      if (subscription.over) return;
      wasDown ||= this.down === vendor;
      if (this.down === vendor) return void subscription.stale('the feed is down');
      if (sim.world.now < connectsAt) {
        previous = n;
        for (const view of this.readers.values()) model.missedWhileConnecting(view, n, startedAt);
        return;
      }
      if (isStarting || wasDown) model.interrupt();
      isStarting = false;
      wasDown = false;
      if (n !== previous + 1) {
        model.interrupt();
        subscription.gap();
      }
      previous = n;
      model.sent(n);
      subscription.respond(n, { tag: n % 2 === 0 ? 'even' : 'odd', key: n % 5 === 0 ? 'rare' : 'common' });
    };
    const run = { vendor, send };
    this.runs.add(run);
    return () => this.runs.delete(run);
  }

  private join(tier?: number): TradeView {
    const { model, sim, stream } = this;
    const { world } = sim;
    const user = sim.connect(tier, 'user');
    const tiers = this.market.scenario.tiers.slice(0, user.reader.tier + 1);
    const rings = tiers.map(({ ring, state }) => (state === undefined ? ring : 1));
    const isSparse = tiers.some(({ state }) => state === 'lastPerKey');
    const view = model.open(user.reader.name, Math.max(...rings), world.dice.pick([1, 1, 2]), isSparse);
    if (tiers.at(-1)!.state !== undefined) sim.model.count('readers of trades that an edge retains as a state');
    const options = { params: { stream }, ...(view.step === 2 && { filter: 'tag == "even"' }) };
    const subscription = user.application.client.subscribe(TRADES, options, (message) => {
      world.trace(`${view.name} trade ${message.text()} at ${message.sequence}${message.snapshot ? ' kept' : ''}`);
      sim.model.count('messages');
      // An edge's table deletes the keys that a new run does not send.
      if (isSparse && message.removed) return;
      model.message(view, message.json() as number);
    });
    subscription.on('state', (state) => {
      world.trace(`${view.name} ${state}`);
      if (state === 'live') model.live(view);
    });
    subscription.on('gap', ({ count, first, last, reason }) => {
      world.trace(`${view.name} gap of ${count}, ${first} to ${last}: ${reason}`);
      model.gap(view);
    });
    this.readers.set(user, view);
    return view;
  }

  private async trade(count: number, interval = 200): Promise<void> {
    const { world } = this.sim;
    for (let done = 0; done < count; done++) {
      const n = ++this.model.newest;
      world.trace(`trade ${n}`);
      for (const { vendor, send } of this.runs) world.later(0, () => send(n), vendor.process);
      await this.market.wait(interval);
    }
  }

  /** Trades until all readers receive something new, which reveals a hole at the end of their numbers. */
  private async catchUp(): Promise<void> {
    const { newest } = this.model;
    const lagging = () => [...this.readers.values()].find((view) => view.newest <= newest);
    for (let count = 0; count < 75 && lagging() !== undefined; count++) await this.trade(1);
    if (lagging() !== undefined) this.market.referee.fail('events', `${lagging()!.name} receives no trades`);
  }

  private async joinLate(): Promise<TradeView[]> {
    const views = this.sim.scenario.tiers.map((_, tier) => this.join(tier));
    await this.market.wait(this.market.referee.propagation);
    await this.catchUp();
    return views;
  }

  /** Interrupts the stream, sometimes before its first trade, and checks the readers that stay, resume and join. */
  async run(episode: 'restart' | 'failover' | 'faults'): Promise<void> {
    const { sim, market, model } = this;
    const { dice } = sim.world;
    sim.world.trace(`trades ${this.stream}: ${episode}`);
    // Few readers leave some relays and nodes to join late themselves.
    for (let count = dice.between(1, 3); count > 0; count--) this.join();
    await market.wait(2000);
    await this.trade(dice.pick([0, 3, 3, 10]), 50);
    if (dice.chance(0.6)) this.disconnect(dice.pick([...this.readers.keys()]));
    await this[episode]();
    await this.catchUp();
    await this.joinLate();
    await market.wait(Math.max(RESUME_WITHIN, model.disturbedUntil + 1 - sim.world.now));
    await this.trade(LARGEST_RING, 0);
    await market.wait(market.referee.propagation + 1);
    for (const view of await this.joinLate())
      if (view.ring > 0 && !model.maySpanLoss(view)) sim.model.count('snapshots of events that must be whole');
    for (const user of this.readers.keys()) user.depart(true);
  }

  private disconnect(user: User): void {
    const { network, world, deployment } = this.sim;
    const time = world.dice.between(100, 2500);
    world.trace(`${user.reader.name} is away for ${time} ms`);
    this.readers.get(user)!.awayUntil = world.now + time + RESUME_WITHIN;
    for (const wire of [...network.wires]) if (wire.dialler === user.process) network.break(wire, 1);
    for (const { name } of deployment.hosts) {
      network.block(user.process.name, name);
      world.later(time, () => network.unblock(user.process.name, name, true));
    }
  }

  private async restart(): Promise<void> {
    const { providers, world, scenario } = this.sim;
    const crashing = world.dice.some(providers, 0.8);
    for (const provider of crashing) provider.crash(world.dice.between(10, LONGEST_RESTART));
    // The nodes lose and regain their only offers one by one, and the stream can move with each change. A new owner
    // "waits up to `lease` for the provider to confirm the cancellation" (internals/cluster.md).
    if (crashing.length === providers.length && scenario.topology.includes('cluster') && !scenario.hasStaticProviders)
      this.model.disturbedUntil = world.now + LONGEST_RESTART + LEASE;
    // A merged stream has a gap when it notices a provider's loss, and another when a static one's outage ends.
    if (scenario.sendHandler === 'all')
      for (let count = crashing.length * (scenario.hasStaticProviders ? 2 : 1); count > 0; count--)
        this.model.expectLoss(LONGEST_RESTART + RESUME_WITHIN);
    await this.trade(8);
  }

  private async failover(): Promise<void> {
    this.down = [...this.runs][0]?.vendor;
    await this.trade(this.sim.world.dice.between(1, 9));
    this.down = undefined;
  }

  private async faults(): Promise<void> {
    const { world, events, scenario } = this.sim;
    const { dice } = world;
    for (let count = dice.between(1, 4); count > 0; count--) {
      events.trouble(dice.pick(scenario.troubles));
      this.model.disturbedUntil = events.recoveredAt;
      await this.trade(dice.between(0, 6));
      if (dice.chance(0.5)) this.join();
    }
  }
}
