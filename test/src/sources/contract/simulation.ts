import type { Outcome } from '../../sim/simulation.js';
import { SimulatedRuntime } from '../../support/simulated-runtime.js';
import { CODE } from './configuration.js';
import { Deployment } from './deployment.js';
import { seedGlobals } from './determinism.js';
import { MemoryChecker } from './memory-checker.js';
import { drawScenario, type Kind, type Scenario, type Trouble } from './scenario.js';
import { type Check, Stage } from './stage.js';
import { type Audience, Caller, PlainSubscriber, type Subscriber, TableSubscriber } from './subscribers.js';
import { REPORT_TIME } from './traffic-checker.js';
import { Upstream } from './upstream/upstream.js';
import { ViewChecker } from './view-checker.js';

const MINUTE = 60_000;
/** The longest backoff with its jitter, in ms. */
const MAX_BACKOFF = 6 * MINUTE;
/** Time after the last pause at which the pace is normal again, in ms. */
const PACE_RECOVERY = 10 * MINUTE;
/** Time for which recovered streams must stay live, in ms. */
const STEADY = 12_000;
/** Time after which an application subscribes again to a stream that was refused, in ms. */
const ASK_AGAIN = 5000;
/** Longest time for which a runner is frozen or down, in ms. */
const LONGEST_ABSENCE = 10_000;

/** One run: trouble, then recovery despite a bad topic, then complete recovery, and sometimes a look at the pace or a ban. */
class Simulation {
  private readonly upstream: Upstream;
  private readonly deployment: Deployment;
  private readonly audience: Audience;
  private readonly memory: MemoryChecker;
  private subscribers: Subscriber[] = [];
  private readonly visitors: Subscriber[] = [];
  private serial = 0;

  constructor(private readonly stage: Stage) {
    const { world } = stage;
    this.memory = new MemoryChecker(stage);
    this.upstream = new Upstream(stage);
    this.deployment = new Deployment(stage, this.upstream);
    this.audience = { stage, checker: new ViewChecker(stage), client: this.deployment.connectClient() };
    world.afterStep = () => {
      for (const subscriber of this.subscribers) subscriber.check(world.now);
    };
  }

  async run(): Promise<void> {
    const { world, scenario } = this.stage;
    const { dice } = world;
    const { server } = this.upstream;
    await world.run(world.now + 500);
    for (const topic of scenario.topics.slice(0, -1))
      for (const isPlain of [false, true]) this.subscribe(topic, isPlain);
    if (dice.chance(0.7)) await world.run(world.now + 3000);
    for (const end = world.now + dice.between(15_000, 70_000); world.now < end;) {
      world.later(0, () => (dice.chance(0.25) ? this.visit() : this.cause(dice.pick(scenario.troubles))));
      await world.run(world.now + dice.between(1, dice.pick([100, 3000, 12_000])));
      this.replaceRefused();
    }
    world.trace('CALM');
    server.behave();
    this.upstream.gateway.sessions.isPasswordWrong = false;
    if (server.badTopic !== undefined) await this.recover('isolation');
    world.trace('ALL TOPICS WORK');
    this.upstream.setBadTopic(undefined);
    world.later(0, () => this.subscribe(dice.pick(scenario.topics), false));
    await this.recover('recovery');
    if (scenario.ending === 'pace' && Number.isFinite(server.traffic.limitedUntil)) await this.checkPace();
    else if (scenario.ending === 'ban') await this.liftBan();
  }

  /** Sends a request to the admin service. */
  private async ask<Answer>(params: object): Promise<Answer> {
    const { world } = this.stage;
    const answer = this.audience.client.request(0, { params, timeoutMs: 1000 });
    answer.catch((error) => world.fail(error));
    await world.run(world.now + 1500);
    return (await answer).json() as Answer;
  }

  private async checkPace(): Promise<void> {
    const { stage } = this;
    const { world } = stage;
    await world.run(Math.max(world.now, this.upstream.server.traffic.limitedUntil + PACE_RECOVERY + 2000));
    const { items } = await this.ask<{ items: { pace: number; standby?: boolean }[] }>({ show: 'sources' });
    const paces = items.filter(({ standby }) => !standby).map(({ pace }) => pace);
    if (paces.join() === '100') stage.count('pace');
    else stage.violated('pace', `the pace is ${paces}% ${PACE_RECOVERY} ms after the last pause`);
  }

  private async liftBan(): Promise<void> {
    const { world } = this.stage;
    const { gateway, feed, server } = this.upstream;
    world.trace('BAN');
    gateway.isBanning = true;
    feed.suffer('down');
    await world.until(MAX_BACKOFF, 1000, () => server.traffic.limitedUntil > world.now);
    gateway.isBanning = false;
    await world.run(world.now + 3000);
    if (world.dice.chance(0.5)) world.later(0, () => this.cause('kill runner'));
    await world.run(world.now + 15_000);
    world.trace('LIFT');
    server.traffic.lifted();
    await this.ask({ do: 'resumeSource', code: CODE });
    await this.recover('lifted pause');
  }

  private subscribe(topic: string, isPlain: boolean): Subscriber {
    const { audience, stage } = this;
    const history = this.upstream.server.histories.get(topic)!;
    const name = `${isPlain ? 'subscription' : 'table'}-${topic}${++this.serial}`;
    stage.world.trace(`${name} joins`);
    const subscriber =
      stage.scenario.kind === 'once'
        ? new Caller(audience, name, history, () => ++this.serial)
        : new (isPlain ? PlainSubscriber : TableSubscriber)(audience, name, history);
    this.subscribers.push(subscriber);
    this.memory.joined(subscriber);
    return subscriber;
  }

  private visit(): void {
    const { world, scenario } = this.stage;
    const { dice } = world;
    const { topics } = scenario;
    if (this.visitors.length < 2 && dice.chance(0.7)) {
      this.visitors.push(this.subscribe(dice.chance(0.6) ? topics.at(-1)! : dice.pick(topics), dice.chance(0.3)));
      return;
    }
    const visitor = this.visitors.shift();
    world.trace(`${visitor?.name ?? 'nobody'} leaves`);
    if (visitor !== undefined) this.memory.left(visitor);
    visitor?.close();
    this.subscribers = this.subscribers.filter((each) => each !== visitor);
  }

  private replaceRefused(): void {
    const refused = this.subscribers.filter(({ hasEnded }) => hasEnded);
    this.subscribers = this.subscribers.filter(({ hasEnded }) => !hasEnded);
    for (const { history, isComplete } of refused) this.subscribe(history.topic, !isComplete);
  }

  private cause(trouble: Trouble): void {
    const { deployment, stage, upstream } = this;
    const { checker } = this.audience;
    const { dice } = stage.world;
    if (trouble === 'reload') {
      const name = dice.pick(['isNarrow', 'isNarrow', 'hasNewKey', 'hasNewLimit'] as const);
      deployment.reload({ ...deployment.settings, [name]: !deployment.settings[name] });
      checker.reloaded(deployment.settings.isNarrow);
      this.memory.disturbed();
      upstream.eventIds.reloaded();
      const isFrozen = deployment.hosts.some(({ running }) => running?.process.paused);
      if (name === 'hasNewKey') upstream.server.traffic.renewed(REPORT_TIME + (isFrozen ? LONGEST_ABSENCE : 0));
      stage.count(trouble);
    } else if (trouble === 'stop runner' || trouble === 'kill runner' || trouble === 'freeze runner') {
      const host = dice.pick(deployment.hosts);
      if (host.running === undefined || host.running.process.paused) return;
      const duration = dice.pick([100, 2000, LONGEST_ABSENCE]);
      if (trouble === 'freeze runner') deployment.freeze(host, duration);
      else deployment.restart(host, trouble === 'stop runner', duration);
      checker.runnerLost();
      this.memory.disturbed();
      stage.count(trouble);
    } else upstream.misbehave(trouble);
  }

  /** Waits until every stream of a working topic is live and correct, and has been live for a while. */
  private async recover(check: Check): Promise<void> {
    const { stage } = this;
    const { world } = stage;
    const { server } = this.upstream;
    const began = world.now;
    const deadline = () => Math.max(began, server.traffic.limitedUntil + PACE_RECOVERY) + MAX_BACKOFF;
    const isWaiting = (each: Subscriber) =>
      each.history.topic !== server.badTopic && !(each.hasRecovered && world.now - each.liveSince >= STEADY);
    do {
      this.replaceRefused();
      await world.run(world.now + ASK_AGAIN);
    } while (this.subscribers.some(isWaiting) && world.now < deadline());
    const waiting = this.subscribers.filter(isWaiting).map(({ name }) => name);
    if (waiting.length > 0) {
      const what = `not steadily live ${Math.round(world.now - began)} ms after the faults: ${waiting.join(', ')}`;
      stage.violated(this.deployment.hosts.some(({ hasRoute }) => !hasRoute) ? 'yielding' : check, what);
    } else stage.count(check);
    await world.run(world.now);
  }
}

export interface RunOptions {
  /** Receives the trace. */
  readonly print?: ((line: string) => void) | undefined;
  /** Overrides what the seed draws. */
  readonly fixed?: Partial<Scenario>;
}

/** Runs one seed of one kind of source. The same arguments always give the same run. */
export async function simulateSource(kind: Kind, seed: number, { print, fixed }: RunOptions = {}): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  world.drainsMicrotasks = true;
  const stage = new Stage(world, { ...drawScenario(kind, world.dice), ...fixed });
  world.trace(JSON.stringify(stage.scenario));
  const restore = seedGlobals(world);
  try {
    await new Simulation(stage).run();
  } catch (error) {
    world.fail(error);
  } finally {
    restore();
  }
  // A run never returns to the event loop, where real timers and the test reporter wait.
  await new Promise(setImmediate);
  const { events, now: time, fingerprint, failure } = world;
  const { coverage } = stage;
  return { seed, events, time, messages: coverage.get('live views checked') ?? 0, fingerprint, failure, coverage };
}
