import { type SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { SimulatedDisk } from '../../support/simulated-store.js';
import { SimBroker } from './broker-process.js';
import { BudgetChecker } from './budget-checker.js';
import { type AmqpClientWorld, SimAmqpClient } from './client.js';
import { AmqpLedger } from './ledger.js';
import { type AmqpScenario, makeAmqpScenario } from './scenario.js';
import type { SimTcp } from './tcp.js';

/** Maximum time for all queues to drain after the last fault, in milliseconds. */
const CONVERGE_WITHIN = 60_000;

/** Simulates AMQP clients in three phases: process and connection faults, recovery, and a check for leftover state. */
export class AmqpSimulation implements AmqpClientWorld {
  readonly world: SimulatedRuntime;
  readonly scenario: AmqpScenario;
  readonly book: AmqpLedger;
  readonly broker: SimBroker;
  readonly clients: readonly SimAmqpClient[];
  calm = false;
  private readonly budget: BudgetChecker | undefined;
  private lastId = 0;

  /** @param isMemoryLow Gives the broker so little memory that it often blocks publishers. */
  constructor(
    readonly seed: number,
    isMemoryLow = false,
  ) {
    const world = new SimulatedRuntime(seed);
    this.world = world;
    this.scenario = makeAmqpScenario(seed);
    const { flush, clients } = this.scenario;
    this.book = new AmqpLedger(world, flush[1], isMemoryLow);
    const disk = new SimulatedDisk(world.dice, (ms, run) => world.later(Math.ceil(ms), run, this.broker.process));
    disk.behaviour.flush = flush;
    this.broker = new SimBroker(world, disk, () => this.book.brokerDied());
    this.clients = clients.map((name) => new SimAmqpClient(name, this));
    this.budget = isMemoryLow ? new BudgetChecker(world, this.broker) : undefined;
    world.afterStep = (process) => {
      if (process !== this.broker.process) return;
      this.book.brokerStep();
      this.budget?.brokerStep();
    };
  }

  nextId(): string {
    return `m${++this.lastId}`;
  }

  connect(client: SimProcess): SimTcp | undefined {
    if (!this.broker.alive) return undefined;
    return this.broker.accept(client, this.scenario.delay, this.book.connected(client.name));
  }

  async run(print?: (line: string) => void): Promise<void> {
    const { world } = this;
    world.print = print;
    const unhandled = (reason: unknown) => world.fail(reason);
    process.on('unhandledRejection', unhandled);
    try {
      await this.phases();
      await new Promise((resolve) => setImmediate(resolve));
    } catch (error) {
      world.fail(error);
    } finally {
      process.off('unhandledRejection', unhandled);
    }
  }

  private async phases(): Promise<void> {
    const { world, scenario, clients } = this;
    this.broker.start();
    for (const client of clients) world.later(world.dice.between(0, 200), () => client.start());
    await world.run(world.now + 800);
    this.nextFault();
    await world.run(world.now + scenario.faultMs);
    world.trace('peace');
    this.calm = true;
    const well = await world.until(CONVERGE_WITHIN, 250, () => this.whyNotConverged() === undefined);
    if (!well) throw new Violation('convergence', 'AMQP', `${this.whyNotConverged()}`);
    this.book.drained();
    world.trace('all leave');
    for (const client of clients) client.leave();
    await world.run(world.now + 5000);
    this.checkNothingLeft();
    this.budget?.checkReleased();
  }

  private nextFault(): void {
    const { world, scenario } = this;
    const { dice } = world;
    world.later(dice.between(scenario.faultEvery / 2, scenario.faultEvery * 2), () => {
      if (this.calm) return;
      const fault = dice.pick(scenario.faults);
      const client = dice.pick(this.clients);
      const back = dice.between(10, 1500);
      if (fault === 'break') client.break();
      else if (fault === 'clientCrash') {
        client.crash();
        world.later(back, () => client.start());
      } else if (this.broker.alive) {
        this.broker.crash();
        world.later(back, () => this.broker.start());
      }
      this.nextFault();
    });
  }

  /** Describes what has not converged yet, or returns undefined if everything has. */
  private whyNotConverged(): string | undefined {
    const { broker, clients, book } = this;
    if (!broker.alive) return 'no broker';
    for (const client of clients) {
      client.start();
      if (!client.ready) return `${client.name} is not connected`;
      client.consumeAll();
    }
    if (book.unconfirmed > 0) return `${book.unconfirmed} publishes are not confirmed`;
    for (const { queue, declaration } of broker.queues!.all()) {
      for (const { waitingCount, inFlightCount } of queue.groups.values()) {
        if (waitingCount + inFlightCount === 0) continue;
        return `${declaration.name}: ${waitingCount} wait, ${inFlightCount} are in flight`;
      }
      if (queue.depth > 0) return `${declaration.name}: ${queue.depth} are left`;
    }
    return undefined;
  }

  private checkNothingLeft(): void {
    const { connections, queues, broker } = this.broker;
    let members = 0;
    for (const { queue } of queues!.all()) {
      for (const group of queue.allGroups()) members += group.members.length + group.inFlightCount;
    }
    const left = connections.size + broker!.connections.size + members;
    if (left > 0) throw new Violation('nothing left', 'AMQP', `${connections.size} connections, ${members} members`);
  }
}
