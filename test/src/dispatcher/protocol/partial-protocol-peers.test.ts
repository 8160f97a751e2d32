import assert from 'node:assert/strict';
import { test } from 'node:test';
import { singleMessage, Type } from '@trunkline/proto/internal';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Dealer, Request, Subscriber } from 'zeromq';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { unresponsivePeer } from '../../support/unresponsive-peer.js';
import { until } from '../../support/wait.js';

// Covers input that is valid ZeroMQ or only partly valid Trunkline protocol. The process tests cover raw bytes, port
// scans and invalid frames.
test('peers that send plain ZeroMQ or incomplete protocol messages do not affect subscriptions', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 100 }]);
  const provider = await connectProvider(local.address, quiet);
  let source: Subscription | undefined;
  provider.provide(100, (subscription) => {
    source = subscription;
  });
  const client = await connect(local.address, quiet);
  const got: unknown[] = [];
  await client.subscribe(100, {}, (message) => void got.push(message.json())).accepted();
  let sent = 0;
  const assertStillServed = async (what: string) => {
    source!.respond(++sent);
    await until(() => got.length === sent, `responses still arrive after ${what}`);
  };
  const hello = singleMessage({ type: Type.HELLO }, new Uint8Array([0xff, 0xff, 0xff]));
  const frames: (Uint8Array | string)[][] = [
    [''],
    ['', ''],
    ['a', 'b'],
    Array(20).fill('x'),
    Array(20).fill(''),
    [hello],
    [hello, hello],
    [hello.subarray(0, 20)],
    ...[0, 1, 5, 13, 63, 99, 127, 128, 255].map((type) => [singleMessage({ type, code: 100, line: 1 })]),
  ];
  const dealer = new Dealer({ linger: 0 });
  dealer.connect(local.address);
  const inSession = await unresponsivePeer(local.address, 100);
  for (const each of frames) {
    await dealer.send(each);
    await inSession.send(each);
    await assertStillServed(`${each.length} frames`);
  }
  const others = [new Request({ linger: 0 }), new Subscriber({ linger: 0 })];
  for (const other of others) other.connect(local.address);
  await (others[0] as Request).send('hello');
  (others[1] as Subscriber).subscribe('');
  await assertStillServed('other socket types');
  for (const socket of [dealer, inSession, ...others]) socket.close();
  await until(() => local.dispatcher.peers.size === 2, 'all misbehaving sessions are closed');
  await assertStillServed('all');
  assert.deepEqual(
    got,
    Array.from({ length: sent }, (_, index) => index + 1),
  );
  assert.equal(client.state, 'connected');
  await Promise.all([client.close(), provider.close()]);
});
