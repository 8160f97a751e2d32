import type { Claims, CredentialTools } from '../../../../dispatcher/dist/access/access.js';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import type { SimulatedRuntime } from '../../support/simulated-runtime.js';
import { accessFor, DATE } from '../access.js';
import type { Network } from '../network.js';
import { limits } from '../scenario.js';
import { addressesOf, type Host, type Place, Tiers } from '../tiers.js';
import { marketServices } from './market/scenario.js';
import { type Options, rolesOf, type Scenario, servicesOf } from './scenario.js';

export const providerAddress = (index: number) => `tcp://127.0.0.1:730${index}`;

/** The dispatchers of a run, and the identity provider that they trust. */
export class Deployment {
  readonly tiers: Options[];
  private readonly dispatchers: Tiers;
  private readonly issued: Claims[] = [];
  private readonly relayToken = this.issue('relay', 'relay');
  private readonly credentials: CredentialTools = {
    sha256: (text) => text,
    keyText: () => '',
    hasKey: () => false,
    verify: async (token) => this.issued[Number(token.split('.')[1])]!,
  };

  constructor(
    world: SimulatedRuntime,
    network: Network,
    private readonly scenario: Scenario,
  ) {
    this.tiers = [...scenario.tiers];
    const { credentials } = this;
    const configuration = (place: Place) => this.configuration(place);
    this.dispatchers = new Tiers(world, network, { topology: scenario.topology, limits, credentials, configuration });
  }

  get hosts(): Host[] {
    return this.dispatchers.hosts;
  }

  addresses(tier: number): string[] {
    return addressesOf(this.scenario.topology, tier);
  }

  /** Returns a token. `until` is its expiry in virtual time. */
  issue(name: string, role: string, claims: object = {}, until?: number): string {
    const expires = until === undefined ? undefined : DATE + until;
    return `eyJ.${this.issued.push({ name, role, expires, readAll: () => ({ sub: name, ...claims }) }) - 1}.${name}`;
  }

  private configuration({ address, tier }: Place) {
    const { scenario } = this;
    const options = this.tiers[tier]!;
    const statics = Array.from({ length: scenario.providers }, (_, index) => providerAddress(index));
    const services =
      tier === 0
        ? servicesOf(options, scenario.hasStaticProviders ? statics : 'dynamic', scenario.sendHandler)
        : servicesOf(
            options,
            this.addresses(tier - 1).map((upstream) => relayTo(upstream, { token: this.relayToken })),
          );
    if (scenario.market !== undefined) services.push(...marketServices(scenario.market, tier, services[0]!));
    const { outbox, receiveWindow } = options;
    return configure(services, {
      listen: [address],
      drain: '500ms',
      session: { outbox, receiveWindow, heartbeat: '1s', patience: `${scenario.patience}ms` },
      access: accessFor(rolesOf(options), { clockTolerance: '1ms' }),
    });
  }

  restart(host: Host, isGraceful: boolean, downtime: number): void {
    this.dispatchers.restart(host, isGraceful, downtime);
  }

  reload(tier: number, options: Options, within: number): void {
    this.tiers[tier] = options;
    this.dispatchers.reload(tier, within);
  }

  /** Describes the first thing that a dispatcher still holds for subscribers. */
  leftover(): string | undefined {
    for (const { name, dispatcher } of this.hosts) {
      const { registry, core, peers } = dispatcher;
      const counts = {
        streams: registry.streamCount,
        lines: core.lines.size,
        filters: core.filters.size,
        sessions: [...peers.values()].filter(({ principal }) => principal.name.startsWith('user')).length,
        'retained bytes': core.memory.retained.bytes,
        'bytes for deltas': core.deltas.bytes,
      };
      for (const [what, count] of Object.entries(counts)) if (count !== 0) return `${name} has ${count} ${what}`;
    }
    return undefined;
  }
}
