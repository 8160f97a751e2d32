import { Dispatcher } from '@trunkline/dispatcher';
import { type Log, silentLog } from '@trunkline/proto/internal';
import type { CredentialTools } from '../../../../dispatcher/dist/access/access.js';
import { joinCluster } from '../../../../dispatcher/dist/join-cluster.js';
import { Replica } from '../../../../dispatcher/dist/replication/replica.js';
import { configure } from '../../support/memory-dispatcher.js';
import { SimProcess } from '../../support/simulated-runtime.js';
import { SimulatedDisk } from '../../support/simulated-store.js';
import { accessFor, DATE } from '../access.js';
import { noHandlers } from '../dispatcher-process.js';
import { MemoryDisk } from '../replication/memory-copy.js';
import { limits } from '../scenario.js';
import { DEAD, PATIENCE, QUEUE, REGIONS } from './scenario.js';
import type { OrderSimulation } from './simulation.js';

export const LEASE = 3000;
const NODES = ['node-0', 'node-1', 'node-2'];
/** The errors of the simulated disks, and that of a home which has lost its lease. */
const EXPECTED_ERROR = /the device fails|the disk is full|another node has taken over the queues/;

export const tokenOf = (role: string): string => `eyJ.${role}.signature`;

const credentials: CredentialTools = {
  sha256: (text) => text,
  keyText: () => '',
  hasKey: () => false,
  async verify(token) {
    const role = token.split('.')[1]!;
    return { name: role, role, expires: DATE + 86_400_000, readAll: () => ({ sub: role }) };
  },
};

const access = accessFor({
  ...Object.fromEntries(
    REGIONS.map((name) => [name, { consume: 'all', groups: 'all', filter: `attrs.region == "${name}"` }]),
  ),
  all: { consume: 'all', groups: 'all', publish: 'all', admin: ['view', 'queues'] },
});

/** One dispatcher and its disk, across all its restarts. */
export class Host {
  readonly address: string;
  readonly name: string;
  readonly disk: SimulatedDisk;
  /** Takes the place of `disk` if the queues are replicated. */
  private readonly copy = new MemoryDisk();
  process!: SimProcess;
  dispatcher!: Dispatcher;
  /** Whether the configuration that it has last read has the option `order`. */
  isOrdered = true;
  private state: 'starting' | 'running' | 'restarting' = 'starting';

  constructor(
    private readonly sim: OrderSimulation,
    index: number,
  ) {
    const { world, scenario } = sim;
    this.address = `tcp://127.0.0.1:740${index}`;
    this.name = NODES[index]!;
    this.disk = new SimulatedDisk(world.dice, (ms, run) => world.later(Math.ceil(ms), run, this.process));
    this.disk.behaviour.flush = [0, scenario.flush];
  }

  get isHome(): boolean {
    if (this.sim.scenario.topology !== 'replicated') return this.name === NODES[0];
    return this.process.alive && this.dispatcher.cluster?.nodes()[0]?.replica?.state === 'home';
  }

  private readConfiguration() {
    const { scenario, settings, hosts, checker } = this.sim;
    const { topology, storage, rate, hasLoner } = scenario;
    this.isOrdered = settings.isOrdered;
    checker.setOrdered(hosts.every(({ isOrdered }) => isOrdered));
    const queue = {
      ...settings.options,
      ...(settings.isOrdered && { order: 'key' }),
      ...(rate && { rate: `${rate}/1s` }),
      ...(hasLoner && { retain: '1h' }),
    };
    const homes = topology === 'replicated' ? { home: NODES, replicas: 1 } : { home: NODES[0] };
    const cluster = { name: 'test', node: this.name, nats: ['nats://127.0.0.1:4222'], ...homes };
    const services = [
      { code: QUEUE, kind: 'queue', storage, ...queue },
      { code: DEAD, kind: 'queue', storage },
    ];
    return configure(services, {
      listen: [this.address],
      dataDirectory: '/data',
      drain: '500ms',
      session: { heartbeat: '1s', patience: `${PATIENCE}ms` },
      access,
      ...(topology !== 'single' && { cluster }),
    });
  }

  private log(): Log {
    const { world } = this.sim;
    const error = (fields: object, message: string) => {
      const text = `${this.name}: ${message}: ${JSON.stringify(fields, (_, each) => (each instanceof Error ? each.stack : each))}`;
      if (EXPECTED_ERROR.test(text)) world.trace(`${this.name}: ${message}`);
      else world.fail(new Error(text));
    };
    return { ...silentLog, error };
  }

  private replica(process: SimProcess, logger: Log): Replica {
    const { world, log, toLog } = this.sim;
    const pause = (ms: number) => new Promise<void>((resolve) => world.later(ms, resolve, process));
    return new Replica({
      node: this.name,
      log: log.client((operation) => toLog.call(process, operation)),
      location: this.copy.location(() => pause(world.dice.between(...this.disk.behaviour.flush))),
      logger,
      newId: () => Buffer.from(world.dice.bytes(4)).toString('hex'),
      slack: 400_000,
      pause,
      now: () => world.now,
      patience: LEASE,
    });
  }

  start(): void {
    const { world, network, leases, scenario } = this.sim;
    const { name } = this;
    world.trace(`${name} starts`);
    this.state = 'starting';
    const process = new SimProcess(world, name, { ...limits, patience: PATIENCE });
    this.process = process;
    // Pending read failures would be a reason not to start.
    this.disk.failReads(0);
    this.disk.failCommits(0);
    const log = this.log();
    const replica = scenario.topology === 'replicated' ? this.replica(process, log) : undefined;
    const members = leases?.members(name, process);
    const node = {
      node: name,
      version: '1',
      listen: [],
      addresses: [this.address],
      lease: LEASE,
      grace: 500,
      maxLinkDelay: 2000,
    };
    const dispatcher = new Dispatcher({
      context: process.context,
      transport: network.transport(process),
      configuration: this.readConfiguration(),
      handlers: noHandlers,
      log,
      date: () => DATE + world.now,
      credentials,
      ...(replica === undefined && { store: this.disk.attach() }),
      ...(members && {
        joinCluster,
        cluster: { ...node, members, claims: members.claims, replica, alone: 'keep' as const },
      }),
    });
    this.dispatcher = dispatcher;
    const start = async () => {
      await replica?.open();
      replica?.start();
      await dispatcher.start();
      if (this.process === process && this.state === 'starting') this.state = 'running';
    };
    start().catch((error) => world.fail(error));
  }

  get isRunning(): boolean {
    return this.state === 'running';
  }

  restart(how: 'stop' | 'crash', downtime: number): void {
    const { process, dispatcher, sim } = this;
    if (this.state === 'restarting' || (this.state === 'starting' && how === 'stop')) return;
    this.state = 'restarting';
    sim.restart(process, downtime, how === 'stop' ? () => dispatcher.stop() : undefined, () => {
      this.disk.crash();
      this.start();
    });
  }

  /** Reloads as soon as the dispatcher runs. */
  reload(): void {
    const { world } = this.sim;
    const reload = () => {
      if (this.state === 'running') this.dispatcher.reload(this.readConfiguration(), noHandlers);
      else if (this.state === 'starting') this.reload();
    };
    world.later(world.dice.between(1, 50), reload, this.process);
  }
}
