import type { Provider } from '@trunkline/publisher/core';
import type { SimProcess } from '../../../support/simulated-runtime.js';
import type { StreamSimulation } from '../simulation.js';
import { Quotes } from './quotes.js';
import { type MarketScenario, QUOTES, TRADES } from './scenario.js';
import type { Referee } from './trade-model.js';
import { Trades } from './trades.js';

const EPISODES = ['failover', 'restart', 'faults'] as const;

/** One process of one of the two providers. */
export interface Vendor {
  readonly index: number;
  readonly process: SimProcess;
}

/** Quotes and trades from two redundant providers, which replace the tables and answers of a run. */
export class Market {
  private readonly quotes: Quotes;
  private readonly trades: Trades[];

  constructor(
    readonly sim: StreamSimulation,
    readonly scenario: MarketScenario,
    readonly referee: Referee,
  ) {
    this.quotes = new Quotes(this);
    this.trades = EPISODES.map((_, stream) => new Trades(this, stream));
  }

  serve(provider: Provider, vendor: Vendor): void {
    const { quotes, trades, scenario } = this;
    provider.provide(TRADES, (request) =>
      trades[(request.params as { stream: number }).stream]!.serve(vendor, request),
    );
    if (scenario.shape === 'declared table') provider.provideTable(QUOTES, (table) => quotes.serveTable(vendor, table));
    else provider.provide(QUOTES, (request) => quotes.serve(vendor, request));
  }

  async run(): Promise<void> {
    await this.quotes.run();
    for (const [stream, episode] of EPISODES.entries()) await this.trades[stream]!.run(episode);
  }

  wait(ms: number): Promise<void> {
    const { world } = this.sim;
    return world.run(world.now + ms);
  }
}
