import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { relayTo } from '../support/memory-relays.js';
import { SimProcess, SimulatedRuntime, Violation } from '../support/simulated-runtime.js';
import { noHandlers } from './dispatcher-process.js';
import { Network } from './network.js';
import { limits } from './scenario.js';

const EDGE = 'tcp://127.0.0.1:7401';
const CENTRE = 'tcp://127.0.0.1:7402';
const CODES = [1, 2, 3];
const FAULTS_MS = 15_000;

/** Body of every response: the ID of the handler call and the response's number within that call. */
interface Body {
  readonly run: number;
  readonly n: number;
}

/** Checks one subscription at the edge dispatcher for duplicates and unreported losses. */
class Watched {
  last: Body = { run: 0, n: 0 };
  count = 0;
  /**
   * True if responses may be missing before the next response, because of a gap event or because the subscription is
   * new.
   */
  private reported = true;

  constructor(
    readonly code: number,
    readonly subscription: Subscription,
    fail: (what: string) => void,
  ) {
    subscription.on('gap', () => {
      this.reported = true;
    });
    subscription.on('end', ({ code: reason }) => fail(`${code} ended: ${reason}`));
    subscription.on('message', (message) => {
      const body = message.json() as Body;
      const { run, n } = this.last;
      if (body.run < run || (body.run === run && body.n <= n)) fail(`${code}: ${body.run}.${body.n} after ${run}.${n}`);
      const next = body.run === run ? n + 1 : 1;
      if (body.n !== next && !this.reported)
        fail(`${code}: ${body.run}.${body.n} after ${run}.${n} without a gap event`);
      this.reported = false;
      this.last = body;
      this.count++;
    });
  }
}

/** Simulates a provider, a central dispatcher, a relaying edge dispatcher and its subscribers under faults. */
export class RelaySimulation {
  readonly world: SimulatedRuntime;
  private readonly network: Network;
  private readonly watched: Watched[] = [];
  private centre: { process: SimProcess; dispatcher: Dispatcher };
  private readonly edge: { process: SimProcess; dispatcher: Dispatcher };
  /** Active handler calls, each with the number of its last response. */
  private readonly runs = new Map<number, { readonly code: number; n: number }>();
  private lastRun = 0;
  private silent = false;

  constructor(readonly seed: number) {
    this.world = new SimulatedRuntime(seed);
    const { dice } = this.world;
    const times = { delay: dice.pick([1, 10]), jitter: dice.pick([1, 40]), redial: dice.pick([20, 200]) };
    this.network = new Network(this.world, times, { sent() {}, delivered() {}, damaged() {} });
    this.centre = this.dispatcher(CENTRE, {});
    this.edge = this.dispatcher(EDGE, { providers: [relayTo(CENTRE)] });
    this.provide();
    for (let index = 1; index <= 3; index++) this.subscribe(`subscriber-${index}`);
  }

  private dispatcher(address: string, more: object) {
    const { dice } = this.world;
    const keep = dice.pick<object | string>([{ ring: 5 }, { ring: 1000 }, 'none']);
    const session = { receiveWindow: dice.pick([2000, 60_000]), outbox: dice.pick([2000, 60_000]) };
    const services = CODES.map((code) => ({ code, keep, probeAfter: '900ms', resendAfter: '400ms', ...more }));
    const configuration = configure(services, { listen: [address], session });
    const process = new SimProcess(this.world, address, { ...limits, receiveWindow: session.receiveWindow });
    const transport = this.network.transport(process);
    const options = { context: process.context, transport, configuration, handlers: noHandlers, log: silentLog };
    const dispatcher = new Dispatcher(options);
    dispatcher.start().catch((error) => this.world.fail(error));
    return { process, dispatcher };
  }

  private connection(name: string, address: string): { process: SimProcess; connection: Connection } {
    const process = new SimProcess(this.world, name, limits);
    const transport = this.network.transport(process);
    const connection = new Connection({ context: process.context, transport, addresses: [address], log: silentLog });
    return { process, connection };
  }

  private provide(): void {
    const { world } = this;
    const { process, connection } = this.connection('provider', CENTRE);
    const provider = new Provider();
    for (const code of CODES) {
      provider.provide(code, (subscription) => {
        const id = ++this.lastRun;
        const run = { code, n: 0 };
        this.runs.set(id, run);
        const tick = () => {
          if (!this.runs.has(id)) return;
          const burst = world.dice.chance(0.1) ? 20 : 1;
          for (let index = 0; index < burst && !this.silent; index++) {
            if (subscription.respond({ run: id, n: run.n + 1 })) run.n++;
          }
          world.later(world.dice.between(20, 300), tick, process);
        };
        tick();
        return () => void this.runs.delete(id);
      });
    }
    provider.attach(connection);
  }

  private subscribe(name: string): void {
    const client = new Client(this.connection(name, EDGE).connection);
    for (const code of CODES) {
      this.watched.push(new Watched(code, client.subscribe(code), (what) => this.fail(`${name}: ${what}`)));
    }
  }

  private fail(what: string): void {
    this.world.fail(new Violation('relay', '1', what));
  }

  /** Injects one fault into the central dispatcher or the link between the dispatchers. */
  private breakSomething(): void {
    const { world, network } = this;
    const { dice } = world;
    const kind = dice.pick(['break', 'break', 'partition', 'pause', 'crash']);
    world.trace(kind);
    if (kind === 'break') {
      for (const wire of [...network.wires]) if (wire.dialler === this.edge.process) network.break(wire, 1);
    } else if (kind === 'partition') {
      network.block(EDGE, CENTRE);
      world.later(dice.between(100, 5000), () => network.unblock(EDGE, CENTRE, dice.chance(0.5)));
    } else if (kind === 'pause') {
      const { process } = this.centre;
      process.pause();
      world.later(dice.between(100, 5000), () => process.resume());
    } else if (this.centre.process.alive) {
      this.centre.process.kill();
      world.later(dice.between(10, 1000), () => {
        this.centre = this.dispatcher(CENTRE, {});
      });
    }
  }

  async run(): Promise<number> {
    const { world } = this;
    world.afterStep = () => {
      for (const stream of this.edge.dispatcher.registry.allStreams()) {
        if (stream.upstreams.length > 1) this.fail(`${stream.code} has two upstreams`);
      }
    };
    await world.run(world.now + 2000);
    for (const end = world.now + FAULTS_MS; world.now < end;) {
      this.breakSomething();
      await world.run(world.now + world.dice.between(200, 3000));
    }
    world.trace('peace');
    await world.run(world.now + 6000);
    this.network.heal();
    await world.run(world.now + 20_000);
    this.silent = true;
    await world.run(world.now + 5000);
    this.check();
    return this.watched.reduce((sum, { count }) => sum + count, 0);
  }

  /**
   * Checks that, after recovery, each code has one upstream subscription and every subscriber has its last response.
   */
  private check(): void {
    const runs = [...this.runs].sort(([, a], [, b]) => a.code - b.code);
    if (runs.map(([, { code }]) => code).join() !== CODES.join()) {
      throw new Violation('relay', '1', `runs of ${runs.map(([, { code }]) => code).join()}`);
    }
    for (const { code, last, subscription } of this.watched) {
      const [run, { n }] = runs.find(([, each]) => each.code === code)!;
      if (subscription.state !== 'live' || last.run !== run || last.n !== n) {
        const has = `${subscription.state} at ${last.run}.${last.n}`;
        throw new Violation('relay', '11', `${code} is ${has}, the provider at ${run}.${n}`);
      }
    }
  }
}
