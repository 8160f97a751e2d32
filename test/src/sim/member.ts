import { Connection, type Listener, silentLog, TrunklineError } from '@trunkline/proto/internal';
import { SimProcess, Violation } from '../support/simulated-runtime.js';
import type { Network } from './network.js';
import { ProviderRole, type ProviderWorld } from './provider-role.js';
import { ADDRESS, limits, NOWHERE, type ProcessPlan } from './scenario.js';
import { SubscriberRole, type SubscriberWorld } from './subscriber-role.js';

/** A simulated client process that subscribes, provides or both, across all its restarts. */
export class SimMember {
  process: SimProcess | undefined;
  subscriber: SubscriberRole | undefined;
  provider: ProviderRole | undefined;
  connection: Connection | undefined;
  private listener: Listener | undefined;
  /** Service codes that are temporarily withdrawn. */
  readonly withdrawn = new Set<number>();

  constructor(
    readonly plan: ProcessPlan,
    private readonly sim: ProviderWorld & SubscriberWorld,
    private readonly network: Network,
  ) {}

  get name(): string {
    return this.plan.name;
  }

  get up(): boolean {
    return this.process?.alive === true && !this.process.paused;
  }

  start(): void {
    if (this.process?.alive) return;
    const { plan, sim } = this;
    sim.world.trace(`start ${plan.name}`);
    const process = new SimProcess(sim.world, plan.name, { ...limits, receiveWindow: plan.receiveWindow });
    const transport = this.network.transport(process);
    this.process = process;
    this.connection = undefined;
    if (plan.address === undefined) {
      const addresses = sim.world.dice.chance(0.2) ? [NOWHERE, ADDRESS] : [ADDRESS];
      const { context } = process;
      const token = sim.access.tokenOf(plan.name);
      this.connection = new Connection({ context, transport, addresses, attempt: 300, token, log: silentLog });
    }
    this.subscriber = plan.subscribes ? new SubscriberRole(plan.name, process, this.connection!, sim) : undefined;
    this.provider =
      plan.codes.length > 0 ? new ProviderRole(plan.name, process, sim, (error) => this.report(error)) : undefined;
    const { provider } = this;
    if (provider === undefined) return;
    for (const code of plan.codes) if (!this.withdrawn.has(code)) provider.provide(code);
    if (this.connection !== undefined) provider.provider.attach(this.connection);
    else {
      const host = provider.provider.host(process.context);
      transport.listen(plan.address!, host).then(
        (listener) => {
          this.listener = listener;
        },
        (error) => sim.world.fail(error),
      );
    }
  }

  private report(error: TrunklineError): void {
    // REFUSED is expected for a final response that waited for credit until its subscription had ended.
    if (error instanceof TrunklineError && error.code === 'REFUSED') return;
    this.sim.world.fail(error);
  }

  /**
   * Closes the SDKs gracefully and calls `done` when the process has exited. Checks that no SDK timer remains (rule
   * 12).
   */
  leave(done: () => void): void {
    const { process, subscriber, provider, sim, name } = this;
    if (process === undefined || !this.up) return;
    sim.world.trace(`leave ${name}`);
    const closed = Promise.all([subscriber?.client.close(), provider?.close()]);
    for (const handle of subscriber?.handles ?? []) handle.left = true;
    closed
      .then(() => this.listener?.close())
      .then(
        () => {
          const { size } = process.timers;
          if (size > 0) sim.world.fail(new Violation('nothing left', '12', `${name}: ${size} timers after close`));
          if (process.alive) this.crash();
          done();
        },
        (error) => sim.world.fail(error),
      );
  }

  crash(): void {
    const { process, sim } = this;
    if (process === undefined || !process.alive) return;
    sim.world.trace(`crash ${this.name}`);
    process.kill();
    this.listener = undefined;
    for (const run of this.provider?.runs ?? []) sim.runs.delete(run);
    for (const handle of this.subscriber?.handles ?? []) {
      handle.left = true;
      sim.handles.delete(handle);
    }
  }
}
