import type { ProvidedTable, Subscription } from '@trunkline/publisher/core';
import type { StreamSimulation } from '../simulation.js';
import type { Market, Vendor } from './market.js';
import { QuoteModel } from './quote-model.js';
import { QUOTE_KEYS, QUOTES, QUOTES_STALE_AFTER } from './scenario.js';

// All times are in virtual milliseconds.
const TICK = 400;
/** Long enough for the stream to return to each provider. */
const FREEZE_TIME = 16_000;
/** `staleAfter`, `failoverAfter`, the longest backoff and a slow load. */
const RECOVER_WITHIN = 7000;

/** A `quiet` feed has only heartbeats, a `frozen` one has nothing, and one that is `down` reports an outage. */
type FeedState = 'working' | 'quiet' | 'frozen' | 'down';

/** What a handler does with its subscription or table. */
interface Outlet {
  send(price: number, isFirst: boolean): void;
  confirm(price: number): void;
  stale(): void;
}

interface Reader {
  readonly name: string;
  state(): string;
  price(): unknown;
}

/** One stream of quotes from two providers, whose handlers begin with their feed's last price, however old that is. */
export class Quotes {
  private readonly model: QuoteModel;
  private readonly sim: StreamSimulation;
  private readonly feeds = [0, 1].map(() => ({ state: 'working' as FeedState, price: 0 }));
  private readonly runs = new Set<{ vendor: Vendor; tick(): void }>();
  private readonly readers: Reader[] = [];
  private price = 0;

  constructor(private readonly market: Market) {
    this.sim = market.sim;
    this.model = new QuoteModel(market.referee, QUOTES_STALE_AFTER);
  }

  serve(vendor: Vendor, subscription: Subscription): () => void {
    const isTable = this.market.scenario.shape !== 'value';
    if (this.sim.world.dice.chance(0.5)) subscription.live();
    return this.follow(vendor, {
      send(price, isFirst) {
        for (const key of isTable ? QUOTE_KEYS : ['']) subscription.respond(price, { key });
        if (isTable && isFirst) subscription.loaded();
      },
      confirm: () => subscription.live(),
      stale: () => subscription.stale('the feed is down'),
    });
  }

  serveTable(vendor: Vendor, table: ProvidedTable): () => void {
    const send = (price: number) => void table.replace(QUOTE_KEYS.map((key) => [key, price] as const));
    return this.follow(vendor, { send, confirm: send, stale: () => table.stale('the feed is down') });
  }

  private follow(vendor: Vendor, outlet: Outlet): () => void {
    const { model } = this;
    const { world } = this.sim;
    const feed = this.feeds[vendor.index]!;
    let phase: 'connecting' | 'loading' | 'loaded' = 'connecting';
    const tick = () => {
      if (!this.runs.has(run) || phase === 'connecting') return;
      if (feed.state === 'down') {
        outlet.stale();
        model.reportedOutage(vendor.index);
      } else if (phase === 'loading') {
        phase = 'loaded';
        outlet.send(feed.price, true);
        model.loaded(vendor.index);
      } else if (feed.state !== 'frozen') {
        if (feed.state === 'quiet') outlet.confirm(feed.price);
        else outlet.send(feed.price, false);
        model.heard(vendor.index);
      }
    };
    const load = () => {
      phase = 'loading';
      tick();
    };
    const run = { vendor, tick };
    this.runs.add(run);
    const delay = world.dice.pick([0, 30, 1000]);
    world.trace(`${vendor.process.name} runs quotes, and loads after ${delay} ms`);
    if (delay === 0) load();
    else world.later(delay, load, vendor.process);
    return () => this.runs.delete(run);
  }

  private join(tier?: number): void {
    const { world } = this.sim;
    const { reader, application } = this.sim.connect(tier, 'user');
    const { name } = reader;
    const changed = (state: string) => {
      world.trace(`${name} ${state}`);
      this.model.check(name, state);
    };
    if (this.market.scenario.shape !== 'value' && world.dice.chance(0.5)) {
      const table = application.client.table(QUOTES);
      table.on('status', changed);
      this.readers.push({ name, state: () => table.status, price: () => table.get(QUOTE_KEYS[0]!) });
      return;
    }
    let price: unknown;
    const subscription = application.client.subscribe(QUOTES, {}, (message) => {
      price = message.removed ? undefined : message.json();
    });
    subscription.on('state', changed);
    this.readers.push({ name, state: () => subscription.state, price: () => price });
  }

  private async tick(): Promise<void> {
    if (this.feeds.some(({ state }) => state === 'working')) this.price++;
    for (const feed of this.feeds) if (feed.state === 'working' || feed.state === 'quiet') feed.price = this.price;
    for (const { vendor, tick } of this.runs) this.sim.world.later(0, tick, vendor.process);
    await this.market.wait(TICK);
    for (const { name, state } of this.readers) this.model.check(name, state());
  }

  /** Sets the feed of the provider that has the stream, and that of the other. */
  private setFeeds(current: FeedState, other: FeedState): void {
    const serving = [...this.runs].at(-1)?.vendor.index ?? 0;
    for (const [index, feed] of this.feeds.entries()) feed.state = index === serving ? current : other;
    this.sim.world.trace(`the feeds are ${this.feeds.map(({ state }) => state).join(' and ')}`);
  }

  /** With one healthy feed, every reader must become live with the current price, and stay so. */
  private async recover(): Promise<void> {
    const { referee } = this.market;
    for (let time = 0; time < RECOVER_WITHIN + 2 * QUOTES_STALE_AFTER; time += TICK) {
      await this.tick();
      const lagging = this.readers.find(({ state, price }) => state() !== 'live' || price() !== this.price);
      if (lagging !== undefined && time >= RECOVER_WITHIN)
        referee.fail('live', `${lagging.name} is ${lagging.state()} with quote ${lagging.price()} of ${this.price}`);
    }
  }

  async run(): Promise<void> {
    const { world, model, users } = this.sim;
    const { dice } = world;
    model.count(`quotes: ${this.market.scenario.shape}`);
    for (let count = dice.between(1, 3); count > 0; count--) this.join();
    for (let count = 0; count < 8; count++) await this.tick();
    for (const fault of dice.shuffle(['both', dice.pick(['both', 'frozen', 'down', 'down'] as const)] as const)) {
      if (fault === 'both') await this.freeze();
      else this.setFeeds(fault, 'working');
      await this.recover();
      model.count(`recoveries from ${fault === 'both' ? 'a frozen feed' : 'the fault of one feed'}`);
    }
    for (const user of users) user.depart(true);
  }

  /** Freezes both feeds while further readers join, and then lets one of them continue. */
  private async freeze(): Promise<void> {
    const { dice } = this.sim.world;
    this.setFeeds('frozen', 'frozen');
    for (let time = 0; time < FREEZE_TIME; time += TICK) {
      if (dice.chance(0.05)) this.join();
      await this.tick();
    }
    const state = dice.pick(['working', 'quiet'] as const);
    // A heartbeat confirms the price that the run has sent, so a feed that is behind has to send the current one.
    const next = this.feeds.every(({ price }) => price === this.price) ? state : 'working';
    if (dice.chance(0.5)) this.setFeeds(next, 'frozen');
    else this.setFeeds('frozen', next);
  }
}
