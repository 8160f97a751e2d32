import { Dispatcher } from '@trunkline/dispatcher';
import { type Log, silentLog } from '@trunkline/proto/internal';
import type { CredentialTools } from '../../../../dispatcher/dist/access/access.js';
import type { CommandKeys } from '../../../../dispatcher/dist/cluster/commands/command-keys.js';
import { joinCluster } from '../../../../dispatcher/dist/join-cluster.js';
import { configure } from '../../support/memory-dispatcher.js';
import { SimProcess } from '../../support/simulated-runtime.js';
import { accessFor, DATE } from '../access.js';
import type { SimClaimStore } from '../claim-table.js';
import { noHandlers } from '../dispatcher-process.js';
import { limits } from '../scenario.js';
import { providerAddress } from '../streams/deployment.js';
import { LEASE } from '../tiers.js';
import { CODE, DEADLINE, PATIENCE } from './scenario.js';
import type { CommandSimulation } from './simulation.js';

/** `until` is the expiry in virtual time. The first word of the name is the role. */
export const tokenOf = (name: string, until = 3_600_000): string => `eyJ.${until}.${name}`;

const credentials: CredentialTools = {
  sha256: (text) => text,
  keyText: () => '',
  hasKey: () => false,
  async verify(token) {
    const [, until, name = ''] = token.split('.');
    return { name, role: name.split('-')[0]!, expires: DATE + Number(until), readAll: () => ({ sub: name }) };
  },
};

/** One dispatcher across all its restarts. */
export class Host {
  readonly address: string;
  process!: SimProcess;
  dispatcher!: Dispatcher;
  claims: SimClaimStore | undefined = undefined;
  private isRestarting = false;

  constructor(
    private readonly sim: CommandSimulation,
    private readonly index: number,
  ) {
    this.address = `tcp://127.0.0.1:740${index}`;
    this.start();
  }

  private configuration() {
    const { scenario, settings } = this.sim;
    const statics = Array.from({ length: scenario.providers }, (_, index) => providerAddress(index));
    const providers = scenario.hasStaticProviders ? statics : 'dynamic';
    const service = {
      code: CODE,
      serves: 'commands',
      idempotent: this.sim.repeats === 'idempotent',
      deadline: `${DEADLINE}ms`,
      providers,
      ...settings.options,
    };
    // With these intervals, a call would be sent again and probed within its deadline.
    const services = settings.hasService ? [{ ...service, resendAfter: '300ms', probeAfter: '1s' }] : [];
    const roles = { provider: { provide: 'all' }, caller: { subscribe: settings.isPermitted ? 'all' : [CODE + 1] } };
    return configure([...services, { code: CODE + 1 }], {
      listen: [this.address],
      drain: scenario.profile === 'graceful' ? '5s' : '500ms',
      session: { heartbeat: '1s', patience: `${PATIENCE}ms` },
      access: accessFor(roles, { clockTolerance: '1ms' }),
    });
  }

  private start(): void {
    const { world, network, leases } = this.sim;
    const name = `dispatcher-${this.index}`;
    world.trace(`${name} starts`);
    this.isRestarting = false;
    this.process = new SimProcess(world, name, { ...limits, patience: PATIENCE });
    const log: Log = {
      ...silentLog,
      error: (fields, message) => world.fail(new Error(`${name}: ${message}: ${JSON.stringify(fields)}`)),
    };
    const members = leases?.members(name, this.process);
    this.claims = members?.claims;
    const node = {
      node: name,
      version: '1',
      listen: [],
      addresses: [this.address],
      lease: LEASE,
      grace: 1000,
      maxLinkDelay: 2000,
    };
    this.dispatcher = new Dispatcher({
      context: this.process.context,
      transport: network.transport(this.process),
      configuration: this.configuration(),
      handlers: noHandlers,
      log,
      date: () => DATE + world.now,
      credentials,
      ...(members && { joinCluster, cluster: { ...node, members, claims: members.claims, alone: 'stop' as const } }),
    });
    this.dispatcher.start().catch((error) => world.fail(error));
  }

  restart(how: 'stop' | 'crash', downtime: number): void {
    const { process, dispatcher, sim } = this;
    if (this.isRestarting) return;
    this.isRestarting = true;
    sim.checker.stopped(process);
    sim.restart(process, downtime, how === 'stop' ? () => dispatcher.stop() : undefined, () => this.start());
  }

  reload(): void {
    const { world } = this.sim;
    const reload = () => this.isRestarting || this.dispatcher.reload(this.configuration(), noHandlers);
    world.later(world.dice.between(0, 50), reload, this.process);
  }

  /** Describes the first thing that the dispatcher still holds for commands, apart from their outcomes. */
  leftover(): string | undefined {
    const { registry, core } = this.dispatcher;
    const counts = {
      streams: registry.streamCount,
      lines: core.lines.size,
      'open commands': registry.commands.open.size,
      claims: (registry.commands.clusterKeys as CommandKeys | undefined)?.claims.size ?? 0,
      'retained bytes': core.memory.retained.bytes,
    };
    const [what, count] = Object.entries(counts).find(([, each]) => each !== 0) ?? [];
    return what && `${this.process.name} has ${count} ${what}`;
  }
}
