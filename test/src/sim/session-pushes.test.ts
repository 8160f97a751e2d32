// `push` through reconnects, handovers and shutdowns, on the virtual clock.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { encodeParams, OFFSET, paramsKey, payload, type TrunklineError, Type } from '@trunkline/proto/internal';
import { type Provider, type PushOptions, push } from '@trunkline/publisher/core';
import { NodeType } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import { pushed as pushedService } from '../support/pushed.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

const SERVICES = [{ code: 1, push: true, params: { type: 'integer', default: 0 } }];
const BY_NAME = [{ code: 1, ...pushedService }];
const SENT = /^DISCONNECTED .*may have been delivered/;

/** Starts the nodes and a provider at the first. In a cluster, the last node owns the stream of `params`. */
async function start(t: TestContext, nodes: string) {
  const system = new ScriptedCluster(SERVICES, nodes.length === 1);
  system.world.drainsMicrotasks = true;
  const delivered: number[] = [];
  const join = async (node: string) => {
    await system.start(node);
    const { pushes } = system.nodes.get(node)!.dispatcher;
    const accept = pushes.accept.bind(pushes);
    pushes.accept = (code, event) => {
      const outcome = accept(code, event);
      if (outcome !== 'unowned' && 'sequence' in outcome)
        delivered.push(Number.parseInt(new TextDecoder().decode(event.message.subarray(32, 48)), 10));
      return outcome;
    };
  };
  for (const node of nodes) await join(node);
  const { publisher, connection } = system.publisher('a');
  await system.wait(SETTLED);
  const { placement } = system.nodes.get(nodes.at(-1)!)!.dispatcher.registry;
  const params = [...Array(50).keys()].find((each) => placement?.isHere(1, paramsKey(encodeParams(each))) ?? true);
  const results: string[] = [];
  /** Pushes the next number, padded to `size` bytes. */
  const send = (options: PushOptions & { size?: number; from?: Provider } = {}) => {
    const { size = 0, from = publisher, ...rest } = options;
    const number = results.push('pending') - 1;
    push(from, 1, `${number}`.padEnd(size), { params, ...rest }).then(
      () => results.splice(number, 1, 'accepted'),
      ({ code, message }: TrunklineError) => results.splice(number, 1, `${code} ${message}`),
    );
  };
  const transmit = system.network.send.bind(system.network);
  /** Delays the batches that begin with a message type. */
  const delay = (type: number, ms: number) =>
    t.mock.method(system.network, 'send', (...args: Parameters<typeof transmit>) => {
      if (args[2][OFFSET.type] === type) system.world.later(ms, () => transmit(...args));
      else transmit(...args);
    });
  const peer = () => [...system.nodes.get('a')!.dispatcher.peers.values()].find(({ name }) => /publisher/.test(name))!;
  /** Makes the owner return every event, as before a handover. Returns a function that ends this. */
  const disown = () => {
    const { pushes } = system.nodes.get(nodes.at(-1)!)!.dispatcher;
    const { accept } = pushes;
    pushes.accept = () => 'unowned';
    return () => Object.assign(pushes, { accept });
  };
  return { system, publisher, connection, delivered, results, params, send, delay, join, peer, disown };
}

type Scene = Awaited<ReturnType<typeof start>>;

const changes: [string, (scene: Scene) => Promise<unknown>][] = [
  ['the owner stops', ({ system }) => system.stop('b')],
  ['nodes join', ({ join }) => Promise.all([...'cdef'].map(join))],
  ['the owner takes the stream late', ({ system, disown }) => Promise.resolve(system.world.later(333, disown()))],
];
for (const [name, change] of changes) {
  test(`concurrent pushes are delivered once and in order while ${name}`, async (t) => {
    const scene = await start(t, 'ab');
    const { system, delivered, results, send } = scene;
    for (let ms = 0; ms < 3000; ms++) system.world.later(ms, send);
    await system.wait(100);
    await change(scene);
    await system.wait(8000);
    assert.deepEqual(new Set(results), new Set(['accepted']));
    assert.deepEqual(delivered, [...results.keys()]);
    assert.equal(system.nodes.get('a')!.dispatcher.core.memory.incoming.bytes, 0);
  });
}

test('pushes over a slow link share calls to the owner', async (t) => {
  const { system, results, send, delay } = await start(t, 'ab');
  delay(NodeType.CALL, 200);
  for (let count = 0; count < 500; count++) send();
  await system.wait(1000);
  assert.deepEqual(new Set(results), new Set(['accepted']));
});

test('a push whose stream has no owner fails after its own timeout, and holds up no other stream', async (t) => {
  const { system, delivered, results, params, send, disown } = await start(t, 'ab');
  const { placement } = system.nodes.get('a')!.dispatcher.registry;
  const own = disown();
  for (const timeoutMs of [5000, 1000, 5000]) send({ timeoutMs, params });
  send({ params: [...Array(50).keys()].find((each) => placement!.isHere(1, `${each}`)) });
  await system.wait(1000);
  assert.match(results.join(), /^pending,NOT_PROVIDED .*not delivered.*,pending,accepted$/);
  own();
  await system.wait(200);
  assert.deepEqual(delivered, [3, 0, 2]);
});

test('a sent push is not repeated after a lost connection, and a later one waits for the next session', async (t) => {
  const { system, connection, delivered, results, send, delay } = await start(t, 'a');
  const delayed = delay(Type.PUSHED, 60_000);
  send();
  await system.wait(50);
  delayed.mock.restore();
  connection.session!.close('SESSION_LOST', '', true);
  send();
  await system.wait(2000);
  assert.match(results[0]!, SENT);
  assert.deepEqual([results[1], delivered], ['accepted', [0, 1]]);
});

test('the waiting pushes of a lost session cannot follow those of the next', async (t) => {
  const { system, connection, delivered, results, send, disown } = await start(t, 'ab');
  const own = disown();
  send();
  await system.wait(100);
  connection.session!.close('SESSION_LOST', '', true);
  send();
  await system.wait(1000);
  own();
  await system.wait(1000);
  assert.match(results[0]!, SENT);
  assert.deepEqual(delivered, [1]);
});

test('a push that times out or is aborted says whether it was sent, and an unsent one is dropped', async (t) => {
  const { system, delivered, results, send, delay, join } = await start(t, 'a');
  const controller = new AbortController();
  const both = async (signal: AbortSignal, abort: () => void) => {
    send({ timeoutMs: 100 });
    send({ signal });
    await system.wait(200);
    abort();
    await system.wait(1);
  };
  const delayed = delay(Type.PUSHED, 300);
  await both(controller.signal, () => controller.abort());
  delayed.mock.restore();
  await system.stop('a');
  const second = new AbortController();
  await both(second.signal, () => second.abort());
  await join('a');
  send();
  await system.wait(5000);
  assert.match(
    results.join('\n'),
    /^TIMEOUT .*may have been delivered\nABORTED .*may have been delivered\nTIMEOUT .*not sent\nABORTED .*not sent\naccepted$/,
  );
  assert.deepEqual(delivered, [0, 1, 4]);
});

for (const end of ['stop', 'close'] as const) {
  test(`${end}() rejects the pushes in progress, and those that were sent are still delivered`, async (t) => {
    const { system, publisher, delivered, results, send, delay } = await start(t, 'ab');
    delay(NodeType.CALL, 200);
    send();
    send();
    void publisher[end]();
    await system.wait(1000);
    send();
    await system.wait(1);
    for (const result of results.slice(0, 2)) assert.match(result, SENT);
    assert.match(results[2]!, /^CLOSED/);
    assert.deepEqual(delivered, [0, 1]);
  });
}

test('a provider with a session at every node pushes once, and continues at another node', async (t) => {
  const { system, publisher, delivered, results, send } = await start(t, 'abc');
  for (const node of 'bc') publisher.offerAt(system.connection(node));
  await system.wait(500);
  send();
  await system.wait(100);
  await system.stop('a');
  send();
  await system.wait(5000);
  assert.deepEqual(
    [results, delivered],
    [
      ['accepted', 'accepted'],
      [0, 1],
    ],
  );
});

for (const serves of [false, true]) {
  test(`a stopping node answers the pushes that it has forwarded for a ${serves ? 'provider' : 'backend'}`, async (t) => {
    const { system, publisher, delivered, results, send } = await start(t, 'ab');
    if (serves) {
      for (const node of 'ab') system.reload(node, [...SERVICES, { code: 2 }]);
      publisher.provide(2, () => {});
      system.client('a').client.subscribe(2, {}, () => {});
      await system.wait(2000);
    }
    const router = system.nodes.get('a')!.dispatcher.pushes.router!;
    const offer = router.offer.bind(router);
    router.offer = (...args) => offer(...args).finally(() => system.sleep(2000));
    send();
    send();
    await system.wait(20);
    await system.stop('a');
    assert.deepEqual(
      [results, delivered],
      [
        ['accepted', 'accepted'],
        [0, 1],
      ],
    );
  });
}

test('a stopping dispatcher refuses pushes', async (t) => {
  const { system, delivered, results, send } = await start(t, 'a');
  system.nodes.get('a')!.dispatcher.core.isDraining = true;
  send();
  await system.wait(20);
  assert.match(results[0]!, /^SHUTTING_DOWN/);
  assert.deepEqual(delivered, []);
});

test('pushes wait in order until a reload has reached all streams', async (t) => {
  const { system, delivered, send } = await start(t, 'a');
  const { bulkTasks } = system.nodes.get('a')!.dispatcher.core;
  const behind = t.mock.getter(bulkTasks, 'behind', () => true);
  t.mock.method(bulkTasks, 'settled', () => system.sleep(100));
  send();
  await system.wait(20);
  behind.mock.restore();
  send();
  await system.wait(20);
  assert.equal(delivered.length, 0);
  await system.wait(200);
  assert.deepEqual(delivered, [0, 1]);
});

test('a repeated PUSH is ignored, and an undecodable one is answered', async (t) => {
  const { system, connection, delivered, peer } = await start(t, 'a');
  const answers = t.mock.method(peer().session, 'send');
  const body = new TextEncoder().encode('7');
  const messages = [{ body }, { body }, { body, meta: Uint8Array.of(255) }].map((each) => payload.push.encode(each));
  for (const [index, bytes] of [...messages, Uint8Array.of(255)].entries())
    connection.session!.send({ type: Type.PUSH, code: 1, sequence: Math.max(1, index) }, bytes);
  await system.wait(20);
  const codes = answers.mock.calls.map((call) => payload.pushed.decode(call.arguments[1]!).code);
  assert.deepEqual([codes, delivered], [['', 'META_INVALID', 'REQUEST_INVALID'], [7]]);
});

test('a provider has 4096 pushes at the dispatcher, and 65,536 in all', async (t) => {
  const { system, delivered, results, send, peer, disown } = await start(t, 'ab');
  const own = disown();
  for (let count = 0; count <= 65_536; count++) send({ timeoutMs: 60_000 });
  await system.wait(100);
  assert.equal(peer().owedReplies, 4096);
  assert.match(results.slice(-2).join(), /^pending,LIMIT_EXCEEDED 65536 pushes/);
  own();
  assert.ok(await system.world.until(60_000, 100, () => results.at(-2) !== 'pending'));
  assert.deepEqual(delivered, [...Array(65_536).keys()]);
});

test('a provider has one receive window of pushes at the dispatcher, and 64 MiB in all', async (t) => {
  const { system, connection, results, send, peer, disown } = await start(t, 'ab');
  disown();
  const size = 32 * 1024;
  for (let count = 0; count <= 2048; count++) send({ size });
  await system.wait(100);
  assert.equal(peer().owedReplies, Math.ceil(connection.session!.peerWindow / size));
  assert.match(results.slice(-2).join(), /^pending,LIMIT_EXCEEDED 2048 pushes/);
});

test('the waiting pushes of all sessions take at most an eighth of the memory limit', async (t) => {
  const { system, results, send, disown } = await start(t, 'ab');
  const { memory } = system.nodes.get('a')!.dispatcher.core;
  const share = memory.share.bind(memory);
  t.mock.method(memory, 'share', (fraction: number) => (fraction === 1 / 8 ? 25_000 : share(fraction)));
  const own = disown();
  for (let count = 0; count < 4; count++) send({ size: 10_000, from: system.publisher('a').publisher });
  await system.wait(500);
  own();
  await system.wait(500);
  assert.match(results.toSorted().join(), /^LIMIT_EXCEEDED .*memory\.limit.*not delivered[^,]*(,accepted){3}$/);
});

for (const [perUser, declared] of [
  ['a', 'push per user'],
  ['b', 'push'],
]) {
  test(`a push that declares "${declared}" is refused if the owner of its stream disagrees`, async (t) => {
    const { system, delivered, results, send } = await start(t, 'ab');
    for (const node of 'ab') system.reload(node, BY_NAME);
    system.reload(perUser!, [{ code: 1, ...pushedService, perUser: true }]);
    await system.wait(SETTLED);
    const { placement } = system.nodes.get('b')!.dispatcher.registry;
    const user = [...'abcdefghijklmnop'].find((each) => placement!.isHere(1, `{"user":"${each}"}`));
    send({ params: { user }, declared: declared! });
    await system.wait(1000);
    assert.match(results[0]!, /^NOT_PROVIDED .*"perUser"/);
    assert.deepEqual(delivered, []);
  });
}

test('a waiting push is refused after a reload has opened its service to everybody', async (t) => {
  const { system, delivered, results, send, disown } = await start(t, 'ab');
  for (const node of 'ab') system.reload(node, [{ code: 1, ...pushedService, perUser: true }]);
  await system.wait(SETTLED);
  const { placement } = system.nodes.get('b')!.dispatcher.registry;
  const params = { user: [...'abcdefghijklmnop'].find((each) => placement!.isHere(1, `{"user":"${each}"}`)) };
  const own = disown();
  send({ params, declared: 'push per user' });
  await system.wait(100);
  for (const node of 'ab') system.reload(node, BY_NAME);
  send({ params });
  await system.wait(100);
  own();
  await system.wait(1000);
  assert.match(results.join(), /^NOT_PROVIDED .*"perUser".*,accepted$/);
  assert.deepEqual(delivered, [1]);
});
