// Retries of declared calls while their owner node changes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from './cluster.js';

const CODE = 7;
const CALLS = 12;
const events = ['a provider starts at another node', 'its successor starts and it stops', 'its node stops'] as const;

for (const event of events) {
  for (const cache of ['0s', '1m']) {
    test(`retries at every node join their run when ${event}, with the cache ${cache}`, async () => {
      for (const seed of [1, 2, 3]) {
        const services = [{ code: CODE, serves: 'calls', deadline: '1m', cache }];
        const cluster = new ClusterSimulation(seed, { requests: 1, services });
        await cluster.converge();
        const advance = (ms: number) => cluster.world.until(ms, 10, () => false);
        const runs: Subscription[] = [];
        const provide = (node: string) => {
          const provider = new Provider();
          provider.attach(cluster.dial(node));
          provider.provide(CODE, (run) => {
            if (runs.push(run) % 3 === 0) run.respond('progress');
            else if (runs.length % 3 === 1) run.live();
            return new Promise(() => {});
          });
          return provider;
        };
        const first = provide('a');
        const clients = [...(event === 'its node stops' ? 'bc' : 'bca')].map((node) => new Client(cluster.dial(node)));
        await advance(3000);
        const call = (client: Client, execution: string, timeoutMs: number) =>
          Array.from({ length: CALLS }, (_, id) =>
            client.request(CODE, { params: { id }, execution, timeoutMs }).then((answer) => answer.text(), String),
          );
        const finish = async (body: string) => {
          for (const run of runs) run.respond(body, { final: true });
          await advance(3000);
        };

        call(clients[0]!, 'key', 300);
        await advance(400);
        provide('c');
        if (event === 'its node stops') cluster.stop(cluster.nodes.get('a')!);
        else if (event !== events[0]) void first.stop();
        const retries: Promise<string>[] = [];
        for (const client of clients) {
          await advance(seed * 150);
          retries.push(...call(client, 'key', 6000));
        }
        const others = call(clients[0]!, 'other', 6000);
        await advance(600);
        await finish('first');
        await finish('second');
        assert.deepEqual(new Set(await Promise.all(retries)), new Set(['first']));
        assert.match((await Promise.all(others)).join(''), /^(first|second)+$/);
        assert.equal(runs.length, cache === '0s' ? 2 * CALLS : CALLS);
      }
    });
  }
}

/** Starts a cluster whose providers leave a call unanswered until `finish`. */
async function start(seed: number) {
  const services = [{ code: CODE, serves: 'calls', deadline: '2m' }];
  const cluster = new ClusterSimulation(seed, { requests: 1, services });
  await cluster.converge();
  const { world, network } = cluster;
  const advance = (ms: number) => world.until(ms, 10, () => false);
  const runs: Subscription[] = [];
  /** Returns the provider and a function that breaks its connection. */
  const provide = (node: string) => {
    const others = new Set(network.wires);
    const provider = new Provider();
    provider.attach(cluster.dial(node));
    provider.provide(CODE, (run) => {
      if (runs.push(run) % 2 === 0) run.live();
      return new Promise(() => {});
    });
    return { provider, connected: advance(500).then(() => [...network.wires].find((wire) => !others.has(wire))!) };
  };
  const clients = [...'abc'].map((node) => new Client(cluster.dial(node)));
  await advance(500);
  const results: Promise<string>[] = [];
  const call = (client: Client, ids: (id: number) => boolean = () => true) => {
    for (let id = 0; id < 60; id++)
      if (ids(id))
        results.push(client.request(CODE, { params: { id }, timeoutMs: 30_000 }).then((each) => each.text(), String));
  };
  const finish = async () => {
    await advance(10_000);
    for (const run of runs) run.respond('done', { final: true });
    await advance(30_000);
    assert.deepEqual(new Set(await Promise.all(results)), new Set(['done']), `seed ${seed}`);
    const streams = [...cluster.nodes.values()].flatMap(({ dispatcher }) => [...dispatcher.registry.allStreams()]);
    assert.equal(streams.filter(({ code }) => code === CODE).length, 0, `seed ${seed}: streams remain`);
  };
  return { cluster, advance, provide, clients, call, finish };
}

test('calls complete when the providers of all nodes reconnect at about the same time', async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const { cluster, advance, provide, clients, call, finish } = await start(seed);
    const { world, network } = cluster;
    const wires = [];
    for (const node of 'abcabc') wires.push(await provide(node).connected);
    await advance(2000);
    for (const [index, client] of clients.entries()) call(client, (id) => id % 3 === index);
    await advance(300);
    for (const wire of wires)
      world.later(world.dice.between(0, 100), () => network.break(wire, world.dice.between(1, 100)));
    await finish();
  }
});

test('calls complete when a run is lost after its owner has changed twice', async () => {
  for (const seed of [1, 2, 3]) {
    const { cluster, advance, provide, clients, call, finish } = await start(seed);
    const first = provide('c');
    const wire = await first.connected;
    await advance(2000);
    call(clients[2]!);
    await advance(300);
    await provide('b').connected;
    void first.provider.stop({ timeoutMs: 60_000 });
    await advance(2000);
    call(clients[0]!);
    await advance(300);
    await provide('a').connected;
    await advance(2000);
    cluster.network.break(wire, 1);
    await finish();
  }
});
