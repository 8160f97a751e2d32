import type { Dice } from '../../../support/simulated-runtime.js';

export const TRADES = 4;
export const QUOTES = 5;
export const QUOTE_KEYS = ['bid', 'ask'];
export const QUOTES_STALE_AFTER = 1500;
export const LARGEST_RING = 30;

export const FAULTS = [
  'break',
  'partition',
  'dispatcher crash',
  'dispatcher stop',
  'provider crash',
  'provider pause',
] as const;

/** The state of a quote stream: a last value, or a table that is served with `provide` or with `provideTable`. */
export const SHAPES = ['value', 'marked table', 'declared table'] as const;

export const drawMarket = (dice: Dice, tiers: number) => ({
  shape: dice.pick(SHAPES),
  tiers: Array.from({ length: tiers }, (_, tier) => ({
    ring: dice.pick([0, 8, LARGEST_RING, LARGEST_RING]),
    hasStaleAfter: tier === 0 || dice.chance(0.5),
    /** An edge's `keep` for the trades, in place of the ring. */
    state: tier === 0 ? undefined : dice.pick([undefined, undefined, 'last', 'lastPerKey'] as const),
  })),
});

export type MarketScenario = ReturnType<typeof drawMarket>;

/** Returns the `services` of a tier. They have the providers, timers and `failoverAfter` of its table service. */
export function marketServices({ shape, tiers }: MarketScenario, tier: number, table: object): object[] {
  const { ring, hasStaleAfter, state } = tiers[tier]!;
  const { limits: _limits, loadWait: _loadWait, staleAfter: _staleAfter, ...common } = table as Record<string, unknown>;
  return [
    { ...common, code: TRADES, keep: state ?? (ring > 0 ? { ring } : 'none'), ...(tier === 0 && { serves: 'events' }) },
    {
      ...common,
      code: QUOTES,
      keep: shape === 'value' ? 'last' : 'lastPerKey',
      ...(hasStaleAfter && { staleAfter: `${QUOTES_STALE_AFTER}ms` }),
      // With `all`, `failoverAfter` has no effect.
      ...(common.sendHandler === 'all' && { sendHandler: 'failover' }),
    },
  ];
}
