// The choices of a seed. All times are in virtual milliseconds.
import type { Dice } from '../../support/simulated-runtime.js';

export const [QUEUE, DEAD] = [4001, 4002];
/** Time after which a dispatcher gives up a silent peer. */
export const PATIENCE = 4000;
export const SHORT_TIMEOUT = 600;
/** The jobs of this key fail until the healthy keys have recovered from the trouble. */
export const BLOCKED = 'blocked';
export const REGIONS = ['eu', 'us'];

/** These cost no run its message. */
const HARMLESS = [
  'worker stop',
  'group pause',
  'reload',
  'unordered interval',
  'removal',
  'redrive',
  'skipped burst',
  'slow disk',
  'failed commits',
  'failed reads',
  'full disk',
] as const;
const DISTURBING = [
  'worker crash',
  'worker pause',
  'dispatcher crash',
  'crash during a commit',
  'dispatcher stop',
  'dispatcher pause',
  'cut',
  'partition',
] as const;
export const TROUBLES = [...HARMLESS, ...DISTURBING];
export type Trouble = (typeof TROUBLES)[number];
export const isDisturbing = (trouble: Trouble): boolean => DISTURBING.some((each) => each === trouble);

export interface GroupPlan {
  /** Empty for a consumer without a group. */
  readonly name: string;
  /** The only tag that the group's filter passes. */
  readonly tag?: string;
}

const GROUPS: readonly GroupPlan[] = [{ name: 'all' }, { name: 'half', tag: 'common' }, { name: 'few', tag: 'rare' }];

export const TOPOLOGIES = ['single', 'cluster', 'replicated'] as const;

export function drawScenario(dice: Dice) {
  const topology = dice.pick(['single', 'single', ...TOPOLOGIES] as const);
  const storage = topology !== 'replicated' && dice.chance(0.2) ? 'memory' : 'disk';
  const rate = dice.chance(0.25) ? dice.pick([20, 100]) : undefined;
  // The queue retains its messages for such a consumer, which could otherwise miss them while it is disconnected.
  const hasLoner = dice.chance(0.15);
  const troubles = dice.some<Trouble>(dice.chance(0.2) ? HARMLESS : TROUBLES, dice.pick([0.2, 0.4]));
  if (troubles.some(isDisturbing)) troubles.push(dice.pick(['dispatcher crash', 'crash during a commit']));
  return {
    topology,
    storage,
    rate,
    hasLoner,
    troubles,
    groups: [...dice.some(GROUPS, 0.5), ...(hasLoner ? [{ name: '' }] : [])] as readonly GroupPlan[],
    keys: dice.pick([1, 3, 8]),
    hasRoles: dice.chance(0.3),
    hasDeadLetters: dice.chance(0.6),
    hasQueueTtl: dice.chance(0.2),
    /** Whether some handlers outlast `ackTimeout`. */
    hasTimeouts: dice.chance(0.4),
    failureChance: dice.pick([0.05, 0.3]),
    flush: dice.pick([2, 10, 60]),
    network: { delay: dice.pick([1, 5]), jitter: dice.pick([1, 10]), redial: dice.pick([20, 200]) },
  } as const;
}

export type Scenario = ReturnType<typeof drawScenario>;

/** Returns options of the queue for a start or a reload. */
export const drawOptions = (dice: Dice, { hasDeadLetters, hasQueueTtl, hasTimeouts }: Scenario): object => ({
  ackTimeout: hasTimeouts ? `${SHORT_TIMEOUT}ms` : dice.pick(['0s', '1h']),
  retry: { immediateRetries: dice.pick([0, 2]), initialDelay: dice.pick(['20ms', '200ms']), maxDelay: '500ms' },
  ...(hasDeadLetters && { deadLetter: DEAD, maxDeliveries: dice.pick([0, 2, 4]) }),
  ...(hasDeadLetters && hasQueueTtl && { messageTtl: '3s' }),
});
