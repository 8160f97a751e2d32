import type { Configuration, Keep, Overflow, ServiceDefinition } from '@trunkline/dispatcher/internal';
import type { SessionLimits } from '@trunkline/proto';
import { kindOf } from '../../../dispatcher/dist/config/service-kind.js';
import { rateDefaults } from '../../../dispatcher/dist/options/tables/access.js';
import { Dice } from '../support/simulated-runtime.js';
import type { NetworkTimes } from './network.js';

export const DISPATCHER = 'dispatcher';
export const ADDRESS = 'sim://dispatcher';
/** An address without a listener. */
export const NOWHERE = 'sim://nowhere';
export const UNAUTHENTICATED_PEER = 'stranger';
export const TOKEN = 'token of the simulation';

export const FAULTS = [
  'break',
  'partition',
  'loss',
  'double',
  'spike',
  'subscriberCrash',
  'providerCrash',
  'pause',
  'dispatcherCrash',
  'dispatcherStop',
  'reload',
  'reroute',
  'withdraw',
  'amnesia',
  'stranger',
] as const;
export type Fault = (typeof FAULTS)[number];

/** Service codes whose handler sends a single final response. */
export const FINAL_CODES: readonly number[] = [2001];

export interface ProcessPlan {
  readonly name: string;
  /** Service codes that the process provides. Empty for a pure subscriber. */
  readonly codes: readonly number[];
  /** Listen address of a static provider. Undefined if the process connects to the dispatcher. */
  readonly address: string | undefined;
  readonly subscribes: boolean;
  readonly receiveWindow: number;
}

/** The fixed parameters of one simulation run. */
export interface Scenario {
  readonly configuration: Configuration;
  readonly processes: readonly ProcessPlan[];
  readonly faults: readonly Fault[];
  /** Duration of the fault phase in milliseconds. `faultEvery` is the mean interval between faults. */
  readonly faultMs: number;
  readonly faultEvery: number;
  readonly network: NetworkTimes;
  /** Whether all providers go down together once after the fault phase. */
  readonly blackout: boolean;
  /** Whether the dispatcher is shut down gracefully after the fault phase. */
  readonly stop: boolean;
  /** Initial value of the generation counter. A high value simulates days of heavy use and tests the wraparound. */
  readonly generations: number;
  /** Whether some provider handlers hang during the fault phase. */
  readonly hangs: boolean;
  /**
   * Whether handling a message occasionally consumes virtual time, which defers received messages to later time slices.
   */
  readonly expensive: boolean;
}

export const limits: Partial<SessionLimits> = {
  heartbeat: 1000,
  livenessFactor: 3,
  maxMessage: 65536,
  helloAfter: 200,
  helloCap: 1000,
};

/** Service codes of the dynamic providers. */
const DYNAMIC = [1001, 1002, 1003, 1004, 3001, 3007, 2001];
const STATIC = [1101, 1102];
/** Service codes of two processes that subscribe to each other (rule 13). */
const MUTUAL = [4001, 4002];
const STATIC_ADDRESSES = ['sim://static-1', 'sim://static-2'];

export function makeScenario(seed: number): Scenario {
  const dice = new Dice(seed * 7919 + 17);
  const subscribers = dice.between(2, 5);
  const dynamics = dice.between(1, 2);
  const statics = dice.between(1, 2);
  const processes: ProcessPlan[] = [];
  const windowOf = () => dice.pick([1500, 3000, 8000, 60_000]);
  for (let index = 1; index <= dynamics; index++) {
    // The first provider serves every code, and the other providers serve a random subset.
    const codes = index === 1 ? DYNAMIC : dice.some(DYNAMIC, 0.6);
    processes.push(plan(`provider-${index}`, codes, undefined, false, windowOf()));
  }
  for (let index = 0; index < statics; index++) {
    processes.push(plan(`static-${index + 1}`, STATIC, STATIC_ADDRESSES[index], false, windowOf()));
  }
  for (let index = 1; index <= subscribers; index++) {
    processes.push(plan(`subscriber-${index}`, [], undefined, true, windowOf()));
  }
  if (dice.chance(0.5)) {
    for (const code of MUTUAL) processes.push(plan(`both-${code}`, [code], undefined, true, windowOf()));
  }
  return {
    configuration: configurationOf(dice, STATIC_ADDRESSES.slice(0, statics)),
    processes,
    // A few kinds of faults per run find more bugs than all kinds together.
    faults: dice.some(FAULTS, dice.pick([0.15, 0.3, 0.6, 1])),
    faultMs: dice.between(6, 18) * 1000,
    faultEvery: dice.pick([400, 1000, 2500]),
    network: { delay: dice.pick([1, 1, 10]), jitter: dice.pick([1, 5, 60]), redial: dice.pick([20, 200]) },
    blackout: dice.chance(0.25),
    expensive: dice.chance(0.3),
    stop: dice.chance(0.3),
    generations: new Dice(seed * 15_485_863 + 7).chance(0.1) ? 2 ** 32 - 20 : 0,
    hangs: new Dice(seed * 104_729 + 3).chance(0.2),
  };
}

function plan(
  name: string,
  codes: readonly number[],
  address: string | undefined,
  subscribes: boolean,
  receiveWindow: number,
): ProcessPlan {
  return { name, codes, address, subscribes, receiveWindow };
}

const ALL_OVERFLOWS: readonly Overflow[] = ['dropOldest', 'latest', 'disconnect', 'block'];

const withKind = (service: Omit<ServiceDefinition, 'kind'>): ServiceDefinition => ({
  ...service,
  kind: kindOf(service),
});

function configurationOf(dice: Dice, addresses: readonly string[]): Configuration {
  const service = (from: number, to: number, providers: 'dynamic' | readonly string[], more = {}): ServiceDefinition =>
    withKind({
      from,
      to,
      name: `service-${from}`,
      providers,
      sendHandler: dice.pick(['failover', 'roundRobin', 'hash', 'all']),
      returnHandlers: ['broadcast', 'group', 'latest'],
      overflow: dice.shuffle(ALL_OVERFLOWS),
      resendAfter: dice.pick([200, 400]),
      resendCap: 1600,
      probeAfter: dice.pick([500, 900, 2000]),
      probeMisses: dice.between(1, 3),
      requestWindow: dice.between(1, 4),
      linger: dice.pick([0, 0, 300, 1500]),
      keep: keepOf(dice),
      // The handlers send only changes.
      loadWait: 0,
      latestRate: dice.pick([2, 10]),
      limits: { maxStreams: 1000, maxSubscribers: 1000, maxParams: 1024, maxKept: 65_536 },
      onProbe: '',
      ...more,
    });
  return {
    listen: [{ address: ADDRESS }],
    services: [
      service(1001, 1001, 'dynamic', { sendHandler: 'failover' }),
      service(1002, 1002, 'dynamic'),
      service(1003, 1003, 'dynamic'),
      service(1004, 1004, 'dynamic', { sendHandler: 'all' }),
      service(1101, 1101, addresses),
      service(1102, 1102, [...addresses].reverse()),
      service(2001, 2001, 'dynamic', { keep: { mode: 'none' }, sendHandler: 'failover' }),
      service(3000, 3009, 'dynamic'),
      service(4001, 4001, 'dynamic'),
      service(4002, 4002, 'dynamic'),
    ],
    queues: [],
    dataDirectory: undefined,
    modules: { sendHandlers: [], returnHandlers: [], onProbe: [], messageTypes: [] },
    session: {
      heartbeat: 1000,
      livenessFactor: 3,
      maxMessageBytes: 65536,
      receiveWindow: dice.pick([4000, 20_000, 200_000]),
      outboxBytes: dice.pick([1200, 4000, 30_000]),
      maxSessions: 100,
      maxSubscriptions: 1000,
      maxFilters: 100_000,
      patience: 0,
      helloWithin: 10_000,
    },
    tokens: dice.chance(0.3) ? [TOKEN] : [],
    token: '',
    trustedProxies: [],
    limits: rateDefaults,
    curve: undefined,
    serverKeys: {},
    drain: 400,
    log: { level: 'error' },
  };
}

function keepOf(dice: Dice): Keep {
  return dice.pick<Keep>([
    { mode: 'none' },
    { mode: 'last' },
    { mode: 'lastPerKey', max: dice.pick([2, 10]) },
    { mode: 'ring', size: dice.pick([3, 40]) },
  ]);
}

/** Returns a configuration with random changes for a reload. A few services are removed, and no service is added. */
export function changed(configuration: Configuration, dice: Dice): Configuration {
  const services = configuration.services
    .filter(() => dice.chance(0.95))
    .map((service) => (dice.chance(0.3) ? withKind({ ...service, ...changeOf(service, dice) }) : service));
  return { ...configuration, services };
}

/**
 * Returns a configuration that routes every stream to another provider, or switches between one provider and all
 * providers.
 */
export function rerouted(configuration: Configuration, dice: Dice): Configuration {
  const services = configuration.services.map((service) => {
    if (service.providers !== 'dynamic') return { ...service, providers: [dice.pick(STATIC_ADDRESSES)] };
    return { ...service, sendHandler: service.sendHandler === 'all' ? 'failover' : 'all' };
  });
  return { ...configuration, services };
}

function changeOf(service: ServiceDefinition, dice: Dice): Partial<ServiceDefinition> {
  switch (dice.between(1, 4)) {
    case 1:
      return { keep: keepOf(dice) };
    case 2:
      return { linger: dice.pick([0, 300, 1500]) };
    case 3:
      return service.providers === 'dynamic'
        ? { sendHandler: dice.pick(['failover', 'roundRobin', 'hash', 'all']) }
        : { providers: dice.some(service.providers, 0.5) };
    default:
      return { latestRate: dice.pick([2, 10]) };
  }
}

/** Equivalent representations of params, each set with its canonical text (rule 1). */
export const PARAMS: readonly { readonly values: readonly unknown[]; readonly text: string }[] = [
  {
    values: [
      { a: 1, b: 2 },
      { b: 2, a: 1 },
      { b: 2n, a: 1, c: undefined },
    ],
    text: '{"a":1,"b":2}',
  },
  { values: [{ a: 'x:b=y' }], text: '{"a":"x:b=y"}' },
  {
    values: [
      { a: 'x', b: 'y' },
      { b: 'y', a: 'x' },
    ],
    text: '{"a":"x","b":"y"}',
  },
  { values: [1, 1n], text: '1' },
  { values: ['1'], text: '"1"' },
  { values: [9007199254740993n], text: '9007199254740993' },
  { values: [9007199254740992n], text: '9007199254740992' },
  { values: [{ n: { deep: [1, { x: null }] } }], text: '{"n":{"deep":[1,{"x":null}]}}' },
  { values: [[[1], { x: null }]], text: '[[1],{"x":null}]' },
  { values: [undefined], text: '' },
];
/** Params that every provider refuses. */
export const REFUSED_PARAMS = { values: ['refuse me'], text: '"refuse me"' };

/** Body of every simulated response, which identifies where the response came from. */
export interface Body {
  /** Name of the sending process. */
  readonly p: string;
  /** ID of the handler call, unique across all processes. */
  readonly s: number;
  /** Number of the response within its handler call, starting at 1. */
  readonly n: number;
  readonly c: number;
  /** Params as the provider received them. */
  readonly q: string;
  /** Generation of the upstream subscription. */
  readonly g: number;
  readonly v: number;
}

export interface FilterCase {
  readonly text: string;
  matches(body: Body): boolean;
}

export const keyOf = (n: number): string => `k${n % 3}`;

export const FILTERS: readonly FilterCase[] = [
  { text: 'attrs.v > 4', matches: (body) => body.v > 4 },
  { text: 'key == "k1"', matches: (body) => keyOf(body.n) === 'k1' },
  { text: 'key == "k1" && attrs.v < 6', matches: (body) => keyOf(body.n) === 'k1' && body.v < 6 },
  { text: 'tag == "t0" || body.v == 3', matches: (body) => body.n % 2 === 0 || body.v === 3 },
  { text: 'attrs.v >= 0', matches: () => true },
];
