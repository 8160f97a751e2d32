import { Provider } from '@trunkline/publisher/core';
import { SimProcess, type SimulatedRuntime } from '../support/simulated-runtime.js';
import { addressesOf, type Tiers } from './tiers.js';

export interface ProviderSetup {
  readonly name: string;
  /** Whether the provider connects to every node of a cluster. */
  readonly everywhere: boolean;
  serve(provider: Provider, process: SimProcess): void;
}

/** A provider process at tier 0, across all its restarts. */
export class TierProvider {
  process!: SimProcess;
  private provider: Provider | undefined;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly tiers: Tiers,
    private readonly setup: ProviderSetup,
  ) {
    this.start();
  }

  private start(): void {
    const { world, tiers, setup } = this;
    const [process, provider] = [new SimProcess(world, setup.name, {}), new Provider()];
    [this.process, this.provider] = [process, provider];
    provider.on('error', (error) => world.fail(error));
    setup.serve(provider, process);
    const addresses = addressesOf(tiers.topology, 0);
    const [first, ...others] = setup.everywhere ? addresses.map((address) => [address]) : [addresses];
    provider.attach(tiers.connect(process, first!));
    for (const other of others) provider.offerAt(tiers.connect(process, other));
  }

  get isServing(): boolean {
    return this.provider !== undefined;
  }

  restart(isGraceful: boolean, downtime: number): void {
    const { process, provider, world } = this;
    if (provider === undefined || process.paused) return;
    this.provider = undefined;
    const kill = () => {
      process.kill();
      world.later(downtime, () => this.start());
    };
    if (isGraceful) provider.stop().then(kill, (error) => world.fail(error));
    else kill();
  }
}
