import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../support/wait.js';
import { type Area, DELAY_MS } from './app/settings.js';
import {
  NAME_SERVER,
  NATS_FRONTEND,
  NATS_SERVERS,
  PROVIDERS,
  SPARE_NODE,
  type Target,
  WORKERS,
} from './deployments.js';
import { UNATTENDED_LISTED_MS } from './promises.js';
import type { System } from './system.js';
import { overloadThinLink } from './thin-link.js';
import { TOGGLE_HANDLER } from './workloads/calls.js';
import { TOGGLE_FEED } from './workloads/quotes.js';
import { STANDBY, TOGGLE_DATABASE } from './workloads/standby.js';

export interface DrillEvent {
  readonly name: string;
  /** Whether the event is planned, so that it must not fail an operation or repeat a job. */
  readonly isGraceful: boolean;
  run(): Promise<unknown>;
}

export interface Stage {
  readonly system: System;
  pick<Item>(items: readonly Item[]): Item;
  /** Lets a fault last at least `ms`, and until all areas but the `stopped` ones are served again. */
  hold(ms: number, stopped: readonly Area[]): Promise<void>;
  /** Waits until all workloads are served and stay so, which must begin within `ms`. Returns how long that took. */
  stabilize(ms: number): Promise<number | undefined>;
}

const DOWNTIME_MS = 2 * DELAY_MS;
/** Longer than heartbeats, probes and leases take. */
const SILENCE_MS = 22_000;
const ROUTE_SOCKETS = ['ss', '--tcp', '--info', '--numeric', 'state', 'established', 'sport = 6222 or dport = 6222'];
export const UPGRADE = 'upgrade';
/** The events that follow the upgrade, and give the providers and a worker the current SDKs. */
export const SDK_UPGRADES = ['provider deployment', 'restart worker'];

async function homeOf(system: System): Promise<string> {
  const { home, dispatchers } = system.deployment;
  if (typeof home !== 'object') return home ?? '';
  const { items } = JSON.parse(await system.api(dispatchers[0]!, 'nodes'));
  return (items as { node: string; queues: string }[]).find(({ queues }) => queues === 'home')?.node ?? home[0]!;
}

/** Returns the NATS server through which a node renews its lease. Others can still list an abandoned connection. */
async function serverOf(system: System, node: string): Promise<string> {
  const found: { server: string; activeAt: number }[] = [];
  for (const server of NATS_SERVERS) {
    for (const { name, last_activity } of JSON.parse(await system.get(server, '8222/connz')).connections) {
      if (name === `trunkline drill ${node} leases`) found.push({ server, activeAt: Date.parse(last_activity) });
    }
  }
  if (found.length === 0) throw new Error(`no NATS server has the lease connection of ${node}`);
  return found.sort((a, b) => b.activeAt - a.activeAt)[0]!.server;
}

/**
 * A partition lasts until the servers have replaced their dead routes and elected their leaders. A reset is a partition
 * too, because the other end keeps each dead route until its pings time out. A route that both ends still list stays cut
 * until TCP's next retransmission, which can come as long after the fault as the fault has lasted.
 */
async function untilNatsHasHealed(system: System): Promise<void> {
  const routesOf = async (server: string) => JSON.parse(await system.get(server, '8222/routez')).num_routes;
  const isMeshed = async () => new Set(await Promise.all(NATS_SERVERS.map(routesOf))).size === 1;
  const isCut = async (server: string) => /\bbackoff:/.test(await system.hosts.run(server, ROUTE_SOCKETS));
  const hasCutRoute = async () => (await Promise.all(NATS_SERVERS.map(isCut))).includes(true);
  const isHealed = async () => (!(await hasCutRoute()) && (await isMeshed())) || sleep(250, false);
  await until(isHealed, 'the NATS servers have all their routes', 120_000);
  await system.untilHealthy(NATS_SERVERS);
}

async function machinesOf(target: Target, { system, pick }: Stage): Promise<readonly string[]> {
  const { dispatchers, hasPlatform } = system.deployment;
  const home = await homeOf(system);
  const load = (name: string) => system.ledger.subscriptions.filter(({ process }) => process === name).length;
  const names: Record<Target, readonly string[]> = {
    dispatchers,
    'NATS servers': NATS_SERVERS,
    NATS: [hasPlatform && target === 'NATS' ? await serverOf(system, home) : pick(NATS_SERVERS)],
    worker: [pick(WORKERS)],
    provider: PROVIDERS.toSorted((a, b) => load(b) - load(a)).slice(0, 1),
    home: [home],
    node: [pick(dispatchers.filter((name) => name !== home))],
  };
  const machines = names[target] ?? [target];
  if (machines[0] !== target) console.log(`  ${target}: ${machines.join(', ')}`);
  return machines;
}

function processEvents(stage: Stage, target: Target, stopped: readonly Area[]): DrillEvent[] {
  const { system, hold } = stage;
  const restart = async (signal: NodeJS.Signals) => {
    const [machine = ''] = await machinesOf(target, stage);
    await system.stop(machine, signal);
    await hold(DOWNTIME_MS, stopped);
    await system.start(machine);
  };
  const freeze = async () => {
    const [machine = ''] = await machinesOf(target, stage);
    system.signal(machine, 'SIGSTOP');
    const isDispatcher = system.deployment.dispatchers.includes(machine);
    if (isDispatcher) system.record({ type: 'frozen', workload: 'drill', id: machine });
    await hold(SILENCE_MS, stopped);
    if (isDispatcher) system.record({ type: 'thawed', workload: 'drill', id: machine });
    system.signal(machine, 'SIGCONT');
  };
  return [
    { name: `restart ${target}`, isGraceful: true, run: () => restart('SIGTERM') },
    { name: `kill ${target}`, isGraceful: false, run: () => restart('SIGKILL') },
    { name: `freeze ${target}`, isGraceful: false, run: freeze },
  ];
}

function linkEvents(stage: Stage, from: Target, to: Target, stopped: readonly Area[]): DrillEvent[] {
  const { hosts, deployment } = stage.system;
  const isToFrontend = deployment.hasPlatform && from === 'home' && to === 'NATS servers';
  const disturb = async (isSilent: boolean) => {
    const near = await machinesOf(from, stage);
    const far = (await machinesOf(isToFrontend ? NATS_FRONTEND : to, stage)).filter(
      (machine) => !near.includes(machine),
    );
    if (isSilent) {
      hosts.drop(near, far);
      hosts.drop(far, near);
      await stage.hold(SILENCE_MS, stopped);
    } else {
      hosts.reset(near, far);
      await stage.hold(DOWNTIME_MS, stopped);
    }
    hosts.heal();
    if (from === 'NATS') await untilNatsHasHealed(stage.system);
  };
  return [
    { name: `silence ${from}-${to}`, isGraceful: false, run: () => disturb(true) },
    { name: `reset ${from}-${to}`, isGraceful: false, run: () => disturb(false) },
  ];
}

/** Restarts each machine as soon as the previous one is ready. */
async function roll(system: System, order: readonly string[]): Promise<void> {
  for (const machine of order) {
    await system.stop(machine);
    await system.start(machine);
    if (PROVIDERS.includes(machine)) await system.untilEveryNodeHas(machine);
  }
}

/**
 * Upgrades the dispatchers as the manual says. The application keeps the SDKs of the last release until an event
 * restarts its process.
 */
async function upgrade(system: System): Promise<void> {
  const { dispatchers, home } = system.deployment;
  // The central dispatchers precede their edges.
  if (home === undefined) await roll(system, dispatchers);
  else {
    const last = await homeOf(system);
    for (const node of [...dispatchers.filter((name) => name !== last), last]) await system.stop(node);
    await Promise.all(dispatchers.map((node) => system.start(node)));
  }
}

/** Makes every client log in again, with a token that expires before it can be renewed. */
async function expireTokens(system: System): Promise<void> {
  system.expireTokens(Date.now() + 5000);
  system.hosts.reset(system.application, system.deployment.dispatchers);
  system.hosts.heal();
  await sleep(12_000);
}

async function passMonth(system: System): Promise<void> {
  const senders = [...PROVIDERS, 'clients'];
  for (const machine of senders) system.signal(machine, 'SIGUSR2');
  await until(() => system.ledger.all('filled').length === senders.length, 'the rings and caches are full', 600_000);
}

/** The primary loses its database, and then the standby too. The primary recovers first. */
async function loseDatabases({ system, hold }: Stage): Promise<void> {
  await system.reload();
  const primary = system.ledger.subscriptions.find(({ workload }) => workload === STANDBY)!.process;
  const standby = PROVIDERS.find((name) => name !== primary)!;
  system.signal(primary, TOGGLE_DATABASE);
  await hold(DOWNTIME_MS, []);
  system.signal(standby, TOGGLE_DATABASE);
  await sleep(SILENCE_MS);
  system.signal(primary, TOGGLE_DATABASE);
  await hold(DOWNTIME_MS, []);
  system.signal(standby, TOGGLE_DATABASE);
}

/** Gives both providers a fault, for longer than the problem list and several moves by `failoverAfter` need. */
async function breakProviders(system: System, toggle: NodeJS.Signals): Promise<void> {
  for (const provider of PROVIDERS) system.signal(provider, toggle);
  await sleep(2 * SILENCE_MS);
  for (const provider of PROVIDERS) system.signal(provider, toggle);
}

/** Leaves the queues without consumers, for longer than the problem list and its check need. */
async function stopWorkers({ system, hold }: Stage): Promise<void> {
  await Promise.all(WORKERS.map((worker) => system.stop(worker)));
  await hold(UNATTENDED_LISTED_MS + 15_000, ['queues']);
  await Promise.all(WORKERS.map((worker) => system.start(worker)));
}

/** The nodes get no answers from DNS, while the only worker is new and needs sessions from its node to the home. */
async function loseDns({ system, hold }: Stage): Promise<void> {
  const { dispatchers } = system.deployment;
  // The first worker prefers the first node, and the second the last.
  const [remote, other] = (await homeOf(system)) === dispatchers[0] ? WORKERS.toReversed() : WORKERS;
  system.hosts.drop(dispatchers, [NAME_SERVER]);
  await Promise.all(WORKERS.map((worker) => system.stop(worker)));
  await system.start(remote!);
  await hold(SILENCE_MS, []);
  system.hosts.heal();
  await system.start(other!);
}

async function scale({ system, hold }: Stage): Promise<void> {
  await system.start(SPARE_NODE);
  await hold(SILENCE_MS, []);
  await system.stop(SPARE_NODE);
}

/** A node gets a file without `authorize` by a reload, and restarts with it. A further reload repairs it. */
async function outdateNode(stage: Stage): Promise<void> {
  const { system, hold } = stage;
  const [node = ''] = await machinesOf('node', stage);
  system.outdated = node;
  await system.reloadOne(node);
  await hold(DOWNTIME_MS, ['teams']);
  await roll(system, [node]);
  await hold(DOWNTIME_MS, ['teams']);
  system.outdated = undefined;
  await system.reloadOne(node);
}

async function overload(stage: Stage): Promise<void> {
  const [remote = ''] = await machinesOf('node', stage);
  await overloadThinLink(stage, remote, await homeOf(stage.system));
}

export function eventsOf(stage: Stage): DrillEvent[] {
  const { system } = stage;
  const { targets, links, dispatchers, home, areas, hasPlatform } = system.deployment;
  return [
    { name: UPGRADE, isGraceful: true, run: () => upgrade(system) },
    ...Object.entries(targets).flatMap((target) => processEvents(stage, ...target)),
    ...links.flatMap((link) => linkEvents(stage, ...link)),
    { name: 'reload', isGraceful: true, run: () => system.reload() },
    { name: 'token expiry', isGraceful: false, run: () => expireTokens(system) },
    { name: 'database outage', isGraceful: false, run: () => loseDatabases(stage) },
    { name: 'month', isGraceful: true, run: () => passMonth(system) },
    ...(dispatchers.length > 1
      ? [{ name: 'rolling restart', isGraceful: true, run: () => roll(system, dispatchers) }]
      : []),
    ...(home ? [{ name: 'add and remove a node', isGraceful: true, run: () => scale(stage) }] : []),
    ...(home ? [{ name: 'outdated node', isGraceful: false, run: () => outdateNode(stage) }] : []),
    { name: 'broken handler', isGraceful: false, run: () => breakProviders(system, TOGGLE_HANDLER) },
    ...(areas.includes('queues') ? [{ name: 'worker outage', isGraceful: false, run: () => stopWorkers(stage) }] : []),
    { name: 'frozen feed', isGraceful: false, run: () => breakProviders(system, TOGGLE_FEED) },
    { name: 'provider deployment', isGraceful: true, run: () => roll(system, [...PROVIDERS, ...PROVIDERS]) },
    ...(hasPlatform ? [{ name: 'DNS outage', isGraceful: false, run: () => loseDns(stage) }] : []),
    ...(home ? [{ name: 'thin link overload', isGraceful: false, run: () => overload(stage) }] : []),
  ];
}
