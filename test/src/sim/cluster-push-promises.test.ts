// A confirmed push means in a cluster what it means on one dispatcher, also with outdated files, pauses and takeovers.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Dispatcher } from '@trunkline/dispatcher';
import { encodeParams, OFFSET, paramsKey, singleMessage, Type } from '@trunkline/proto/internal';
import { push } from '@trunkline/publisher/core';
import { NodeType } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import type { Network } from './network.js';
import { OperatedCluster } from './replication/operated-cluster.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const PUSHED = { code: 1, push: true, params: { type: 'integer', default: 0 } };
const QUEUE = { code: 2, kind: 'queue', storage: 'memory' };
const RECORDED = [{ ...PUSHED, record: 2 }, QUEUE];

const keyOf = (params: number) => paramsKey(encodeParams(params));
const ownedBy = ({ registry }: Dispatcher) =>
  [...Array(50).keys()].find((each) => registry.placement!.isHere(1, keyOf(each)))!;

async function post({ pushes }: Dispatcher, params: number, text: string, timeout = 10_000): Promise<string> {
  const message = singleMessage({ type: Type.RESPONSE, code: 1 }, Buffer.from(text));
  const outcome = (await pushes.router!.push(1, [{ params: keyOf(params), message }], timeout))[0]!;
  return outcome === 'unowned' ? outcome : 'code' in outcome ? outcome.code : 'accepted';
}

/** Drops the answers to calls between nodes until the returned function is called. */
function dropAnswers(t: TestContext, network: Network): () => void {
  const send = network.send.bind(network);
  const { mock } = t.mock.method(network, 'send', (...args: Parameters<typeof send>) => {
    if (args[2][OFFSET.type] !== NodeType.ANSWER) send(...args);
  });
  return () => mock.restore();
}

async function start(services: object[], servicesOfC = services) {
  const system = new ScriptedCluster(services);
  system.world.drainsMicrotasks = true;
  system.servicesOf.set('c', servicesOfC);
  for (const node of 'abc') await system.start(node);
  await system.wait(SETTLED);
  const at = (node: string) => system.nodes.get(node)!.dispatcher;
  const stored = async () => {
    const texts: string[] = [];
    system.client('a').client.consume(2, { group: 'g' }, (message) => void texts.push(message.text()));
    await system.wait(1000);
    return texts;
  };
  /** Posts through every node to a stream of every node. */
  const postEverywhere = async (round: string) => {
    const texts = [...'abc'].flatMap((from) => [...'abc'].map((owner) => `${from}${owner} ${round}`));
    const outcomes = Promise.all(texts.map((text) => post(at(text[0]!), ownedBy(at(text[1]!)), text)));
    await system.wait(500);
    assert.deepEqual(new Set(await outcomes), new Set(['accepted']));
    return texts;
  };
  return { system, at, stored, postEverywhere };
}

test('a node whose file lacks "record" and the queue records the pushes to its streams', async () => {
  const { stored, postEverywhere } = await start(RECORDED, [PUSHED]);
  const texts = await postEverywhere('');
  assert.deepEqual((await stored()).sort(), texts);
});

test('a node whose file lacks "record" records the responses of its providers', async () => {
  const { system, at, stored } = await start(
    [{ code: 1, record: { queue: 2, params: 'active' } }, QUEUE],
    [{ code: 1 }, QUEUE],
  );
  system.provide(['c'], 1, (subscription) => void subscription.respond('tick'));
  await system.wait(1000);
  system.client('b').client.subscribe(1, { params: ownedBy(at('c')) }, () => {});
  await system.wait(1000);
  assert.deepEqual(await stored(), ['tick']);
});

test('a rolling reload records from the first node that has "record" until the last', async () => {
  const { system, stored, postEverywhere } = await start([PUSHED, QUEUE]);
  const expected: string[] = [];
  for (const [step, node] of [...'cbaabc'].entries()) {
    system.reload(node, step < 3 ? RECORDED : [PUSHED, QUEUE]);
    await system.wait(200);
    const texts = await postEverywhere(`${step}`);
    if (step < 5) expected.push(...texts);
  }
  assert.deepEqual((await stored()).sort(), expected.sort());
});

for (const [role, through, owner] of [
  ['receives and owns', 'c', 'c'],
  ['receives', 'c', 'a'],
  ['owns', 'b', 'c'],
] as const) {
  test(`a push is not delivered after its timeout by a paused node that ${role} it`, async () => {
    const { system, at } = await start([{ ...PUSHED, keep: 'last' }]);
    const params = ownedBy(at(owner));
    const values: string[] = [];
    system.client('a').client.subscribe(1, { params }, (message) => void values.push(message.text()));
    const { publisher } = system.publisher(through);
    const send = (text: string, timeoutMs: number) =>
      void push(publisher, 1, text, { params, timeoutMs }).catch(() => {});
    send('first', 1000);
    await system.wait(500);
    const { process } = system.nodes.get('c')!;
    process.pause();
    send('abandoned', 500);
    await system.wait(1500);
    process.resume();
    await system.wait(100);
    send('patient', 10_000);
    await system.wait(2000);
    send('hasty', 500);
    await system.wait(500);
    assert.deepEqual(values, ['first', 'patient', 'hasty']);
  });
}

test('subscribers get a gap in the place of an event that is recorded after its post has failed', async (t) => {
  const { system, at, stored } = await start(RECORDED);
  const params = ownedBy(at('b'));
  const views = [...'bc'].map((node) => record(system.client(node).client.subscribe(1, { params })));
  void post(at('b'), params, 'one');
  await system.wait(500);
  const restore = dropAnswers(t, system.network);
  const outcome = post(at('b'), params, 'two', 200);
  await system.wait(500);
  restore();
  system.network.block('a', 'b');
  await system.wait(15_000);
  system.network.unblock('a', 'b', true);
  await system.wait(SETTLED);
  void post(at('b'), params, 'three');
  await system.wait(500);
  assert.equal(await outcome, 'TIMEOUT');
  assert.deepEqual(await stored(), ['one', 'two', 'three']);
  for (const view of views) assert.deepEqual(view.slice(view.indexOf('one')), ['one', 'gap 0 history', 'three']);
});

test('an event is recorded once if the home crashes between its commit and its answer', async (t) => {
  const cluster = new OperatedCluster(1);
  for (const node of cluster.nodes) {
    node.settings.services = [RECORDED[0]!, { code: 2, kind: 'queue' }];
    cluster.start(node);
  }
  await cluster.until('start', 'a home and two standbys', () => cluster.standbys.length === 2 && !!cluster.home);
  await cluster.wait(SETTLED);
  const owner = cluster.standbys[1]!;
  const params = ownedBy(owner.dispatcher);
  const restore = dropAnswers(t, cluster.network);
  const outcomes = ['one', 'two'].map((text) => post(owner.dispatcher, params, text));
  await cluster.until('commit', 'both are stored', () => cluster.home!.dispatcher.queues.find(2)!.last === 2);
  cluster.kill(cluster.home!);
  restore();
  outcomes.push(post(owner.dispatcher, params, 'three'));
  assert.deepEqual(await cluster.finish('the posts', Promise.all(outcomes)), Array(3).fill('accepted'));
  const stored: string[] = [];
  await cluster.at(owner, async (_, client) => {
    client.consume(2, { group: 'g' }, (message) => void stored.push(message.text()));
    await cluster.until('delivery', 'the last event', () => stored.includes('three'));
  });
  assert.deepEqual(stored, ['one', 'two', 'three']);
});
