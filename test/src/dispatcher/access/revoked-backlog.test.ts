import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto/internal';
import { configure, MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';
import { namedToken } from './secured-daemon.js';

const [KEPT, LOST] = [1, 2];
const ROWS = 100;
const service = (code: number) => ({ code, keep: 'lastPerKey', linger: '0s', overflow: ['dropOldest', 'latest'] });
const settings = (...subscribe: number[]) => ({
  access: { roles: { page: { subscribe }, feed: { provide: 'all' } }, tokens: [namedToken('feed')], anonymous: 'page' },
});
const start = { from: payload.StartFrom.KEPT, sequence: 0, epoch: new Uint8Array(0), count: 0 };

/** Starts two clients that do not read. One has a backlog of both services, and the other has unfinished snapshots. */
async function stalled(overflow: string) {
  const made = await MemoryDispatcher.start([service(KEPT), service(LOST)], settings(KEPT, LOST));
  const provider = await made.providerPeer({}, 'feed');
  provider.offer(KEPT, LOST);
  const join = async () => {
    const peer = await made.peer({ receiveWindow: 4096 });
    peer.consuming = false;
    for (const code of [KEPT, LOST]) peer.request(code, code, { overflow, start });
    await made.settle();
    return peer;
  };
  const early = await join();
  for (const request of provider.take('REQUEST')) {
    for (let row = 0; row < ROWS; row++) {
      provider.respond(request, 'x'.repeat(500), { key: `${row}` });
      await made.settle();
    }
  }
  const peers = [early, await join()];
  for (const peer of peers) peer.received.splice(0, Infinity, ...peer.take('RESPONSE'));
  return { made, peers };
}

const rowsOf = (peer: RawPeer, code: number) =>
  peer.received.filter((each) => each.code === code && each.body.startsWith('x')).length;
const endings = (peer: RawPeer) => peer.take('END').map(({ code, fields }) => [code, fields.code]);

for (const [reason, overflow, configuration] of [
  ['FORBIDDEN', 'dropOldest', configure([service(KEPT), service(LOST)], settings(KEPT))],
  ['FORBIDDEN', 'latest', configure([service(KEPT), service(LOST)], settings(KEPT))],
  ['SERVICE_REMOVED', 'latest', configure([service(KEPT)], settings(KEPT, LOST))],
] as const) {
  test(`${reason} discards the backlog and the snapshot of a subscription with overflow ${overflow}`, async () => {
    const { made, peers } = await stalled(overflow);
    made.reload(configuration);
    await made.settle();
    for (const peer of peers) {
      assert.deepEqual(endings(peer), [[LOST, reason]]);
      const before = peer.received.length;
      peer.resume();
      await made.settle();
      assert.deepEqual(
        peer.received.slice(before).filter(({ code }) => code === LOST),
        [],
      );
      assert.equal(rowsOf(peer, KEPT), ROWS);
      peer.cancel(KEPT);
    }
    await made.advance(100);
    assert.deepEqual(made.leftovers(), nothing);
  });
}

test('a request whose ACCEPTED waits in a revoked backlog is refused', async () => {
  const { made, peers } = await stalled('dropOldest');
  for (const peer of peers) peer.request(LOST, 3, { overflow: 'dropOldest', start });
  await made.settle();
  made.reload(configure([service(KEPT), service(LOST)], settings(KEPT)));
  await made.settle();
  for (const peer of peers) {
    const refusals = peer.take('REFUSED').map(({ fields }) => [fields.request, fields.code]);
    assert.deepEqual([refusals, endings(peer)], [[[3, 'FORBIDDEN']], [[LOST, 'FORBIDDEN']]]);
  }
});

test('a subscriber that wants every response receives the backlog of a removed service', async () => {
  const { made, peers } = await stalled('dropOldest');
  made.reload(configure([service(KEPT)], settings(KEPT, LOST)));
  await made.settle();
  for (const peer of peers) {
    peer.resume();
    await made.settle();
    assert.deepEqual([rowsOf(peer, LOST), endings(peer)], [ROWS, [[LOST, 'SERVICE_REMOVED']]]);
  }
});
