import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import type { Dice } from '../../support/simulated-runtime.js';
import { addressesOf, type Place, TOPOLOGIES, type Topology } from '../tiers.js';

export const CODES = { value: 1, events: 2, table: 3 } as const;
export type Kind = keyof typeof CODES;
export const KINDS = Object.keys(CODES) as Kind[];

export const TROUBLES = [
  'provider crash',
  'provider deployment',
  'provider pause',
  'dispatcher crash',
  'dispatcher restart',
  'dispatcher pause',
  'reset',
  'partition',
  'reload',
  'outage',
  'exception',
  'thin link',
] as const;
export type Trouble = (typeof TROUBLES)[number];

/** The ways to state that a service has events. */
export const EVENT_OPTIONS = {
  'only a code': {},
  ring: { keep: { ring: 30 } },
  declared: { serves: 'events' },
  'declared ring': { serves: 'events', keep: { ring: 30 } },
} as const;

/** The ways in which a handler completes a table. */
export const TABLE_STYLES = ['replace', 'loaded', 'return'] as const;

export const drawScenario = (dice: Dice) => ({
  topology: dice.pick(Object.keys(TOPOLOGIES) as Topology[]),
  events: dice.pick(Object.keys(EVENT_OPTIONS) as (keyof typeof EVENT_OPTIONS)[]),
  table: dice.pick(TABLE_STYLES),
  providers: dice.between(1, 2),
  /** Whether a provider connects to every node of a cluster. */
  everywhere: dice.chance(0.5),
});

export type Scenario = ReturnType<typeof drawScenario>;

export const declaresEvents = ({ events }: Scenario): boolean => 'serves' in EVENT_OPTIONS[events];

/** A central service has no option but its kind, and an edge has one range. Each reload replaces an unused service. */
export function configurationOf({ topology, events }: Scenario, { address, tier }: Place, reloads: number) {
  const services =
    tier > 0
      ? [{ code: '1-9', providers: addressesOf(topology, tier - 1).map((upstream) => relayTo(upstream)) }]
      : [
          { code: CODES.value, keep: 'last' },
          { code: CODES.events, ...EVENT_OPTIONS[events] },
          { code: CODES.table, keep: 'lastPerKey' },
        ];
  return configure([...services, { code: 100 + reloads }], { listen: [address] });
}
