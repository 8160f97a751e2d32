import { Connection, silentLog, TrunklineError } from '@trunkline/proto/internal';
import { type Provided, type ProvidedCall, Provider } from '@trunkline/publisher/core';
import { Client, command } from '@trunkline/subscriber/core';
import { SimProcess } from '../../support/simulated-runtime.js';
import { limits } from '../scenario.js';
import { providerAddress } from '../streams/deployment.js';
import { type Attempt, type Order, traceparentOf } from './checker.js';
import { tokenOf } from './dispatchers.js';
import { CODE, LONG_TIMEOUT } from './scenario.js';
import type { CommandSimulation } from './simulation.js';

function connect(sim: CommandSimulation, process: SimProcess, addresses: string[], token: () => string): Connection {
  const transport = sim.network.transport(process);
  return new Connection({ context: process.context, transport, addresses, token, attempt: 300, log: silentLog });
}

/** A provider for every node, across all its restarts. */
export class ProviderProcess {
  process!: SimProcess;
  readonly running = new Set<Attempt>();
  /** Undefined during a restart. */
  private provider: Provider | undefined = undefined;
  private registration: Provided | undefined = undefined;

  constructor(
    private readonly sim: CommandSimulation,
    private readonly index: number,
  ) {
    this.start();
  }

  private start(): void {
    const { sim, index } = this;
    const process = new SimProcess(sim.world, `provider-${index}`, limits);
    const provider = new Provider();
    sim.world.trace(`${process.name} starts`);
    provider.on('error', ({ code }) => sim.world.trace(`${process.name} reports ${code}`));
    this.process = process;
    this.provider = provider;
    this.running.clear();
    this.provide();
    if (sim.scenario.hasStaticProviders) {
      void sim.network.transport(process).listen(providerAddress(index), provider.host(process.context));
      return;
    }
    const [first, ...others] = sim.hosts.map(({ address }) =>
      connect(sim, process, [address], () => tokenOf(process.name)),
    );
    provider.attach(first!);
    for (const other of others) provider.offerAt(other);
  }

  private provide(): void {
    const { process } = this;
    this.registration = this.provider?.provideCall(CODE, (call) => this.handle(call, process));
  }

  private async handle(call: ProvidedCall, process: SimProcess): Promise<string> {
    const { world, checker, isRough, isCalm } = this.sim;
    const { dice } = world;
    const attempt = checker.attemptsIn(JSON.stringify(call.trace))[0]!;
    try {
      checker.started(attempt, process, call);
    } catch (error) {
      // The SDK would report a defect of the checker as the handler's error.
      world.fail(error);
    }
    this.running.add(attempt);
    const ms = isCalm ? 10 : dice.pick([0, 5, 50, 200, 800]);
    if (isRough && dice.chance(0.02)) await new Promise((resolve) => call.signal.addEventListener('abort', resolve));
    else if (ms > 0) await new Promise<void>((resolve) => world.later(ms, resolve, process));
    this.running.delete(attempt);
    const fails = !isCalm && dice.chance(0.15);
    attempt.produced = `${fails ? 'error' : 'answer'} of run ${attempt.id}`;
    if (!fails) return attempt.produced;
    // Handlers pass on the errors of their own calls, of which NOT_PROVIDED makes the outcome unknown (M-220).
    const code = dice.pick([
      'REFUSED',
      'TIMEOUT',
      'SHUTTING_DOWN',
      isRough ? 'NOT_PROVIDED' : 'LIMIT_EXCEEDED',
    ] as const);
    throw new TrunklineError(code, attempt.produced, { retryable: code !== 'REFUSED' });
  }

  withdraw(ms: number): void {
    const { registration, process, sim } = this;
    if (registration === undefined || process.paused) return;
    this.registration = undefined;
    registration.withdraw();
    sim.world.later(ms, () => this.provide(), process);
  }

  restart(how: 'stop' | 'close' | 'crash', downtime: number): void {
    const { provider, process, sim } = this;
    if (provider === undefined) return;
    this.provider = undefined;
    this.registration = undefined;
    sim.restart(process, downtime, how === 'crash' ? undefined : () => provider[how](), () => this.start());
  }
}

/** An application that places orders, and repeats some with their key. All callers choose the same keys. */
export class Caller {
  readonly process: SimProcess;
  readonly pending = new Set<Attempt>();
  hasChangedUser = false;
  /** In a cluster, the second client prefers another node, as a load balancer may. */
  private readonly clients: Client[];
  private user: string;
  private orders = 0;

  constructor(
    private readonly sim: CommandSimulation,
    name: string,
    addresses: string[],
  ) {
    const { world, scenario } = sim;
    const token = () =>
      tokenOf(this.user, sim.isCalm ? undefined : scenario.tokenLife && world.now + scenario.tokenLife);
    this.user = name;
    this.process = new SimProcess(world, name, limits);
    const open = (index: number) => {
      const rotated = [...addresses.slice(index), ...addresses.slice(0, index)];
      const client = new Client(connect(sim, this.process, rotated, token));
      client.on('error', ({ code }) => {
        world.trace(`${name} reports ${code}`);
        if (client.connection.hasUserChanged) this.clients[index] = open(index);
      });
      return client;
    };
    this.clients = addresses.slice(0, 2).map((_, index) => open(index));
  }

  /** Switches between two users, from the next token on. The client then closes, and is replaced. */
  changeUser(): void {
    const { name } = this.process;
    this.hasChangedUser = true;
    this.user = this.user === name ? `${name}-other` : name;
  }

  newOrder(hasKey: boolean): Order {
    const key = `order-${++this.orders}`;
    return { name: `${this.process.name}/${key}`, key: hasKey ? key : undefined, caller: this, attempts: [], runs: [] };
  }

  send(order: Order): Attempt {
    const { world, checker, isRough } = this.sim;
    const { dice } = world;
    const isUnknown = order.attempts.some(({ result }) => result?.startsWith('OUTCOME_UNKNOWN'));
    const attempt = checker.attempt(order, isUnknown && this.sim.repeats !== 'plain');
    const abort = isRough && dice.chance(0.05) ? new AbortController() : undefined;
    if (abort) world.later(dice.pick([0, 10, 300]), () => abort.abort(), this.process);
    this.pending.add(attempt);
    // After a change of the user, the clients can have different users, and therefore different keys.
    const client = this.clients[this.hasChangedUser ? 0 : attempt.id % this.clients.length]!;
    void command(client, CODE, {
      params: order.name,
      execution: order.key,
      repeat: attempt.isRepeat,
      trace: { traceparent: traceparentOf(attempt) },
      timeoutMs: isRough && dice.chance(0.15) ? dice.pick([10, 200, 1500]) : LONG_TIMEOUT,
      signal: abort?.signal,
    })
      .then(
        (answer) => checker.answered(attempt, answer.text()),
        (error) => checker.failed(attempt, error),
      )
      .then(() => {
        this.pending.delete(attempt);
        this.maybeRepeat(order, attempt.result!.startsWith('answer') ? 0.15 : 0.5);
      });
    // A double click repeats a command that has not ended.
    this.maybeRepeat(order, 0.1);
    return attempt;
  }

  private maybeRepeat(order: Order, chance: number): void {
    const { sim } = this;
    const { dice } = sim.world;
    if (order.key === undefined || !dice.chance(chance)) return;
    sim.world.later(dice.pick([0, 30, 1000]), () => sim.isCalm || this.send(order), this.process);
  }

  depart(isGraceful: boolean): void {
    const { sim, process } = this;
    sim.callers.delete(this);
    const close = () => Promise.all(this.clients.map((client) => client.close()));
    if (isGraceful) sim.world.later(0, () => void close().then(() => process.kill()), process);
    else process.kill();
  }
}
