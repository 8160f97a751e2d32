import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { OFFSET, singleMessage, Type } from '@trunkline/proto/internal';
import { NodeType } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import { pushed } from '../support/pushed.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

/** Starts two nodes, of which `a` forwards numbered events to a stream of `b`. */
async function start(t: TestContext) {
  const system = new ScriptedCluster([{ code: 1, ...pushed }]);
  system.world.drainsMicrotasks = true;
  const delivered: number[] = [];
  for (const node of ['a', 'b']) {
    await system.start(node);
    const { pushes } = system.nodes.get(node)!.dispatcher;
    const accept = pushes.accept.bind(pushes);
    t.mock.method(pushes, 'accept', (...args: Parameters<typeof accept>) => {
      const outcome = accept(...args);
      if (outcome !== 'unowned' && 'sequence' in outcome) delivered.push(args[1].message.at(-1)!);
      return outcome;
    });
  }
  await system.wait(SETTLED);
  const { pushes, registry } = system.nodes.get('a')!.dispatcher;
  const params = [...'0123456789'].find((each) => !registry.placement!.isHere(1, each))!;
  const results: string[] = [];
  const push = async () => {
    const number = results.push('pending') - 1;
    const message = singleMessage({ type: Type.RESPONSE, code: 1 }, Uint8Array.of(number));
    const outcome = (await pushes.router!.push(1, [{ params, message }], 10_000))[0]!;
    results[number] = outcome === 'unowned' ? outcome : 'code' in outcome ? outcome.code : 'accepted';
  };
  const send = system.network.send.bind(system.network);
  /** Delays the batches that begin with a message type. */
  const delay = (type: number, ms: number) =>
    t.mock.method(system.network, 'send', (...args: Parameters<typeof send>) => {
      if (args[2][OFFSET.type] === type) system.world.later(ms, () => send(...args));
      else send(...args);
    });
  return { system, delivered, results, push, delay };
}

for (const [moment, type, earlier] of [
  ['during the handshake', Type.HELLO, 0],
  ['before the first event of a session arrives', NodeType.CALL, 0],
  ['before a later event arrives', NodeType.CALL, 3],
] as const) {
  test(`pushes reach the next owner once and in order if the owner stops ${moment}`, async (t) => {
    const { system, delivered, results, push, delay } = await start(t);
    for (let count = 0; count < earlier; count++) void push();
    await system.wait(100);
    delay(type, 500);
    for (let ms = 0; ms < 200; ms += 2) system.world.later(ms, () => void push());
    await system.wait(20);
    await system.stop('b');
    await system.wait(3000);
    assert.deepEqual(new Set(results), new Set(['accepted']));
    assert.deepEqual(delivered, [...results.keys()]);
  });
}

for (const end of ['stops', 'crashes']) {
  test(`an event whose answer is lost is not sent again when its owner ${end}`, async (t) => {
    const { system, delivered, results, push, delay } = await start(t);
    delay(NodeType.ANSWER, 60_000);
    void push();
    await system.wait(100);
    if (end === 'stops') await system.stop('b');
    else system.nodes.get('b')!.process.kill();
    await system.wait(11_000);
    assert.deepEqual([results, delivered], [['DISCONNECTED'], [0]]);
  });
}

test('a stopping node waits for the answers to the events that it has forwarded', async (t) => {
  const { system, delivered, results, push, delay } = await start(t);
  delay(NodeType.ANSWER, 300);
  void push();
  await system.wait(20);
  await system.stop('a');
  assert.deepEqual([results, delivered], [['accepted'], [0]]);
});
