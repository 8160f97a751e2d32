// The choices of a seed. All times are in virtual milliseconds.
import type { Dice } from '../../support/simulated-runtime.js';

export const CODE = 1;
export const DEADLINE = 3000;
/** Time after which a dispatcher gives up a silent peer. */
export const PATIENCE = 6000;
/** Longer than the trouble and the recovery from it. */
export const LONG_TIMEOUT = 60_000;

const CALLER_LINKS = ['caller cut', 'caller partition', 'caller delay', 'caller pause'] as const;
const GRACEFUL = ['dispatcher stop', 'provider stop', 'reload'] as const;
export const TROUBLES = [
  ...CALLER_LINKS,
  ...GRACEFUL,
  'cut',
  'partition',
  'delay',
  'damaged batch',
  'dispatcher crash',
  'dispatcher pause',
  'provider crash',
  'provider close',
  'provider pause',
  'withdrawal',
  'removed service',
  'revoked permission',
  'other user',
  'eviction',
  'departure',
  'store cut',
  'store lag',
] as const;
export type Trouble = (typeof TROUBLES)[number];

/** Only the profile `any` permits an unknown outcome. */
export const PROFILES = { 'caller links': CALLER_LINKS, graceful: GRACEFUL, any: TROUBLES } as const;
type Profile = keyof typeof PROFILES;

export function drawScenario(dice: Dice) {
  const profile = dice.pick<Profile>(['caller links', 'graceful', 'any', 'any', 'any']);
  return {
    profile,
    troubles: dice.some<Trouble>(PROFILES[profile], profile === 'any' ? 0.25 : 0.6),
    nodes: profile === 'caller links' ? 1 : dice.pick([1, 3]),
    providers: dice.pick([1, 1, 2, 3]),
    hasStaticProviders: dice.chance(0.3),
    tokenLife: profile === 'any' && dice.chance(0.3) ? 2000 : undefined,
  } as const;
}

/** Follows from the seed, so that the other choices of a seed do not depend on it. */
export const repeatsOf = (seed: number) => (['plain', 'plain', 'marked', 'idempotent'] as const)[seed % 4]!;

export type Scenario = ReturnType<typeof drawScenario>;

/** Returns the options of the service that a reload may change. A limit can refuse a resend, whose outcome is then unknown. */
export const drawOptions = (dice: Dice, { profile }: Scenario): object => ({
  ...(dice.chance(0.7) && { concurrency: dice.pick([1, 2, 8]) }),
  maxWait: dice.pick(['300ms', '2s', '5s']),
  sendHandler: dice.pick(['failover', 'roundRobin', 'hash']),
  limits: profile === 'any' ? dice.pick([{}, {}, { maxStreams: 5 }, { maxSubscribers: 5 }]) : {},
});
