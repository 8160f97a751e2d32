import assert from 'node:assert/strict';
import { test } from 'node:test';
import { singleMessage, Type } from '@trunkline/proto';
import { OutgoingLink } from './network.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const DETOUR = 'tcp://127.0.0.1:7300';

test('a link keeps a direct connection that took long to open, and still falls back when it is lost', async (t) => {
  const { redial } = OutgoingLink.prototype;
  const direct: OutgoingLink[] = [];
  let delay = 5000;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    const isSlow = this.process.name === 'b' && this.label !== DETOUR;
    if (isSlow) direct.push(this);
    redial.call(this, isSlow ? delay : pause);
  });
  const system = new ScriptedCluster([{ code: 1, keep: 'last' }]);
  await system.start('a', {}, [DETOUR]);
  await system.start('b');
  system.provide(['a'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const subscription = system.client('b').client.subscribe(1);
  const events = record(subscription);
  await system.wait(60_000);
  assert.equal(events.filter((event) => event.startsWith('stale')).length, 1);
  assert.equal(subscription.state, 'live');

  delay = 1_000_000;
  system.network.break(direct.at(-1)!.wire!, 1);
  await system.wait(5000);
  assert.equal(events.filter((event) => event.startsWith('stale')).length, 2);
  assert.equal(subscription.state, 'live');
});

test('calls between nodes leave the detour when the direct link returns', async (t) => {
  const { redial } = OutgoingLink.prototype;
  let delay = 10_000;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    redial.call(this, this.process.name === 'b' && this.label !== DETOUR ? delay : pause);
  });
  const system = new ScriptedCluster([{ code: 1, push: true }]);
  await system.start('a', {}, [DETOUR]);
  await system.start('b');
  const post = async () => {
    const events = [...'0123456789'].map((params) => ({
      params,
      message: singleMessage({ type: Type.RESPONSE, code: 1 }),
    }));
    const outcomes = system.nodes.get('b')!.dispatcher.pushes.router!.push(1, events, 1000);
    await system.wait(1100);
    assert.ok((await outcomes).every((outcome) => outcome !== 'unowned' && !(outcome instanceof Error)));
  };
  const detours = () => [...system.network.wires].filter(({ dialled }) => dialled.label === DETOUR && !dialled.closed);
  await system.wait(SETTLED + 1000);
  await post();
  assert.equal(detours().length, 2);
  delay = 1;
  await system.wait(20_000);
  await post();
  assert.equal(detours().length, 0);
});
