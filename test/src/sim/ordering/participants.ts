import { Connection, silentLog, type TrunklineError } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Consumer, type PeekedMessage, type QueueMessage } from '@trunkline/subscriber/core';
import { SimProcess } from '../../support/simulated-runtime.js';
import { limits } from '../scenario.js';
import type { Job } from './checker.js';
import { tokenOf } from './dispatchers.js';
import { BLOCKED, DEAD, type GroupPlan, QUEUE, REGIONS, SHORT_TIMEOUT } from './scenario.js';
import type { OrderSimulation } from './simulation.js';

const LOST_MESSAGE = ['NOT_HELD', 'DISCONNECTED', 'CLOSED'];
const UNAVAILABLE = ['DISCONNECTED', 'TIMEOUT', 'SHUTTING_DOWN', 'STORE_FAILED', 'STORE_FULL'];

function connect({ world, network, hosts }: OrderSimulation, process: SimProcess, role: string): Connection {
  const addresses = (hosts.length > 1 ? world.dice.shuffle(hosts) : hosts).map(({ address }) => address);
  const transport = network.transport(process);
  const { context } = process;
  return new Connection({ context, transport, addresses, token: tokenOf(role), attempt: 300, log: silentLog });
}

const filterOf = ({ tag }: GroupPlan) => (tag === undefined ? {} : { filter: `tag == "${tag}"` });

/** A process with one consumer, across all its restarts. Its handlers ignore `message.signal`. */
export class Worker {
  process!: SimProcess;
  consumer!: Consumer;
  private client: Client | undefined = undefined;

  /** @param region The only region that its role may see. */
  constructor(
    private readonly sim: OrderSimulation,
    private readonly name: string,
    readonly group: GroupPlan,
    private readonly region?: string,
  ) {
    this.start();
  }

  private start(): void {
    const { sim, name, group, region } = this;
    const { world, checker } = sim;
    const process = new SimProcess(world, name, limits);
    const client = new Client(connect(sim, process, region ?? 'all'));
    const terms = { window: world.dice.pick([1, 4, 50]), concurrency: world.dice.pick([1, 3, 10]) };
    world.trace(`${name} starts with ${JSON.stringify(terms)}`);
    const own = { ...terms, group: group.name || null, ...(!region && filterOf(group)) };
    const consumer = client.consume(QUEUE, { ...own, ack: 'manual' }, (message) =>
      this.handle(message, process).catch((error) => world.fail(error)),
    );
    client.on('error', ({ code }) => world.trace(`${name} reports ${code}`));
    consumer.on('error', ({ code }) => world.trace(`${name} reports ${code}`));
    consumer.on('state', (state) => world.trace(`${name} is ${state}`));
    consumer.on('end', (error) => world.fail(error));
    consumer.on('gap', (gap) => {
      const isRemoval = checker.jobs.some(({ sequence, removedAt }) => removedAt && sequence === gap.first);
      // A consumer without a group gets a gap for messages that were removed while it was disconnected.
      if (group.name !== '' || !isRemoval) checker.fail('gaps', `${name} got the gap ${JSON.stringify(gap)}`);
    });
    this.process = process;
    this.client = client;
    this.consumer = consumer;
  }

  private async handle(message: QueueMessage, process: SimProcess): Promise<void> {
    const { sim, name } = this;
    const { world, checker, scenario } = sim;
    const { dice } = world;
    const { sequence, key } = message;
    const attempt = checker.started(this.group, message, this.region);
    world.trace(`${name} runs ${sequence} of "${key}", delivery ${message.deliveries}`);
    const isSlow = sim.phase === 'trouble' && dice.chance(0.04);
    const ms = isSlow ? dice.between(SHORT_TIMEOUT / 2, 3 * SHORT_TIMEOUT) : dice.pick([0, 2, 10, 40]);
    if (ms > 0) await new Promise<void>((resolve) => world.later(ms, resolve, process));
    const isBlocked = key === BLOCKED && sim.phase !== 'drain';
    const fails = isBlocked || (sim.phase === 'trouble' && dice.chance(scenario.failureChance));
    attempt.endedAt = world.now;
    attempt.hasSucceeded = !fails;
    world.trace(`${name} ${fails ? 'fails' : 'completes'} ${sequence}`);
    const settled = fails ? message.nack(dice.chance(0.2) ? { delayMs: dice.pick([0, 300]) } : {}) : message.ack();
    settled.then(
      () => {
        attempt.isAccepted = true;
      },
      (error: TrunklineError) => {
        world.trace(`${name} has lost ${sequence}: ${error.code}`);
        if (!LOST_MESSAGE.includes(error.code)) world.fail(error);
      },
    );
  }

  restart(how: 'stop' | 'crash', downtime: number): void {
    const { client, consumer, process, sim, group } = this;
    // The position of a consumer without a group would end with its process.
    if (client === undefined || group.name === '') return;
    this.client = undefined;
    const stop = () => consumer.stop().then(() => client.close());
    sim.restart(process, downtime, how === 'stop' ? stop : undefined, () => this.start());
  }
}

export class Publisher {
  unanswered = 0;
  private readonly provider = new Provider();

  constructor(private readonly sim: OrderSimulation) {
    this.provider.attach(connect(sim, new SimProcess(sim.world, 'publisher', limits), 'all'));
    this.provider.on('error', ({ code }) => sim.world.trace(`the publisher reports ${code}`));
  }

  /** Publishes a job whose other fields are random. */
  publish(fields: Partial<Job> = {}): void {
    const { world, checker, scenario } = this.sim;
    const { dice } = world;
    const drawn = {
      key: dice.chance(0.15) ? dice.pick(['', '', BLOCKED]) : `k${dice.between(1, scenario.keys)}`,
      tag: dice.chance(0.08) ? 'rare' : dice.pick(['common', 'other']),
      region: dice.pick(REGIONS),
      delayMs: dice.chance(0.12) ? dice.pick([50, 500, dice.between(1, 2000)]) : 0,
      ttlMs: dice.chance(0.08) ? dice.between(1, 2000) : 0,
      ...fields,
    };
    // A queue refuses a job that would expire before it is due.
    if (drawn.ttlMs > 0 && drawn.ttlMs <= drawn.delayMs) drawn.ttlMs += drawn.delayMs;
    const job = checker.newJob(drawn);
    const { id, key, tag, region, delayMs, ttlMs } = job;
    const options = { key, tag, attrs: { region }, delayMs, ...(ttlMs > 0 && { ttlMs }), timeoutMs: 60_000 };
    this.unanswered++;
    this.provider
      .publish(QUEUE, id, options)
      .then(
        (sequence) => {
          if (tag !== 'noise') world.trace(`published ${sequence}: ${JSON.stringify(job)}`);
          checker.confirmed(job, sequence);
        },
        (error: TrunklineError) => UNAVAILABLE.includes(error.code) || world.fail(error),
      )
      .finally(() => this.unanswered--);
  }
}

/** Performs one administrative task at a time. */
export class Operator {
  readonly client: Client;
  /** Number of tasks that have not ended. */
  pending = 0;
  private last: Promise<unknown> = Promise.resolve();
  private readonly process: SimProcess;

  constructor(private readonly sim: OrderSimulation) {
    this.process = new SimProcess(sim.world, 'operator', limits);
    this.client = new Client(connect(sim, this.process, 'all'));
    this.client.on('error', ({ code }) => sim.world.trace(`the operator reports ${code}`));
  }

  /** Runs a task, and repeats it until the queues are available. */
  do(task: (queues: Client['queues']) => Promise<unknown>): void {
    const { world } = this.sim;
    const attempt = (): Promise<unknown> =>
      task(this.client.queues).catch(async (error: TrunklineError) => {
        if (!UNAVAILABLE.includes(error.code)) return world.fail(error);
        await this.wait(200);
        return attempt();
      });
    this.pending++;
    this.last = this.last.then(attempt).then(() => this.pending--);
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.sim.world.later(ms, resolve, this.process));
  }

  /** Only a role without a filter can give a group its filter. */
  createGroup(group: GroupPlan): void {
    this.do(async () => {
      const consumer = this.client.consume(QUEUE, { group: group.name, ...filterOf(group) }, () => {});
      consumer.on('waiting', () => {});
      await consumer.accepted();
      await consumer.close();
    });
  }

  async readDeadLetters(): Promise<readonly PeekedMessage[]> {
    const letters: PeekedMessage[] = [];
    for (;;) {
      const page = await this.client.queues.peek(DEAD, { after: letters.at(-1)?.sequence ?? 0, limit: 100 });
      if (page.length === 0) break;
      letters.push(...page);
    }
    this.sim.checker.readDeadLetters(letters);
    return letters;
  }

  /** Redrives the dead letters of one message, after the checker has seen them. */
  redrive(): void {
    const { world } = this.sim;
    this.do(async (queues) => {
      const letters = (await this.readDeadLetters()).filter(({ attrs }) => attrs!.deadGroup !== '');
      if (letters.length === 0) return;
      const { deadGroup, deadSequence } = world.dice.pick(letters).attrs!;
      world.trace(`redrive ${deadSequence} of ${deadGroup}`);
      await queues.redrive(DEAD, { group: deadGroup as string, filter: `attrs.deadSequence == ${deadSequence}` });
    });
  }

  remove(job: Job): void {
    const { world } = this.sim;
    this.do((queues) => {
      world.trace(`remove ${job.sequence}`);
      job.removedAt ??= world.now;
      return queues.remove(QUEUE, job.sequence!);
    });
  }
}
