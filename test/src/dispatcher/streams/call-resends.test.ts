// The resend of a call whose run has ended gets that run's outcome (PROTOCOL.md §32.2).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { type Handler, Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import { noHandlers } from '../../sim/dispatcher-process.js';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, standalone } from '../../support/topologies.js';

const SERVICES = { declared: { serves: 'calls', deadline: '40s' }, undeclared: {} };
const silent = () => new Promise<void>(() => {});

const call = (client: Client, options: Parameters<Client['request']>[1] = {}): Promise<string> =>
  client.request(CODE, { timeoutMs: 600_000, ...options }).then(
    (message) => message.text(),
    ({ message }) => message,
  );

/** @param more Further configuration of the caller's dispatcher. */
async function setUp(service: object, caller = CENTRE, broken = caller, more = {}) {
  const { system, provide, advance } = await standalone(service, caller === CENTRE ? more : {});
  const runs = await provide(silent);
  if (caller === EDGE) await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }], more);
  const client = new Client(system.dial(caller));
  await advance(100);
  const link = system.network.links(broken).at(-1)!;
  const reconnect = async (downtime = 1000) => {
    link.cut();
    await advance(downtime);
    system.network.restore(broken);
    await advance(12_000);
  };
  return { runs, client, advance, link, reconnect, memory: system.dispatchers.get(CENTRE)!.core.memory };
}

for (const [kind, service] of Object.entries(SERVICES)) {
  for (const [when, endsAfter] of [
    ['before', 500],
    ['after', 4000],
  ] as const) {
    test(`a call of the ${kind} service with a cache runs once if it ends ${when} its caller's return`, async () => {
      const { system, provide, advance } = await standalone({ deadline: '40s', ...service, cache: '1ms' });
      const runs = await provide(silent);
      const answer = call(new Client(system.dial(CENTRE)));
      await advance(100);
      system.network.links(CENTRE).at(-1)!.cut();
      await advance(500);
      if (when === 'after') system.network.restore(CENTRE);
      await advance(endsAfter);
      runs[0]!.respond('first', { final: true });
      await advance(100);
      system.network.restore(CENTRE);
      await advance(12_000);
      assert.equal(runs.length, 1);
      assert.equal(await answer, 'first');
    });
  }
}

const ROUTES = [
  ['its link', CENTRE, CENTRE],
  ['its link to an edge', EDGE, EDGE],
  ["the edge's link", EDGE, CENTRE],
] as const;

for (const [kind, service] of Object.entries(SERVICES)) {
  for (const [where, caller, broken] of ROUTES) {
    for (const execution of [undefined, 'key']) {
      const subject = `a${execution ? ' keyed' : ''} call of the ${kind} service`;

      test(`${subject} runs once if its answer is lost on ${where}`, async () => {
        const { runs, client, advance, link, reconnect } = await setUp(service, caller, broken);
        const answer = call(client, { execution });
        await advance(100);
        link.dropping = link.peer!.dropping = true;
        runs[0]!.respond('first', { final: true });
        await advance(100);
        await reconnect();
        assert.equal(runs.length, 1);
        assert.equal(await answer, 'first');
      });

      test(`${subject} runs once if it ends while ${where} is down`, async () => {
        const { runs, client, advance, link, reconnect } = await setUp(service, caller, broken);
        const answer = call(client, { execution });
        await advance(100);
        link.cut();
        await advance(3000);
        runs[0]!.refuse('REFUSED', 'no such order');
        await reconnect();
        assert.equal(runs.length, 1);
        assert.match(await answer, /no such order/);
      });
    }
  }
}

for (const [later, expected] of [
  [0, 'first'],
  [10, 'again'],
] as const) {
  test(`low memory keeps the newest MiB of outcomes: after ${later} large ones, a resend gets "${expected}"`, async () => {
    const { runs, client, advance, link, reconnect, memory } = await setUp(SERVICES.declared);
    const answer = call(client);
    for (let id = 0; id < later; id++) void call(client, { params: { id } });
    await advance(100);
    link.dropping = link.peer!.dropping = true;
    runs[0]!.respond('first', { final: true });
    await advance(1100);
    for (const run of runs.slice(1)) run.respond('x'.repeat(200_000), { final: true });
    await advance(100);
    memory.cache.evict(Number.POSITIVE_INFINITY);
    await reconnect();
    runs[later + 1]?.respond('again', { final: true });
    await advance(100);
    assert.equal(await answer, expected);
  });
}

const GUESTS = {
  access: { roles: { guest: { subscribe: 'all', provide: 'all', filter: '!has(attrs.secret)' } }, anonymous: 'guest' },
};

for (const [kind, service] of Object.entries({ ...SERVICES, cached: { ...SERVICES.declared, cache: '1ms' } })) {
  for (const [where, caller, broken] of ROUTES) {
    for (const isAccepted of [false, true]) {
      const subject = `${isAccepted ? 'an accepted' : 'a pending'} call of the ${kind} service`;

      test(`${subject} does not end empty if progress and a hidden result are lost on ${where}`, async () => {
        const { runs, client, advance, link, reconnect } = await setUp(service, caller, broken, GUESTS);
        const answer = client.request(CODE, { timeoutMs: 600_000 }).catch(({ code, retryable }) => [code, retryable]);
        const respond = () => {
          const run = runs.at(-1)!;
          run.respond('progress');
          run.respond('result', { attrs: { secret: true }, final: true });
        };
        await advance(100);
        if (isAccepted) runs[0]!.live();
        await advance(100);
        link.dropping = link.peer!.dropping = true;
        respond();
        await advance(100);
        await reconnect();
        if (runs.length > 1) respond();
        await advance(100);
        assert.deepEqual(await answer, runs.length > 1 ? ['FORBIDDEN', false] : ['SESSION_LOST', true]);
      });
    }
  }
}

test('an equal call that the dispatcher has not seen gets no earlier outcome', async () => {
  const { runs, client, advance, link, reconnect } = await setUp(SERVICES.declared);
  void call(client);
  await advance(100);
  runs[0]!.respond('first', { final: true });
  await advance(100);
  link.dropping = link.peer!.dropping = true;
  const answer = call(client);
  await advance(100);
  await reconnect();
  runs[1]!.respond('second', { final: true });
  await advance(100);
  assert.equal(await answer, 'second');
});

for (const [limit, calls, bytes, downtime, repeats] of [
  ['within its limits', 1000, 10, 280_000, 0],
  ["beyond a session's newest 1,000", 1005, 10, 1000, 5],
  ['beyond 256 KiB', 1, 256 * 1024, 1000, 1],
  ['beyond 5 minutes', 1, 10, 302_000, 1],
] as const) {
  test(`a lost answer ${limit} ${repeats > 0 ? 'runs again' : 'is kept'}`, async () => {
    const { runs, client, advance, link, reconnect } = await setUp({ ...SERVICES.declared, concurrency: 2000 });
    for (let id = 0; id < calls; id++) void call(client, { params: { id } });
    await advance(100);
    link.dropping = link.peer!.dropping = true;
    for (const run of runs) run.respond('x'.repeat(bytes), { final: true });
    await advance(100);
    await reconnect(downtime);
    assert.equal(runs.length, calls + repeats);
  });
}

test('a stopping provider waits for the run of a caller that is reconnecting', async () => {
  const { system, advance } = await standalone({});
  const provider = new Provider();
  const runs: ((answer: string) => void)[] = [];
  provider.provideCall(CODE, () => new Promise((resolve) => runs.push(resolve)));
  provider.attach(system.dial(CENTRE));
  await advance(100);
  const answer = call(new Client(system.dial(CENTRE)));
  await advance(100);
  system.network.links(CENTRE).at(-1)!.cut();
  void provider.stop();
  await advance(3000);
  runs[0]!('paid');
  system.network.restore(CENTRE);
  await advance(12_000);
  assert.deepEqual([await answer, runs.length], ['paid', 1]);
});

/** Handlers that report progress, and send the result once `done` has resolved. */
const REPORTERS: Record<string, (done: Promise<void>) => Handler> = {
  'a generator': (done) =>
    async function* () {
      yield 'started';
      yield 'halfway';
      await done;
      yield 'result';
    },
  'a final response': (done) => (run) => {
    run.respond('started');
    void done.then(() => run.respond('result', { final: true }));
  },
  'a response and an end': (done) => (run) => {
    run.respond('started');
    void done.then(() => {
      run.respond('result');
      run.end();
    });
  },
};

const NODES = { owner: 'tcp://127.0.0.1:7400', other: 'tcp://127.0.0.1:7410' };
const FRONT = 'tcp://127.0.0.1:7500';

/** Starts a cluster whose provider connects to one node, with an edge in front of the node `entry`. */
async function startCluster(service: object, handler: Handler, entry: string) {
  const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...service }] });
  await cluster.converge();
  const { world, network } = cluster;
  const provider = new Provider();
  provider.attach(cluster.dial('a'));
  provider.provide(CODE, handler);
  const endpoint = (name: string) => {
    const process = cluster.newProcess(name);
    return { context: process.context, transport: network.transport(process), log: silentLog };
  };
  const configuration = configure([{ code: CODE, providers: [relayTo(entry)] }], { listen: [FRONT] });
  new Dispatcher({ ...endpoint(FRONT), configuration, handlers: noHandlers })
    .start()
    .catch((error) => world.fail(error));
  const connect = (address: string) => new Client(new Connection({ ...endpoint('caller'), addresses: [address] }));
  return { network, connect, advance: (ms: number) => world.until(ms, 10, () => false) };
}

for (const [kind, service] of Object.entries(SERVICES)) {
  for (const [style, reporter] of Object.entries(REPORTERS)) {
    for (const [where, address, entry, from, to] of [
      ['its link to the owner', NODES.owner, NODES.owner, 'caller', NODES.owner],
      ['its link to another node', NODES.other, NODES.other, 'caller', NODES.other],
      ['the link between the nodes', NODES.other, NODES.other, NODES.other, NODES.owner],
      ['its link to an edge of a cluster', FRONT, NODES.other, 'caller', FRONT],
      ["an edge's link to the owner", FRONT, NODES.owner, FRONT, NODES.owner],
      ["an edge's link to another node", FRONT, NODES.other, FRONT, NODES.other],
    ] as const) {
      test(`a call of the ${kind} service gets the result of ${style} after progress and the loss of ${where}`, async () => {
        let [runs, finish] = [0, () => {}];
        const handler = reporter(new Promise((resolve) => (finish = resolve)));
        const counted: Handler = (run) => {
          runs++;
          return handler(run);
        };
        const { network, connect, advance } = await startCluster(service, counted, entry);
        const client = connect(address);
        await advance(3000);
        let answer: string | undefined;
        void call(client).then((text) => (answer = text));
        await advance(500);
        const wires = [...network.wires].filter(
          ({ dialler, acceptor }) => dialler.name === from && acceptor.name === to,
        );
        assert.notEqual(wires.length, 0);
        network.block(from, to);
        for (const wire of wires) network.break(wire, 1);
        await advance(300);
        finish();
        await advance(1000);
        assert.equal(answer, undefined);
        network.unblock(from, to, true);
        await advance(8000);
        assert.deepEqual([answer, runs], ['result', 1]);
      });
    }
  }
}
