import type { Dice } from '../../support/simulated-runtime.js';
import { TOPOLOGIES } from '../tiers.js';
import { drawMarket, FAULTS, type MarketScenario } from './market/scenario.js';
import { type Claims, FILTERS, type Filter, type Kind, NO_FILTER, ROLE_FILTERS, type Settings } from './model.js';
import { CODES, DESKS, KEYS } from './stage.js';

/** The events that a run may contain in addition to changes, joins and calls. */
export const TROUBLES = [
  'stall',
  'break',
  'partition',
  'dispatcher crash',
  'dispatcher stop',
  'provider crash',
  'provider pause',
  'provider failure',
  'source outage',
  'source gap',
  'reload keep',
  'reload limits',
  'reload cache',
  'reload roles',
  'reload timers',
  'claims',
  'departure',
] as const;
export type Trouble = (typeof TROUBLES)[number];

/**
 * How the providers of a run are written:
 * - `careful` ones retry every response, and mark the end of their keys soon.
 * - `careless` ones ignore the result of `respond`, and send their keys in a plain loop before they return.
 * - `slow` ones pause or hang in the middle of their keys.
 * - `late` ones mark the end of their keys only after `loadWait`.
 * - `declared` ones use `provideTable`, and have their own range of seeds.
 */
export const STYLES = ['careful', 'careless', 'slow', 'late'] as const;
export type Style = (typeof STYLES)[number] | 'declared';

export const OVERFLOWS = ['dropOldest', 'latest', 'disconnect', 'block'] as const;
export const STALE_AFTER = 1500;
/** A window or outbox of this size holds about six responses. */
export const SMALL = 1500;
export const LARGE = 1 << 20;
/** The number of streams and subscribers to which the visit service and the visitor role are limited. */
export const VISIT_LIMIT = 2;

/** The options of one tier, which are the same on all nodes of a cluster. */
export interface Options {
  readonly keep: Settings['keep'];
  /** The number of keys or responses to retain. */
  readonly size: number;
  readonly maxKept: number;
  readonly answerKeep: string | object;
  readonly cache: number;
  readonly retry: boolean;
  readonly linger: number;
  readonly staleAfter: number;
  /** The default overflow policy, which also applies to the next tier. */
  readonly overflow: (typeof OVERFLOWS)[number];
  readonly delta?: boolean;
  readonly loadWait?: string;
  readonly failoverAfter?: number;
  readonly outbox: number;
  readonly receiveWindow: number;
  readonly userRole: Filter;
  readonly relayRole: Filter;
}

export interface Scenario {
  readonly topology: keyof typeof TOPOLOGIES;
  readonly tiers: readonly Options[];
  readonly troubles: readonly Trouble[];
  readonly sendHandler: string;
  readonly providers: number;
  readonly hasStaticProviders: boolean;
  readonly hasStaleAfter: boolean;
  readonly patience: number;
  readonly style: Style;
  /** Whether values are large enough for deltas, and most users connect by WebSocket, some over slow links. */
  readonly hasPages: boolean;
  readonly market?: MarketScenario;
}

/** The seeds from this one on have pages. */
export const FIRST_PAGE_SEED = 100_001;

/** The seeds from this one on have providers that use `provideTable`. */
export const FIRST_DECLARED_SEED = 200_001;

/** The seeds from this one on have two providers, source outages and `failoverAfter`. */
export const FIRST_STANDBY_SEED = 300_001;

/** The seeds from this one on have trades and quotes from two providers, with `serves`, `staleAfter` and `failoverAfter`. */
export const FIRST_MARKET_SEED = 400_001;

export function drawScenario(dice: Dice, seed: number): Scenario {
  if (seed >= FIRST_MARKET_SEED) {
    const { tiers, ...rest } = drawScenario(dice, FIRST_STANDBY_SEED);
    // An overflow would excuse the gaps that these seeds count.
    const plain = { outbox: LARGE, receiveWindow: LARGE, userRole: NO_FILTER, relayRole: NO_FILTER };
    return {
      ...rest,
      troubles: dice.some(FAULTS, 0.4),
      tiers: tiers.map((tier) => ({ ...tier, ...plain, overflow: 'dropOldest' })),
      market: drawMarket(dice, tiers.length),
    };
  }
  if (seed >= FIRST_STANDBY_SEED) {
    const { tiers, troubles, ...rest } = drawScenario(dice, dice.pick([1, FIRST_DECLARED_SEED]));
    return {
      ...rest,
      providers: 2,
      troubles: [...new Set([...troubles, 'source outage' as const])],
      tiers: tiers.map((tier) => ({ ...tier, failoverAfter: dice.pick([100, 1000]) })),
    };
  }
  if (seed < FIRST_DECLARED_SEED) return draw(dice, seed >= FIRST_PAGE_SEED);
  const { tiers, sendHandler, ...rest } = draw(dice, dice.chance(0.2));
  return {
    ...rest,
    style: 'declared',
    // The shortest wait reveals any load that still depends on it.
    tiers: tiers.with(0, { ...tiers[0]!, keep: 'lastPerKey', loadWait: dice.pick(['0s', '3s']) }),
    // With `all`, no provider states the whole table.
    sendHandler: sendHandler === 'all' ? 'failover' : sendHandler,
  };
}

function draw(dice: Dice, hasPages: boolean): Scenario {
  const topology = dice.pick([...(Object.keys(TOPOLOGIES) as Scenario['topology'][]), 'single', 'relay'] as const);
  const style = dice.pick(STYLES);
  const isTight = dice.chance(style === 'careless' ? 0.6 : 0.3);
  const hasStaleAfter = dice.chance(0.3);
  const hasRoles = dice.chance(0.6);
  const tiers = Array.from({ length: TOPOLOGIES[topology].relays + 1 }, () => ({
    ...drawKeep(dice),
    ...drawLimits(dice),
    ...drawTimers(dice, hasStaleAfter),
    ...(hasRoles ? drawRoles(dice) : { userRole: NO_FILTER, relayRole: NO_FILTER }),
    cache: drawCache(dice),
    overflow: dice.chance(0.6) ? OVERFLOWS[0] : dice.pick(OVERFLOWS),
    // The responses of pages are twice as large. With `disconnect`, a smaller outbox would never take their state.
    outbox: isTight && dice.chance(0.7) ? SMALL * (hasPages ? 2 : 1) : LARGE,
    receiveWindow: dice.chance(isTight ? 0.6 : 0.15) ? SMALL : LARGE,
    ...(hasPages && { delta: dice.chance(0.85) }),
  }));
  return {
    topology,
    tiers,
    // Few kinds of trouble per run, so that one kind does not excuse the faults that another provokes.
    troubles: dice.chance(0.08) ? ['source gap'] : dice.some(TROUBLES, dice.pick([0.05, 0.15, 0.4])),
    sendHandler: dice.pick(['failover', 'failover', 'roundRobin', 'hash', 'all']),
    providers: dice.between(1, 2),
    hasStaticProviders: dice.chance(0.4),
    hasStaleAfter,
    patience: dice.pick([0, 5000]),
    style,
    hasPages,
  };
}

export const drawKeep = (dice: Dice) => ({
  keep: dice.chance(0.7) ? 'lastPerKey' : dice.pick<Settings['keep']>(['none', 'last', 'ring']),
  answerKeep: dice.pick(['none', 'none', 'none', 'last', 'lastPerKey', { ring: 3 }]),
});

export const drawLimits = (dice: Dice) => ({
  size: dice.chance(0.08) ? 3 : dice.pick([KEYS.length, 50, 100]),
  maxKept: dice.chance(0.04) ? 1024 : dice.pick([LARGE, 2 * LARGE]),
});

export const drawCache = (dice: Dice) => dice.pick([0, 0, 300, 2000]);

export const drawTimers = (dice: Dice, hasStaleAfter: boolean) => ({
  retry: dice.chance(0.5),
  linger: dice.pick([0, 0, 300, 3000]),
  staleAfter: hasStaleAfter && dice.chance(0.7) ? STALE_AFTER : 0,
});

export const drawRoles = (dice: Dice) => ({
  userRole: dice.chance(0.85) ? dice.pick(ROLE_FILTERS) : NO_FILTER,
  relayRole: dice.chance(0.3) ? dice.pick(FILTERS) : NO_FILTER,
});

export const drawClaims = (dice: Dice): Claims => ({ desk: dice.pick(DESKS), keys: dice.some(KEYS, 0.5) });

export function settingsOf(options: Options): Settings {
  const { keep, size, maxKept, staleAfter, cache, userRole, relayRole } = options;
  const keepsRows = options.answerKeep === 'lastPerKey';
  const evicts = keep === 'lastPerKey' && (size < KEYS.length || maxKept < LARGE);
  const failsOver = options.failoverAfter !== undefined;
  const isState = (mode: unknown) => mode === 'last' || mode === 'lastPerKey';
  const events: Kind[] = isState(keep) ? [] : ['table'];
  if (!isState(options.answerKeep) && cache === 0) events.push('answer');
  return {
    keep,
    events,
    evicts,
    failsOver,
    overflowsOnFailover: failsOver && options.outbox < LARGE,
    staleAfter: staleAfter || Infinity,
    caches: cache > 0,
    keepsRows,
    userRole,
    relayRole,
  };
}

export function describe({ userRole, relayRole, ...options }: Options): string {
  return JSON.stringify({ ...options, userRole: userRole.text, relayRole: relayRole.text });
}

/** Returns the `services` of a configuration file. */
export function servicesOf(options: Options, providers: unknown, sendHandler = 'failover'): object[] {
  const { keep, size, maxKept } = options;
  const common = {
    providers,
    overflow: [options.overflow, ...OVERFLOWS.filter((each) => each !== options.overflow)],
    linger: `${options.linger}ms`,
    retry: options.retry && { initialDelay: '200ms', maxDelay: '1s' },
    resendAfter: '500ms',
    resendCap: '2s',
    delta: options.delta ?? false,
  };
  return [
    {
      ...common,
      code: CODES.table,
      sendHandler,
      keep: keep === 'lastPerKey' || keep === 'ring' ? { [keep]: size } : keep,
      limits: { maxKept },
      ...(options.loadWait !== undefined && { loadWait: options.loadWait }),
      ...(options.failoverAfter !== undefined && { failoverAfter: `${options.failoverAfter}ms` }),
      staleAfter: `${options.staleAfter}ms`,
    },
    {
      ...common,
      code: CODES.answer,
      // With `all`, subscribers receive the rows of several runs by design.
      sendHandler: sendHandler === 'all' ? 'failover' : sendHandler,
      keep: options.answerKeep,
      cache: `${options.cache}ms`,
      deadline: options.cache > 0 ? '1h' : '0s',
    },
    {
      ...common,
      code: CODES.visit,
      linger: '5s',
      limits: { maxStreams: VISIT_LIMIT, maxSubscribers: VISIT_LIMIT },
    },
  ];
}

/** Returns the `access.roles` of a configuration file. */
export function rolesOf({ userRole, relayRole }: Options): object {
  const filtered = ({ text }: Filter) => ({ subscribe: 'all', groups: 'all', ...(text !== '' && { filter: text }) });
  return {
    provider: { provide: 'all' },
    user: filtered(userRole),
    relay: filtered(relayRole),
    visitor: {
      subscribe: [CODES.visit],
      limits: { maxSessions: VISIT_LIMIT, maxSubscriptions: VISIT_LIMIT, maxStreams: VISIT_LIMIT },
    },
  };
}
