import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { isOtherTerm } from '../../../dispatcher/dist/cluster/streams/clustered-stream.js';
import { joinCluster } from '../../../dispatcher/dist/join-cluster.js';
import { configure } from '../support/memory-dispatcher.js';
import { SimProcess, SimulatedRuntime, Violation } from '../support/simulated-runtime.js';
import { noHandlers } from './dispatcher-process.js';
import { LeaseLog } from './lease-log.js';
import { Network } from './network.js';
import { limits } from './scenario.js';

const NODES = ['a', 'b', 'c'];
const SOURCE = 'tcp://127.0.0.1:7300';
const CODE = 1;
const FAULTS_MS = 40_000;
const REQUESTS = 12;
const LEASE = 6000;
/** Maximum overlap between one node's CANCEL and another node's REQUEST at the provider, in milliseconds. */
const CROSSING = 150;

const addressOf = (node: string) => `tcp://127.0.0.1:74${NODES.indexOf(node)}0`;

/** One upstream subscription as the provider sees it. */
interface Run {
  readonly params: string;
  /** The provider process that serves the subscription. */
  readonly process: SimProcess;
}

interface Node {
  readonly name: string;
  process: SimProcess;
  dispatcher: Dispatcher;
}

/** Body of every response: the ID of the upstream subscription and the response's number within that subscription. */
interface Body {
  readonly run: number;
  readonly n: number;
}

/** Checks one client subscription for duplicates, reordering and unreported losses. */
class Watcher {
  private last: Body = { run: 0, n: 0 };
  private sequence = 0;
  /**
   * True if responses may be missing before the next response, because of a gap event or because the subscription is
   * new.
   */
  private reported = true;
  /** True if a status event arrived since the last response, which can indicate a new owner. */
  private marked = false;
  /** Sequence number at the latest acceptance. The retained responses may end before this number. */
  private joined = 0;
  /** Sequence number at which the latest gap ends. A gap precedes a snapshot that it lies within. */
  private gapEnd = 0;
  count = 0;
  /** Number of gap events. `stale` counts the changes to that state. */
  gaps = 0;
  stale = 0;
  /** Number of gap events that report a new history. */
  restarts = 0;

  constructor(
    readonly subscription: Subscription,
    readonly params: string,
    /** Whether the nodes retain every response. */
    keepsAll: boolean,
    fail: (checker: string, what: string) => void,
  ) {
    let before = '';
    subscription.on('status', ({ state }) => {
      this.marked = true;
      if (state === 'stale' && before !== 'stale') this.stale++;
      before = state;
    });
    subscription.on('accepted', ({ sequence }) => {
      this.joined = sequence;
      // A retained last value may come from a previous owner, and nothing that follows it is owed to a new subscriber.
      if (!keepsAll && this.count === 0) this.gapEnd = sequence;
    });
    subscription.on('end', ({ code }) => fail('ends', `${params} ended: ${code}`));
    subscription.on('gap', ({ last, reason }) => {
      this.reported = true;
      this.gaps++;
      if (reason === 'history lost') this.restarts++;
      // An isolated node can have older responses of another history, which it must mark as stale.
      if (reason === 'history lost' && subscription.state === 'stale') this.last = { run: 0, n: 0 };
      this.gapEnd = last || this.joined;
      // A gap without a position means that all nodes were down and a new history has begun.
      if (last === 0) this.sequence = 0;
    });
    subscription.on('message', (message) => {
      const body = message.json() as Body;
      const { run, n } = this.last;
      const what = `${params}: ${body.run}.${body.n} after ${run}.${n}`;
      this.count++;
      if (body.run < run || (body.run === run && body.n <= n)) fail('order', what);
      if (message.sequence <= this.sequence) fail('sequences', `${message.sequence} after ${this.sequence}, ${what}`);
      if (keepsAll && body.n !== (body.run === run ? n + 1 : 1) && !this.reported)
        fail('losses', `${what}, and no gap`);
      if (message.sequence > Math.max(this.sequence, this.joined) + 1 && !this.reported && !this.marked)
        fail('sequences', `${message.sequence} after ${this.sequence} without a gap or status event, ${what}`);
      if (this.sequence > 0 && isOtherTerm(this.sequence, message.sequence) && this.gapEnd <= this.sequence)
        fail('handover', `the owner has changed without a gap, ${what}`);
      this.marked = false;
      this.last = body;
      this.sequence = message.sequence;
      this.reported = false;
    });
  }
}

export interface ClusterTerms {
  /** The service's `keep` option. Chosen randomly by default. */
  readonly keep?: string | object;
  readonly alone?: 'keep' | 'stop';
  /** Nodes to which a dynamic provider connects. By default, all nodes connect to one static provider. */
  readonly dialled?: readonly string[];
  /**
   * Whether bulk tasks handle one stream per time slice with long pauses, as with very many streams or on a busy
   * machine.
   */
  readonly slow?: boolean;
  /** Whether the faults include the loss of all leases. */
  readonly wipes?: boolean;
  /** Number of busy streams that each of the simulation's subscribers requests. */
  readonly requests?: number;
  /** Further services, which the simulation itself does not use. */
  readonly services?: readonly object[];
  readonly contracts?: readonly string[];
  readonly nodeLimits?: { readonly patience: number };
}

/** Simulates a cluster of three dispatchers, a provider and subscribers under faults. */
export class ClusterSimulation {
  readonly world: SimulatedRuntime;
  readonly log: LeaseLog;
  readonly network: Network;
  readonly nodes = new Map<string, Node>();
  readonly runs = new Map<number, Run>();
  readonly watchers: Watcher[] = [];
  /** Total number of subscriptions that the providers have received. */
  asked = 0;
  /** Number of subscriptions that overlapped with an equal subscription, however briefly. */
  doubled = 0;
  private readonly keep: string | object;

  constructor(
    readonly seed: number,
    private readonly terms: ClusterTerms = {},
  ) {
    this.world = new SimulatedRuntime(seed);
    const { dice } = this.world;
    const times = { delay: dice.pick([1, 5]), jitter: dice.pick([1, 20]), redial: dice.pick([20, 200]) };
    this.network = new Network(this.world, times, { sent() {}, delivered() {}, damaged() {} });
    this.keep = terms.keep ?? dice.pick<string | object>(['last', { ring: 1000 }]);
    this.log = new LeaseLog(this.world, dice.pick([2, 40]));
    if (terms.dialled === undefined) this.listen();
    for (const node of terms.dialled ?? []) this.offerAt(node);
    for (const name of NODES) this.start(name);
    for (let index = 0; index < 3; index++) this.subscribe(`subscriber-${index}`, index);
  }

  start(name: string): void {
    const address = addressOf(name);
    const providers = this.terms.dialled === undefined ? [SOURCE] : 'dynamic';
    const service = { code: CODE, keep: this.keep, providers, probeAfter: '2s', resendAfter: '400ms' };
    const configuration = configure([service, ...(this.terms.services ?? [])], {
      listen: [address],
      contracts: this.terms.contracts,
    });
    const process = new SimProcess(this.world, address, { ...limits, ...this.terms.nodeLimits });
    const members = this.log.members(name, process);
    const dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration,
      handlers: noHandlers,
      log: silentLog,
      joinCluster,
      cluster: {
        node: name,
        version: '1',
        members,
        claims: members.claims,
        listen: [],
        addresses: [address],
        lease: LEASE,
        grace: 1000,
        maxLinkDelay: 2000,
        alone: this.terms.alone ?? 'stop',
      },
    });
    if (this.terms.slow) this.slowDown(dispatcher, process);
    dispatcher.start().catch((error) => this.world.fail(error));
    this.nodes.set(name, { name, process, dispatcher });
  }

  private slowDown({ core: { bulkTasks } }: Dispatcher, process: SimProcess): void {
    const { world } = this;
    const resume = bulkTasks.resume.bind(bulkTasks);
    const longest = world.dice.pick([1, 10, 40]);
    const turn = () => {
      if (resume(0)) world.later(world.dice.between(0, longest), turn, process);
      return false;
    };
    bulkTasks.resume = turn;
  }

  /** Starts a static provider to which all nodes connect. */
  private listen(): void {
    const { world, network } = this;
    const process = new SimProcess(world, 'provider', limits);
    const host = this.provider(process).host(process.context);
    const transport = network.transport(process);
    transport.listen(SOURCE, host).catch((error) => world.fail(error));
  }

  /** Starts a dynamic provider that connects to one node. */
  offerAt(node: string): SimProcess {
    const process = new SimProcess(this.world, `provider of ${node}`, limits);
    const transport = this.network.transport(process);
    const { context } = process;
    const addresses = [addressOf(node)];
    this.provider(process).attach(new Connection({ context, transport, addresses, log: silentLog }));
    return process;
  }

  /** Connects a new client process to one node. */
  dial(node: string, process = this.newProcess(`client of ${node}`)): Connection {
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses: [addressOf(node)], log: silentLog });
  }

  newProcess(name: string): SimProcess {
    return new SimProcess(this.world, name, limits);
  }

  private provider(process: SimProcess): Provider {
    const { world } = this;
    const provider = new Provider();
    provider.provide(CODE, (subscription) => {
      const params = JSON.stringify(subscription.params);
      const id = ++this.asked;
      this.runs.set(id, { params, process });
      this.checkRuns(params);
      let n = 0;
      const tick = () => {
        if (!this.runs.has(id)) return;
        if (subscription.respond({ run: id, n: n + 1 })) n++;
        world.later(world.dice.between(50, 400), tick, process);
      };
      tick();
      return () => void this.runs.delete(id);
    });
    return provider;
  }

  /** Checks that a stream has no duplicate upstream subscription, except briefly while messages cross. */
  private checkRuns(params: string): void {
    if (this.terms.alone === 'keep') return;
    const same = [...this.runs].filter(([, run]) => run.params === params);
    if (same.length < 2) return;
    this.doubled++;
    this.world.later(CROSSING, () => {
      const still = same.filter(([id, { process }]) => this.runs.has(id) && process.alive);
      if (still.length > 1) this.fail('one upstream', `${params} has ${still.length} subscriptions at the provider`);
    });
  }

  private subscribe(name: string, first: number): void {
    const { world } = this;
    const process = new SimProcess(world, name, limits);
    const addresses = NODES.map((_, index) => addressOf(NODES[(first + index) % NODES.length]!));
    const transport = this.network.transport(process);
    const client = new Client(new Connection({ context: process.context, transport, addresses, log: silentLog }));
    for (let index = 0; index < (this.terms.requests ?? REQUESTS); index++) {
      const subscription = client.subscribe(CODE, { params: { index } });
      const fail = (checker: string, what: string) => {
        // With alone "keep", partitions run independently and subscribers move between them, so only some checks apply.
        if (this.terms.alone !== 'keep' || checker === 'ends' || checker === 'sequences')
          this.fail(checker, `${name}: ${what}`);
      };
      const params = JSON.stringify({ index });
      this.watchers.push(new Watcher(subscription, params, this.keep !== 'last', fail));
    }
  }

  private fail(checker: string, what: string): void {
    this.world.fail(new Violation(checker, '1', what));
  }

  private breakSomething(): void {
    const { world, log, network } = this;
    const { dice } = world;
    const node = this.nodes.get(dice.pick(NODES))!;
    const kind = dice.pick([
      'kill',
      'power',
      'freeze',
      'cut',
      'cut',
      'break',
      'stop',
      ...(this.terms.wipes ? ['wipe'] : []),
    ]);
    // An isolated node releases its streams within `grace`, which a paused node cannot do, so the two faults are never
    // combined.
    if ((kind === 'freeze' && log.isCut(node.name)) || (kind === 'cut' && node.process.paused)) return;
    world.trace(`${kind} ${node.name}`);
    if (kind === 'freeze') {
      const { process } = node;
      process.pause();
      world.later(dice.between(100, 2 * LEASE), () => process.resume());
    } else if (kind === 'cut') {
      log.cut(node.name);
      world.later(dice.between(10, 2 * LEASE), () => log.restore(node.name));
    } else if (kind === 'break') {
      for (const wire of [...network.wires]) {
        if (wire.dialler.name === node.process.name && wire.acceptor.name !== 'provider') network.break(wire, 1);
      }
    } else if (kind === 'stop') this.stop(node);
    else if (kind === 'wipe') log.wipe();
    else if (node.process.alive) {
      if (kind === 'power') log.vanish(node.name);
      else {
        // The operating system closes the connections of a killed process.
        for (const wire of [...network.wires]) {
          if (wire.dialler === node.process || wire.acceptor === node.process) network.break(wire, 1);
        }
      }
      node.process.kill();
      // After a power failure, the machine returns only after its providers have timed out its sessions.
      const least = kind === 'power' ? LEASE : 10;
      world.later(dice.between(least, 2 * LEASE), () => this.start(node.name));
    }
  }

  /** Restarts a node gracefully. */
  stop(node: Node): void {
    const { process, dispatcher } = node;
    if (!process.alive) return;
    dispatcher.stop().then(
      () => {
        if (!process.alive) return;
        process.kill();
        this.world.later(this.world.dice.between(10, 3000), () => this.start(node.name));
      },
      (error) => this.world.fail(error),
    );
  }

  /** Returns the params of the active upstream subscriptions. */
  private running(): string[] {
    return [...this.runs.values()].filter(({ process }) => process.alive).map(({ params }) => params);
  }

  /** Describes what has not converged yet, or returns undefined if everything has. */
  whyNotConverged(): string | undefined {
    const wanted = new Set(this.watchers.map(({ params }) => params));
    for (const { subscription, params } of this.watchers) {
      if (subscription.state !== 'live') return `${params} is ${subscription.state}`;
    }
    const served = this.running();
    if (served.length !== wanted.size) return `${served.length} subscriptions at the provider, ${wanted.size} wanted`;
    return undefined;
  }

  async converge(within = 40_000): Promise<void> {
    const converged = await this.world.until(within, 100, () => this.whyNotConverged() === undefined);
    if (!converged) throw new Violation('convergence', '11', this.whyNotConverged()!);
    this.world.trace('converged');
  }

  /** Waits until every watcher has received another response. */
  async flows(watchers = this.watchers): Promise<void> {
    const before = watchers.map(({ count }) => count);
    const silent = () => watchers.find(({ count }, index) => count === before[index]);
    const converged = await this.world.until(10_000, 100, () => silent() === undefined);
    if (!converged) throw new Violation('convergence', '11', `${silent()!.params} receives no responses`);
  }

  async run(): Promise<number> {
    const { world } = this;
    await this.converge();
    for (const end = world.now + FAULTS_MS; world.now < end;) {
      this.breakSomething();
      await world.run(world.now + world.dice.between(100, LEASE));
    }
    world.trace('peace');
    await world.run(world.now + 2 * LEASE);
    this.network.heal();
    await this.converge();
    await this.flows();
    return this.watchers.reduce((sum, { count }) => sum + count, 0);
  }
}
