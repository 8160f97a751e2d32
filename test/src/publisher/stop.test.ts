import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Connection, silentLog, Timer, type Timers } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../sim/cluster.js';
import { relayTo } from '../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone } from '../support/topologies.js';
import { FORMS, serveCalls } from './rolling-handler.js';

const DECLARED = { serves: 'calls', deadline: '1m' };
const BOUND = ['tcp://127.0.0.1:7501', 'tcp://127.0.0.1:7502'];

interface Network {
  /** Connects the first or second provider. */
  connect(provider: Provider, place: number): unknown;
  dial(): Connection;
  advance(ms: number): Promise<unknown>;
}

class Deployment {
  readonly runs: string[] = [];
  readonly warnings: object[] = [];
  readonly answers = new Map<string, string>();
  readonly client: Client;
  readonly advance: Network['advance'];
  private readonly timers: Timers;

  constructor(private readonly network: Network) {
    const connection = network.dial();
    this.timers = connection.context.timers;
    this.client = new Client(connection);
    this.advance = network.advance;
  }

  readonly sleep = (ms: number) =>
    new Promise<void>((resolve) => this.timers.start(new Timer({ onTimer: () => resolve() }), ms));

  async start(name: string, place = 0, settleMs = 3000): Promise<Provider> {
    const warn = (fields: object, text: string) => {
      if (text.includes('stop()')) this.warnings.push({ ...fields, cause: text.split(': ')[1] });
    };
    const provider = new Provider({ log: { ...silentLog, warn } });
    provider.provide(
      CODE,
      serveCalls(name, this.sleep, (id) => this.runs.push(id)),
    );
    await this.network.connect(provider, place);
    await this.advance(settleMs);
    return provider;
  }

  call(id: string, ms: number, form = 'plain', timeoutMs = 60_000): void {
    this.client.request(CODE, { params: { id, ms, form }, timeoutMs }).then(
      (answer) => this.answers.set(id, answer.text()),
      ({ code }) => this.answers.set(id, code),
    );
  }

  subscribe(id: string, form = 'endless', ms = 500): string[] {
    return observe(this.client.subscribe(CODE, { params: { id, ms, form } }));
  }
}

async function single(options: object = {}, clientsAt = CENTRE) {
  const { system, advance } = await standalone(options);
  if (clientsAt === EDGE) await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  const connect = (provider: Provider, place: number) => {
    if (!('providers' in options)) return provider.attach(system.dial(CENTRE));
    system.network.forget(BOUND[place]!);
    return system.network.listen(BOUND[place]!, provider.host(system.runtime.context()));
  };
  return Object.assign(new Deployment({ connect, dial: () => system.dial(clientsAt), advance }), { system });
}

async function cluster(options: object, nodesOfProviders: readonly string[]): Promise<Deployment> {
  const simulation = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...options }] });
  await simulation.converge();
  return new Deployment({
    connect(provider, place) {
      for (const node of nodesOfProviders[place]!) provider.offerAt(simulation.dial(node));
    },
    dial: () => simulation.dial('b'),
    advance: (ms) => simulation.world.until(ms, 10, () => false),
  });
}

const deployments: Record<string, (options: object) => Promise<Deployment>> = {
  'on one dispatcher': single,
  'with static providers': (options) => single({ ...options, providers: BOUND }),
  'behind a relay': (options) => single(options, EDGE),
  'with everywhere': (options) => cluster(options, ['abc', 'abc']),
  'at different nodes': (options) => cluster(options, ['a', 'c']),
};
const ids = (prefix: string) => Array.from({ length: 9 }, (_, index) => `${prefix}${index}`);

for (const [where, deploy] of Object.entries(deployments)) {
  for (const options of [{}, DECLARED]) {
    test(`${where}, restarts repeat no ${options === DECLARED ? 'declared ' : ''}call`, async () => {
      const system = await deploy(options);
      const providers = [await system.start('done', 0), await system.start('done', 1)];
      if (options !== DECLARED) system.subscribe('endless');
      let calls = 0;
      const load = async (ms: number) => {
        for (let passed = 0; passed < ms; passed += 100) {
          system.call(`${++calls}`, (calls * 370) % 3001, FORMS[calls % FORMS.length]);
          await system.advance(100);
        }
      };
      for (const place of [0, 1, 0, 1]) {
        await load(2000);
        void providers[place]!.stop();
        await load(3300);
        assert.equal(providers[place]!.state, 'closed');
        providers[place] = await system.start('done', place, 0);
      }
      await system.advance(10_000);
      assert.deepEqual([...system.answers.values()], Array(calls).fill('done'));
      assert.equal(system.runs.length, calls);
      assert.deepEqual(system.warnings, []);
    });
  }

  test(`${where}, a sole provider keeps its streams while new calls wait for its successor`, async () => {
    const system = await deploy({});
    const old = await system.start('old');
    const streams = ids('endless').map((id) => system.subscribe(id));
    for (const [index, id] of ids('old').entries()) system.call(id, 15_000, FORMS[index % FORMS.length]);
    await system.advance(500);
    void old.stop();
    await system.advance(100);
    for (const id of ids('new')) system.call(id, 0);
    await system.advance(3000);
    assert.equal(system.answers.size, 0);
    assert.deepEqual(new Set(streams.flat().filter((line) => line !== 'live')), new Set(['old']));
    await system.start('new', 1, 8000);
    assert.deepEqual([...system.answers.values()], Array(9).fill('new'));
    assert.equal(old.state, 'connected');
    await system.advance(5000);
    assert.equal(old.state, 'closed');
    for (const id of ids('old')) assert.equal(system.answers.get(id), 'old');
    assert.equal(system.runs.length, 18);
    for (const lines of streams) assert.equal(lines.at(-1), 'new');
  });

  for (const options of [{}, DECLARED]) {
    const limit = options === DECLARED ? 'its deadline' : 'its caller leaves';
    test(`${where}, a stop waits for a slow call, and for a hung one until ${limit}`, async () => {
      const system = await deploy(options);
      const old = await system.start('old');
      system.call('slow', 50_000);
      system.call('hung', 3_600_000, 'plain', options === DECLARED ? 3_600_000 : 60_000);
      await system.advance(500);
      void old.stop();
      await system.advance(58_000);
      assert.deepEqual([[...system.answers], old.state], [[['slow', 'old']], 'connected']);
      await system.advance(3000);
      assert.deepEqual([system.answers.get('hung'), old.state], ['TIMEOUT', 'closed']);
    });
  }

  for (const readers of ['no callers', 'subscribers']) {
    test(`${where}, a stop waits for declared runs with ${readers}`, async () => {
      const system = await deploy(DECLARED);
      const old = await system.start('old');
      const streams = ids('').flatMap((id) => {
        if (readers === 'subscribers') return [system.subscribe(id, 'generator', 15_000)];
        system.call(id, 15_000, 'plain', 500);
        return [];
      });
      await system.advance(1000);
      await system.start('new', 1);
      void old.stop();
      await system.advance(10_000);
      assert.equal(old.subscriptions, 9);
      await system.advance(2000);
      assert.equal(old.state, 'closed');
      assert.equal(system.runs.length, 9);
      for (const lines of streams) assert.deepEqual(lines.slice(-2), ['old', 'end COMPLETED']);
    });
  }
}

test('a request that crosses the stop is answered, and queued requests move', async () => {
  const system = await single({ ...DECLARED, concurrency: 1 });
  const old = await system.start('old');
  system.call('first', 5000);
  system.call('queued', 0);
  void old.stop();
  await system.advance(10);
  await system.start('new');
  assert.deepEqual([...system.answers], [['queued', 'new']]);
  await system.advance(3000);
  assert.equal(system.answers.get('first'), 'old');
});

test('neither an unanswered subscription nor a run past its deadline delays a stop', async () => {
  for (const options of [{}, { ...DECLARED, deadline: '1s' }]) {
    const system = await single(options);
    const old = await system.start('old');
    system.subscribe('quiet', 'plain', 600_000);
    await system.advance(100);
    void old.stop();
    await system.advance(1000);
    assert.deepEqual([old.state, system.warnings], ['closed', []]);
  }
});

test('a stop waits for runs of provideCall that have only subscribers, but without a deadline for 20 seconds', async () => {
  const deployment = await single();
  const { system, advance, sleep } = deployment;
  const old = new Provider();
  old.provideCall(CODE, ({ params }) => sleep((params as { ms: number }).ms).then(() => 'old'));
  old.attach(system.dial(CENTRE));
  const slow = deployment.subscribe('slow', 'plain', 15_000);
  deployment.subscribe('hung', 'plain', 3_600_000);
  await advance(100);
  void old.stop();
  await advance(19_000);
  assert.deepEqual([slow.slice(-2), old.state], [['old', 'end COMPLETED'], 'connected']);
  await advance(2000);
  assert.equal(old.state, 'closed');
  assert.equal(system.warnings.filter((line) => line.includes('give the service a "deadline"')).length, 1);
});

test('a stop ends when its dispatcher stops answering', async () => {
  const deployment = await single(DECLARED);
  const old = await deployment.start('old');
  for (const link of deployment.system.network.links(CENTRE)) link.dropping = link.peer!.dropping = true;
  void old.stop();
  await deployment.advance(8000);
  assert.equal(old.state, 'closed');
});

type Interruption = (system: Awaited<ReturnType<typeof single>>, provider: Provider) => unknown;
const interruptions: Record<string, Interruption> = {
  'timeoutMs (20000) has passed': (system) => system.advance(1000),
  'close() was called': (_, provider) => void provider.close(),
  'the session with the dispatcher has ended': ({ system }) => system.kill(CENTRE),
};
for (const [cause, interrupt] of Object.entries(interruptions)) {
  test(`a stop logs the calls that it cuts off because ${cause}`, async () => {
    const system = await single();
    const old = await system.start('old');
    system.subscribe('endless');
    system.call('short', 1000);
    system.call('hung', 600_000);
    await system.advance(100);
    const stops = [old.stop({ timeoutMs: 20_000 }), old.stop({ timeoutMs: 0 })];
    await system.advance(19_500);
    assert.equal(old.state, 'connected');
    await interrupt(system, old);
    await system.advance(6000);
    await Promise.all([...stops, old.stop()]);
    assert.deepEqual(system.warnings, [{ calls: 1, services: [CODE], cause }]);
  });
}

test('during a stop, a handler survives a reload, and publishes and calls on a shared connection', async () => {
  const deployment = await single();
  const { system, advance, answers } = deployment;
  const services = [{ code: CODE }, { code: 8 }, { code: 9, kind: 'queue', storage: 'memory' }];
  await system.reload(CENTRE, services);
  await deployment.start('other');
  const connection = system.dial(CENTRE);
  const [old, next, client] = [new Provider(), new Provider(), new Client(connection)];
  const call = (id: string) => void client.request(8).then((answer) => answers.set(id, answer.text()));
  old.attach(connection);
  old.provide(8, async () => {
    await deployment.sleep(1000);
    const nested = await client.request(CODE, { params: { id: 'nested', ms: 0, form: 'plain' } });
    return `${nested.text()} ${await old.publish(9, 'job')}`;
  });
  call('first');
  await advance(100);
  const stopped = old.stop();
  assert.throws(() => old.provide(10, () => 1), { code: 'CLOSED' });
  await advance(100);
  await system.reload(CENTRE, services, { defaults: { linger: '3s' } });
  await advance(2000);
  await stopped;
  next.attach(connection);
  next.provide(8, () => 'next');
  call('second');
  await advance(100);
  assert.deepEqual([...answers.values()], ['other 1', 'next']);
});

test('a session that opens during a stop gets no offer', async () => {
  const deployment = await single();
  const { system, advance, answers, runs } = deployment;
  const old = await deployment.start('old');
  old.offerAt(system.dial(EDGE));
  deployment.call('running', 15_000);
  await advance(100);
  void old.stop();
  await system.start(EDGE, [{ code: CODE }]);
  new Client(system.dial(EDGE)).subscribe(CODE, { params: { id: 'new', ms: 0, form: 'plain' } });
  await advance(15_100);
  assert.deepEqual([runs, answers.get('running'), old.state], [['running'], 'old', 'closed']);
});

test('a dispatcher that connects to a stopping static provider sends it no later call', async () => {
  const deployment = await single({ providers: BOUND });
  const { system, advance, answers, runs } = deployment;
  const old = await deployment.start('old');
  deployment.call('running', 5000);
  await advance(100);
  void old.stop();
  await system.start(EDGE, [{ code: CODE, providers: BOUND }]);
  await advance(1000);
  new Client(system.dial(EDGE)).subscribe(CODE, { params: { id: 'new', ms: 0, form: 'plain' } });
  await advance(4100);
  assert.deepEqual([runs, answers.get('running'), old.state], [['running'], 'old', 'closed']);
});

test('a stop validates its options, and closes a disconnected provider at once', async () => {
  const provider = new Provider();
  for (const options of [{ timeoutMs: -1 }, { timeoutMs: '5s' }, 5000, null])
    await assert.rejects(provider.stop(options as never), { code: 'OPTION_INVALID' });
  assert.equal(provider.state, 'disconnected');
  await provider.stop({ timeoutMs: Number.POSITIVE_INFINITY });
  assert.equal(provider.state, 'closed');
});
