import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import type { Dice } from '../../support/simulated-runtime.js';
import { addressesOf, type Place, TOPOLOGIES, type Topology } from '../tiers.js';

/** The ways to serve a call. Only the first is declared in the configuration. */
export const CODES = { declared: 1, provideCall: 2, provide: 3 } as const;
export type Style = keyof typeof CODES;
export const STYLES = Object.keys(CODES) as Style[];

/** The default of `drain`, in ms. A stop or a change of owner waits this long for running calls. */
export const DRAIN = 20_000;

/** The troubles that leave every run at its provider, and every caller at its dispatcher. */
export const MILD_TROUBLES = [
  'caller reset',
  'caller partition',
  'caller pause',
  'link reset',
  'link partition',
  'reload',
  'provider deployment',
] as const;

export const TROUBLES = [
  ...MILD_TROUBLES,
  'provider crash',
  'provider pause',
  'provider reset',
  'dispatcher crash',
  'dispatcher restart',
  'dispatcher pause',
] as const;
export type Trouble = (typeof TROUBLES)[number];

export const drawScenario = (dice: Dice) => ({
  topology: dice.pick(Object.keys(TOPOLOGIES) as Topology[]),
  concurrency: dice.pick([undefined, 16]),
  providers: dice.between(1, 2),
  /** Whether a provider connects to every node of a cluster. */
  everywhere: dice.chance(0.5),
  isMild: dice.chance(0.5),
});

export type Scenario = ReturnType<typeof drawScenario>;

/** An edge has one range. Each reload replaces an unused service. */
export function configurationOf({ topology, concurrency }: Scenario, { address, tier }: Place, reloads: number) {
  const services =
    tier > 0
      ? [{ code: '1-9', providers: addressesOf(topology, tier - 1).map((upstream) => relayTo(upstream)) }]
      : [
          { code: CODES.declared, serves: 'calls', deadline: '30s', ...(concurrency && { concurrency }) },
          { code: CODES.provideCall },
          { code: CODES.provide },
        ];
  return configure([...services, { code: 100 + reloads }], { listen: [address], drain: `${DRAIN}ms` });
}
