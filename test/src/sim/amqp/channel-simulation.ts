import { EMPTY_TABLE } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { HEADER, method } from '../../support/amqp-frames.js';
import { SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { SimulatedDisk } from '../../support/simulated-store.js';
import { SimBroker } from './broker-process.js';
import { FairnessChecker } from './fairness-checker.js';
import { MethodReader } from './methods.js';
import { OrderChecker } from './order-checker.js';
import { CHANNEL, type Probe, type ProbeChannel } from './probe.js';
import { type AmqpScenario, makeAmqpScenario } from './scenario.js';

const ORDER_CHECKERS = 4;
/** Maximum time for all probes to finish, in milliseconds. */
const FINISH_WITHIN = 120_000;
const ignore = () => {};

/** Runs the channel order and fairness checkers concurrently, with random disk and network latency but no faults. */
export class ChannelSimulation {
  readonly world: SimulatedRuntime;
  private readonly scenario: AmqpScenario;
  private readonly broker: SimBroker;
  private readonly probes = new Map<string, Probe>();

  constructor(seed: number) {
    const world = new SimulatedRuntime(seed);
    this.world = world;
    this.scenario = makeAmqpScenario(seed);
    const disk = new SimulatedDisk(world.dice, (ms, run) => world.later(Math.ceil(ms), run, this.broker.process));
    disk.behaviour.flush = this.scenario.flush;
    this.broker = new SimBroker(world, disk, ignore);
  }

  get delivered(): number {
    return [...this.probes.values()].reduce((sum, { delivered }) => sum + delivered, 0);
  }

  async run(print?: (line: string) => void): Promise<void> {
    const { world, broker, probes } = this;
    world.print = print;
    try {
      world.later(0, () => broker.start());
      await world.until(FINISH_WITHIN, 50, () => broker.alive);
      for (let index = 1; index <= ORDER_CHECKERS; index++) this.connect(`order-${index}`, OrderChecker);
      this.connect('fairness', FairnessChecker);
      const unfinished = () => [...probes].filter(([, { done }]) => !done).map(([name]) => name);
      if (await world.until(FINISH_WITHIN, 250, () => unfinished().length === 0)) return;
      throw new Violation('convergence', 'AMQP', `${unfinished().join(', ')} did not finish`);
    } catch (error) {
      world.fail(error);
    }
  }

  private connect(name: string, Checker: new (name: string, channel: ProbeChannel) => Probe): void {
    const { world } = this;
    const process = new SimProcess(world, name, {});
    const tcp = this.broker.accept(process, this.scenario.delay, { written: ignore, read: ignore, over: ignore });
    const send = (...frames: readonly Uint8Array[]) => tcp.send(Buffer.concat(frames));
    const probe = new Checker(name, {
      dice: world.dice,
      send,
      later: (delay, run) => world.later(delay, run, process),
      fail: (violation) => world.fail(violation),
    });
    this.probes.set(name, probe);
    const reader = new MethodReader(false, (_channel, said, body) => {
      world.trace(`${name} got ${said.name} ${body}`);
      if (said.name === 'connection.start') {
        const login = { mechanism: 'PLAIN', response: '\0guest\0guest', locale: 'en_US' };
        send(method(0, 'connection.start-ok', { clientProperties: EMPTY_TABLE, ...login }));
      } else if (said.name === 'connection.tune') {
        const tune = { channelMax: 2047, frameMax: 4096, heartbeat: 0 };
        send(method(0, 'connection.tune-ok', tune), method(0, 'connection.open', { virtualHost: '/' }));
      } else if (said.name === 'connection.open-ok') send(method(CHANNEL, 'channel.open', {}));
      else if (said.name === 'channel.open-ok') probe.start();
      else probe.onMethod(said, body);
    });
    tcp.onData = (bytes) => reader.read(bytes);
    tcp.send(HEADER);
  }
}
