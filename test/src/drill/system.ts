import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Hosts } from '../cluster/hosts.js';
import { CERTIFICATE } from '../deploy/proxy-process.js';
import { repository } from '../support/command.js';
import { CURRENT_NATS, pythonTool } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { BASE_PATH, BOUND_CODE, PORTS, type Role, type Settings, TOKEN } from './app/settings.js';
import { dispatcherFile, natsFile } from './configuration.js';
import {
  BALANCER,
  CENTRALS,
  CROWD,
  CROWD_BALANCER,
  type Deployment,
  NAME_SERVER,
  NATS_FRONTEND,
  NATS_SERVERS,
  PROVIDERS,
  RANGE_EDGE,
  SPARE_NODE,
  WORKERS,
} from './deployments.js';
import { type Entry, type Fact, Ledger } from './ledger.js';
import { dnsName, Platform, shippedBalancer } from './platform.js';

export const REQUIREMENTS = ['network-namespaces', 'curl', 'python-tools', 'nats-server-current'] as const;
export const PLATFORM_REQUIREMENTS = ['haproxy', 'mount-namespaces'] as const;
const NATS_HEALTH = '8222/healthz';
const START_LIMIT_MS = 120_000;

const hostOf = (machine: string) => ({ [BALANCER]: 'clients', [CROWD_BALANCER]: CROWD })[machine] ?? machine;

/** The machines and processes of one deployment. `folder` receives their files, their logs and the ledger. */
export class System implements Disposable {
  readonly ledger = new Ledger();
  readonly hosts: Hosts;
  /** The machines, in the groups and order in which they start. */
  readonly tiers: readonly (readonly string[])[];
  /** The machines of the application. */
  readonly application: readonly string[];
  private readonly platform: Platform | undefined;
  private readonly running = new Map<ChildProcess, string>();
  private readonly ledgerFile: number;
  private readonly ip = (machine: string) => this.hosts.ip(machine);
  private revision = 0;
  /** The dispatcher whose next file lacks every `authorize`. */
  outdated: string | undefined = undefined;

  constructor(
    readonly deployment: Deployment,
    private readonly checkout: string,
    private readonly folder: string,
  ) {
    const { home, dispatchers, areas, hasPlatform } = deployment;
    const backends = [...PROVIDERS, 'plant', 'upstream', ...(areas.includes('queues') ? WORKERS : [])];
    const servers = hasPlatform
      ? [[NAME_SERVER], NATS_SERVERS, [NATS_FRONTEND], dispatchers, [BALANCER]]
      : [home ? NATS_SERVERS : [], dispatchers];
    this.tiers = [...servers, backends, ['clients']];
    this.application = [...backends, 'clients'];
    const machines = [...new Set([...dispatchers, SPARE_NODE, ...this.tiers.flat().map(hostOf), CROWD])];
    this.hosts = new Hosts(machines);
    this.platform = hasPlatform ? new Platform(this.hosts, machines, [...dispatchers, SPARE_NODE], folder) : undefined;
    this.ledgerFile = openSync(join(folder, 'ledger.ndjson'), 'w');
    this.expireTokens(0);
  }

  record(fact: Fact, process = 'drill'): void {
    const entry: Entry = { at: Date.now(), ...fact, process };
    this.ledger.add(entry);
    writeFileSync(this.ledgerFile, `${JSON.stringify(entry)}\n`);
  }

  private write(name: string, text: string): string {
    const file = join(this.folder, name);
    writeFileSync(`${file}.new`, text);
    renameSync(`${file}.new`, file);
    return file;
  }

  expireTokens(time: number): void {
    this.write('expiry', String(time));
  }

  /** Starts a process, and waits until `probe`, a URL or a port, is served, or else until the process records its start. */
  private async spawn(
    machine: string,
    name: string,
    command: readonly string[],
    probe?: string | number,
  ): Promise<void> {
    const log = openSync(join(this.folder, `${name}.log`), 'a');
    const env = {
      PYTHONDONTWRITEBYTECODE: '1',
      ...(this.deployment.home && { NODE_EXTRA_CA_CERTS: CERTIFICATE }),
    };
    const since = Date.now();
    // A process group lets a freeze include the process of the sources.
    const child = this.hosts.spawn(hostOf(machine), this.platform?.withResolver(command) ?? command, {
      cwd: this.folder,
      env,
      detached: true,
      stdio: ['ignore', 'pipe', log],
    });
    closeSync(log);
    this.running.set(child, machine);
    createInterface(child.stdout!).on('line', (line) => this.record(JSON.parse(line), name));
    child.once('close', () => {
      this.running.delete(child);
      this.record({ type: 'exited', workload: 'drill', id: name }, name);
    });
    const isReady = async () => {
      if (!this.running.has(child)) throw new Error(`${name} has exited during its start`);
      if (typeof probe === 'string') return this.answers(machine, probe);
      if (probe !== undefined)
        return (await this.hosts.run(hostOf(machine), ['ss', '-Hlnt', `sport = ${probe}`])) !== '';
      return this.ledger.all('started').some(({ process, at }) => process === name && at >= since);
    };
    await until(isReady, `${name} is ready`, START_LIMIT_MS);
    this.record({ type: 'ready', workload: 'drill', id: name });
  }

  /** Requests `PORT/PATH` on a machine itself. */
  get(machine: string, url: string, ...options: string[]): Promise<string> {
    const curl = ['curl', '-sS', '--fail-with-body', '-m', '10', '-H', `Authorization: Bearer ${TOKEN}`, ...options];
    return this.hosts.run(machine, [...curl, `http://${this.ip(machine)}:${url}`]);
  }

  /** Requests a view or an action of a dispatcher's admin API. */
  api(dispatcher: string, name: string, ...options: string[]): Promise<string> {
    return this.get(dispatcher, `${PORTS.http}${this.deployment.home ? BASE_PATH : ''}/api/${name}`, ...options);
  }

  private settings(role: Role, machine: string, checkout = this.checkout): Settings {
    const { areas, only, dispatchers, home } = this.deployment;
    const isRelay = dispatchers.includes('edge');
    // The workers prefer different nodes.
    const nodes = machine === WORKERS[1] ? dispatchers.toReversed() : dispatchers;
    const tier = role === 'clients' ? ['edge'] : CENTRALS;
    return {
      role,
      areas,
      ...(only && { only }),
      checkout,
      dispatchers: (isRelay ? tier : nodes).map(this.platform ? dnsName : this.ip),
      ...(this.platform && { balancer: 'localhost', spare: dnsName(SPARE_NODE) }),
      ...(isRelay && { rangeEdge: this.ip(RANGE_EDGE) }),
      pushTo: (isRelay ? CENTRALS.slice(0, 1) : dispatchers).map(this.ip),
      commandsTo: (isRelay ? CENTRALS : dispatchers).map(this.platform ? dnsName : this.ip),
      isCluster: home !== undefined,
      slowJobMs: home === undefined ? 2500 : 5000,
      expiryFile: join(this.folder, 'expiry'),
      databaseFile: join(this.folder, 'database.json'),
    };
  }

  private configure(dispatcher: string): string {
    const edition = { revision: this.revision, isOutdated: dispatcher === this.outdated };
    return this.write(`${dispatcher}.json`, dispatcherFile(dispatcher, this.deployment, this.ip, edition));
  }

  /** Starts the processes of a machine, with the dispatcher or the SDKs of the build in `release`. */
  async start(machine: string, release = this.checkout): Promise<void> {
    const program = this.platform?.programs.get(machine);
    if (program) return this.spawn(machine, machine, program.command, program.port);
    if (NATS_SERVERS.includes(machine)) {
      const file = this.write(`${machine}.conf`, natsFile(machine, this.deployment, this.ip));
      return this.spawn(machine, machine, [CURRENT_NATS, '-c', file], NATS_HEALTH);
    }
    if ([...this.deployment.dispatchers, SPARE_NODE].includes(machine)) {
      const command = [join(release, 'cli/bin/trunkline.js'), 'dispatcher', '--config', this.configure(machine)];
      return this.spawn(machine, machine, [process.execPath, ...command], `${PORTS.http}/readyz`);
    }
    const settings = this.settings(
      machine === 'plant' ? 'bound' : (machine.replace(/\d$/, '') as Role),
      machine,
      release,
    );
    await this.startApp(machine, settings);
    if (machine !== 'plant') return;
    const script = join(repository, 'test/src/drill/workloads/plant.py');
    const addresses = settings.dispatchers.map((host) => `tcp://${host}:${PORTS.sdk}`);
    const sdk = `PYTHONPATH=${join(release, 'python-sdk/src')}`;
    await this.spawn(machine, 'python', ['env', sdk, pythonTool('python'), script, TOKEN, ...addresses]);
  }

  private startApp(machine: string, settings: Settings): Promise<void> {
    const main = join(import.meta.dirname, 'app/main.js');
    return this.spawn(machine, machine, [process.execPath, main, JSON.stringify(settings)]);
  }

  /** Starts the crowd, whose balancer lists only `remoteNode`, because it would otherwise avoid that node's link. */
  async startCrowd(remoteNode: string, home: string): Promise<void> {
    const { command, port } = shippedBalancer(mkdtempSync(join(this.folder, CROWD)), [this.ip(remoteNode)]);
    await this.spawn(CROWD_BALANCER, CROWD_BALANCER, command, port);
    const routes = { balancer: 'localhost', dispatchers: [this.ip(home)], remoteNode };
    await this.startApp(CROWD, { ...this.settings('crowd', CROWD), ...routes });
  }

  /** Starts every machine with the build in `release`. */
  async startAll(release?: string): Promise<void> {
    for (const tier of this.tiers) {
      // A stream would move, with a gap, while a joining node takes its share or first reaches a static provider.
      if (tier.includes('clients')) await this.untilPlantIsReached().then(() => this.untilClusterHasFormed());
      // Nodes of 1.5.0 that start together can lose the budgets of their sources.
      const isStaggered = release !== undefined && tier === this.deployment.dispatchers;
      for (const group of isStaggered ? [tier.slice(0, 1), tier.slice(1)] : [tier])
        await Promise.all(group.map((machine) => this.start(machine, release)));
    }
  }

  private async untilPlantIsReached(): Promise<void> {
    for (const dispatcher of this.deployment.dispatchers) {
      const isReached = async () => {
        const { items } = JSON.parse(await this.api(dispatcher, 'providers'));
        return (items as { kind: string; up: boolean }[]).every(({ kind, up }) => kind !== 'static' || up);
      };
      await until(isReached, `${dispatcher} has reached the plant`, START_LIMIT_MS);
    }
  }

  /** A provider has started once it has one session, and streams would move away from the nodes that it has not reached. */
  async untilEveryNodeHas(provider: string): Promise<void> {
    const { home, dispatchers } = this.deployment;
    if (home === undefined) return;
    const name = `node-${this.processes(provider)[0]!.pid}`;
    const isEverywhere = async () => {
      const { items } = JSON.parse(await this.api(dispatchers[0]!, 'providers'));
      const sessions = (items as { name: string; up: boolean }[]).filter((each) => each.name === name && each.up);
      return sessions.length >= dispatchers.length;
    };
    await until(isEverywhere, `${provider} has reached every node`, START_LIMIT_MS);
  }

  private async untilClusterHasFormed(): Promise<void> {
    const { home, dispatchers } = this.deployment;
    if (home === undefined) return;
    const [program, server] = [join(import.meta.dirname, 'formed-cluster.js'), NATS_SERVERS[0]!];
    await this.hosts.run(server, [process.execPath, program, this.ip(server), String(BOUND_CODE), ...dispatchers]);
  }

  /** Waits until every health check passes, so that the next event does not overlap the previous one. */
  async healthy(): Promise<void> {
    const crashed = this.tiers.flat().filter((machine) => this.processes(machine).length === 0);
    if (crashed.length > 0) throw new Error(`${crashed.join(' and ')} exited unexpectedly`);
    const { home, dispatchers } = this.deployment;
    await this.untilHealthy([...(home ? NATS_SERVERS : []), ...dispatchers]);
  }

  async untilHealthy(machines: readonly string[]): Promise<void> {
    for (const machine of machines) {
      const url = NATS_SERVERS.includes(machine) ? NATS_HEALTH : `${PORTS.http}/readyz?cluster`;
      await until(() => this.answers(machine, url), `${machine} is healthy`, START_LIMIT_MS);
    }
  }

  private answers(machine: string, url: string): Promise<boolean> {
    return this.get(machine, url).then(Boolean, () => sleep(250, false));
  }

  processes(machine: string): ChildProcess[] {
    return [...this.running].flatMap(([child, host]) => (host === machine ? child : []));
  }

  /** Sends a signal to every process of a machine. */
  signal(machine: string, signal: NodeJS.Signals): void {
    for (const { pid } of this.processes(machine)) process.kill(-pid!, signal);
  }

  async stop(machine: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.record({ type: 'stopping', workload: 'drill', id: machine });
    const limit = { signal: AbortSignal.timeout(START_LIMIT_MS) };
    await Promise.all(this.processes(machine).map((child) => child.kill(signal) && once(child, 'close', limit)));
  }

  /** Edits the file of each dispatcher, and reloads it. */
  async reload(): Promise<void> {
    this.revision++;
    for (const dispatcher of this.deployment.dispatchers) await this.reloadOne(dispatcher);
  }

  async reloadOne(dispatcher: string): Promise<void> {
    this.configure(dispatcher);
    await this.api(dispatcher, 'do', '--json', '{"do":"reload"}');
  }

  [Symbol.dispose](): void {
    for (const child of this.running.keys()) child.kill('SIGKILL');
    this.hosts[Symbol.dispose]();
  }
}
