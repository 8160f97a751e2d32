// Tests a dispatcher acting as the provider of another dispatcher (docs/relay.md).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag, payload } from '@trunkline/proto/internal';
import type { RawPeer, Received } from '../../support/memory-dispatcher.js';
import { configure } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';

const EDGE = 'tcp://127.0.0.1:7401';
const CENTRE = 'tcp://127.0.0.1:7402';
const THIRD = 'tcp://127.0.0.1:7403';
const ring = { keep: { ring: 100 } };
const { AFTER } = payload.StartFrom;

/** Starts an edge dispatcher that relays from a central dispatcher with one provider. */
async function chain(edge: object = {}, centre: object = {}, more: object = {}) {
  const world = new MemoryRelays();
  await world.start(CENTRE, [{ code: 100, ...centre }]);
  await world.start(EDGE, [{ code: 100, providers: [relayTo(CENTRE)], ...edge }], more);
  return { world, provider: await world.provider(CENTRE, 100) };
}

/** Subscribes, answers the resulting request at the provider, and returns that request. */
async function subscribed(world: MemoryRelays, provider: RawPeer, subscriber: RawPeer): Promise<Received> {
  subscriber.request(100, 1);
  await world.settle();
  const [asked] = provider.take('REQUEST');
  provider.answer(asked!);
  await world.settle();
  assert.equal(subscriber.take('ACCEPTED').length, 1);
  return asked!;
}

const bodies = (peer: RawPeer) =>
  peer
    .take('RESPONSE')
    .filter(({ flags }) => (flags & Flag.SNAPSHOT_END) === 0)
    .map(({ body }) => body);

test('edge subscribers share one subscription at the central dispatcher, which ends with the last subscriber', async () => {
  const { world, provider } = await chain();
  const peers = [await world.peer(EDGE), await world.peer(EDGE), await world.peer(EDGE), await world.peer(CENTRE)];
  for (const peer of peers) peer.request(100, 7, { params: { a: 'é' } });
  await world.settle();
  const requests = provider.take('REQUEST');
  assert.equal(requests.length, 1);
  provider.answer(requests[0]!);
  await world.settle();
  provider.respond(requests[0]!, 'x', { key: 'k' });
  await world.settle();
  for (const peer of peers) {
    assert.equal(peer.take('ACCEPTED').length, 1);
    assert.deepEqual(bodies(peer), ['x']);
  }
  const [stream] = world.dispatchers.get(CENTRE)!.registry.allStreams();
  assert.equal(stream!.members, 2, 'the members are the edge dispatcher and one direct subscriber');
  for (const peer of peers) peer.cancel(7);
  await world.settle();
  assert.equal(provider.take('CANCEL').length, 1);
  for (const dispatcher of world.dispatchers.values()) assert.equal(dispatcher.core.lines.size, 0);
});

test("the central dispatcher's retained responses become the snapshot for edge subscribers", async () => {
  const { world, provider } = await chain(ring, ring);
  const central = await world.peer(CENTRE);
  const asked = await subscribed(world, provider, central);
  for (const body of ['a', 'b', 'c']) provider.respond(asked, body);
  await world.settle();
  for (let round = 0; round < 2; round++) {
    const peer = await world.peer(EDGE);
    peer.request(100, 1);
    await world.settle();
    const seen = peer.take().map(({ type, flags, body }) => `${type} ${flags} ${body}`);
    assert.deepEqual(seen, ['ACCEPTED 0 ', 'RESPONSE 1 a', 'RESPONSE 1 b', 'RESPONSE 1 c', 'RESPONSE 3 ']);
  }
  assert.equal(provider.take('REQUEST').length, 0);
});

test('a deleted key is deleted at the edge too, even if the link was down at the time', async () => {
  const perKey = { keep: 'lastPerKey' };
  const { world, provider } = await chain(perKey, { ...perKey, linger: '1m' });
  const first = await world.peer(EDGE);
  const asked = await subscribed(world, provider, first);
  for (const key of ['one', 'two', 'three']) provider.respond(asked, key, { key });
  provider.respond(asked, '', { key: 'one', removed: true });
  await world.settle();
  world.network.links(CENTRE).at(0)!.cut();
  await world.settle();
  provider.respond(asked, '', { key: 'two', removed: true });
  await world.settle();
  world.network.restore(CENTRE);
  await world.advance(500);
  const later = await world.peer(EDGE);
  later.request(100, 1);
  await world.settle();
  assert.deepEqual(bodies(later), ['three']);
  assert.equal(first.take('GAP').length, 0);
});

test('after a link failure, replays retained responses once and reports no gap', async () => {
  const { world, provider } = await chain({}, ring);
  const [edge, central] = [await world.peer(EDGE), await world.peer(CENTRE)];
  const asked = await subscribed(world, provider, edge);
  central.request(100, 1);
  provider.respond(asked, '1');
  await world.settle();
  const [link] = world.network.links(CENTRE);
  link!.cut();
  await world.settle();
  for (const body of ['2', '3']) provider.respond(asked, body);
  await world.settle();
  assert.deepEqual(bodies(edge), ['1']);
  assert.deepEqual(
    edge.take('STATUS').map(({ fields }) => fields.state),
    ['stale'],
  );
  world.network.restore(CENTRE);
  await world.advance(500);
  provider.respond(asked, '4');
  await world.settle();
  assert.deepEqual(
    edge.take('STATUS').map(({ fields }) => fields.state),
    ['live'],
  );
  const seen = edge.take();
  assert.deepEqual(
    seen.map(({ type, body, sequence, flags }) => [type, body, sequence, flags]),
    [
      ['RESPONSE', '2', 2, 0],
      ['RESPONSE', '3', 3, 0],
      ['RESPONSE', '4', 4, 0],
    ],
  );
  assert.equal(provider.take('REQUEST').length, 0);
});

test('reports responses lost during a link failure, including to filtered and resuming subscribers', async () => {
  const { world, provider } = await chain(ring);
  const [edge, filtered, central] = [await world.peer(EDGE), await world.peer(EDGE), await world.peer(CENTRE)];
  const asked = await subscribed(world, provider, edge);
  filtered.request(100, 1, { filter: 'key != "x"' });
  central.request(100, 1);
  provider.respond(asked, '1');
  await world.settle();
  const [{ epoch }] = [filtered.take('ACCEPTED')[0]!.fields as { epoch: Uint8Array }];
  world.network.links(CENTRE)[0]!.cut();
  await world.settle();
  for (const body of ['2', '3']) provider.respond(asked, body);
  await world.settle();
  world.network.restore(CENTRE);
  await world.advance(500);
  provider.respond(asked, '4');
  await world.settle();
  const gapOf = (peer: RawPeer) => peer.take('GAP').map(({ fields }) => [fields.count, fields.first, fields.last]);
  assert.deepEqual(gapOf(edge), [[2, 2, 3]]);
  assert.deepEqual(gapOf(filtered), [[0, 2, 3]]);
  assert.deepEqual(bodies(edge), ['1', '4']);
  const back = await world.peer(EDGE);
  back.request(100, 1, { start: { from: AFTER, sequence: 1, epoch } });
  await world.settle();
  assert.deepEqual(gapOf(back), [[2, 2, 3]]);
  assert.deepEqual(bodies(back), ['4']);
});

test('resubscribes after the central dispatcher restarts, and reports the epoch change as one gap', async () => {
  const { world, provider } = await chain({}, ring);
  const edge = await world.peer(EDGE);
  const asked = await subscribed(world, provider, edge);
  provider.respond(asked, '1');
  await world.settle();
  await world.kill(CENTRE);
  await world.start(CENTRE, [{ code: 100, ...ring }]);
  const next = await world.provider(CENTRE, 100);
  await world.advance(500);
  const requests = next.take('REQUEST');
  assert.equal(requests.length, 1);
  next.answer(requests[0]!);
  next.respond(requests[0]!, '2');
  await world.settle();
  assert.deepEqual(bodies(edge), ['1', '2']);
  assert.deepEqual(
    edge.take('GAP').map(({ fields }) => fields.count),
    [0],
  );
  assert.deepEqual(
    edge.take('STATUS').map(({ fields }) => fields.state),
    ['stale', 'live'],
  );
});

test('relays refusals and stream ends with their codes and messages', async () => {
  const { world, provider } = await chain();
  const edge = await world.peer(EDGE);
  for (const id of [1, 2, 3]) edge.request(100, id, { params: id });
  await world.settle();
  const [refused, ended, final] = provider.take('REQUEST');
  provider.refuse(refused!, 'FORBIDDEN', 'not you');
  provider.answer(ended!);
  provider.end(ended!, { code: 'EXITED', exit: 3 });
  provider.respond(final!, 'all', { final: true });
  await world.settle();
  const [{ fields }] = [edge.take('REFUSED')[0]!];
  assert.deepEqual([fields.request, fields.code, fields.message], [1, 'FORBIDDEN', 'not you']);
  assert.deepEqual(
    edge.take('END').map(({ fields: { code, exit } }) => [code, exit]),
    [
      ['EXITED', 3],
      ['COMPLETED', undefined],
    ],
  );
  assert.deepEqual(bodies(edge), ['all']);
  for (const dispatcher of world.dispatchers.values()) assert.equal(dispatcher.core.lines.size, 0);
});

test('an edge stream is stale while the central dispatcher has no provider for it', async () => {
  const { world, provider } = await chain({ probeAfter: '1s' });
  const edge = await world.peer(EDGE);
  await subscribed(world, provider, edge);
  provider.session.close();
  await world.advance(5000);
  const other = await world.provider(CENTRE, 100);
  other.answer(other.take('REQUEST')[0]!);
  await world.advance(5000);
  assert.deepEqual(
    edge.take('STATUS').map(({ fields }) => fields.state),
    ['stale', 'live'],
  );
});

test('requests without a provider trigger a NOTICE at the edge and do not block other requests', async () => {
  const { world, provider } = await chain({ code: '100-200' }, { code: '100-200' });
  const edge = await world.peer(EDGE);
  for (let id = 1; id <= 300; id++) edge.request(101, id, { params: id });
  edge.request(100, 1000);
  await world.settle();
  assert.equal(provider.take('REQUEST').length, 1);
  await world.advance(3000);
  assert.ok(edge.take('NOTICE').length > 0);
  provider.offer(101);
  await world.settle();
  for (let round = 0; round < 6; round++) {
    for (const request of provider.take('REQUEST')) provider.answer(request);
    await world.settle();
  }
  assert.equal(edge.take('ACCEPTED').length, 301);
});

test('overflow "block" applies backpressure through both dispatchers and loses nothing', async () => {
  const lossless = { overflow: ['block'] };
  const { world, provider } = await chain(lossless, lossless, { session: { receiveWindow: 4096 } });
  const edge = await world.peer(EDGE, { receiveWindow: 2048 });
  const asked = await subscribed(world, provider, edge);
  edge.consuming = false;
  let sent = 0;
  for (; sent < 100_000 && provider.session.credit > 0; sent++) {
    provider.respond(asked, `${sent} ${'x'.repeat(1000)}`);
    if (sent % 50 === 0) await world.settle();
  }
  assert.ok(sent < 100_000, 'the provider has no credit left');
  edge.resume();
  await world.settle();
  assert.deepEqual(
    bodies(edge).map((body) => Number.parseInt(body, 10)),
    Array.from({ length: sent }, (_, n) => n),
  );
  assert.equal(edge.take('GAP').length, 0);
});

test('applies groups and filters at the edge', async () => {
  const { world, provider } = await chain();
  const peers = [await world.peer(EDGE), await world.peer(EDGE), await world.peer(EDGE)];
  peers[0]!.request(100, 1, { returnHandler: 'group', group: 'g' });
  peers[1]!.request(100, 1, { returnHandler: 'group', group: 'g' });
  peers[2]!.request(100, 1, { filter: 'key == "1"' });
  await world.settle();
  const [asked] = provider.take('REQUEST');
  provider.answer(asked!);
  for (let n = 0; n < 6; n++) provider.respond(asked!, `${n}`, { key: `${n % 2}` });
  await world.settle();
  const [one, two, filtered] = peers.map(bodies);
  assert.deepEqual([...one!, ...two!].sort(), ['0', '1', '2', '3', '4', '5']);
  assert.deepEqual(filtered, ['1', '3', '5']);
});

test('a reload can add and remove a relay', async () => {
  const { world, provider } = await chain();
  await world.reload(EDGE, [{ code: 100 }]);
  const edge = await world.peer(EDGE);
  edge.request(100, 1);
  await world.settle();
  assert.equal(provider.take('REQUEST').length, 0);
  await world.reload(EDGE, [{ code: 100, providers: [relayTo(CENTRE)] }]);
  const [asked] = provider.take('REQUEST');
  provider.answer(asked!);
  await world.settle();
  assert.equal(edge.take('ACCEPTED').length, 1);
  await world.reload(EDGE, [{ code: 100 }]);
  assert.equal(provider.take('CANCEL').length, 1);
  assert.deepEqual(
    edge.take('STATUS').map(({ fields }) => fields.state),
    ['stale'],
  );
  assert.equal(world.dispatchers.get(CENTRE)!.peers.size, 1, 'the relay has disconnected');
});

test('a relay sends the token from its own provider entry', async () => {
  const world = new MemoryRelays();
  await world.start(CENTRE, [{ code: 100 }], { tokens: ['for the edge'] });
  const providers = [relayTo(CENTRE, { token: 'for the edge' })];
  await world.start(EDGE, [{ code: 100, providers }], { token: 'for providers' });
  assert.equal(world.dispatchers.get(CENTRE)!.peers.size, 1);
});

test('each dispatcher in a relay loop refuses the looping codes and keeps serving other codes', async () => {
  const world = new MemoryRelays();
  const ways = [EDGE, CENTRE, THIRD] as const;
  const table = (next: string, own: number) => [
    { code: '1-9', providers: [relayTo(next)] },
    { code: own },
    { code: '10-19', providers: [relayTo(next)] },
  ];
  // A request made before the loop forms stays pending, and is refused once the loop forms.
  await world.start(EDGE, table(CENTRE, 10));
  await world.start(CENTRE, table(THIRD, 11));
  const early = await world.peer(EDGE);
  early.request(5, 1);
  await world.settle();
  await world.start(THIRD, table(EDGE, 12));
  await world.advance(1000);
  const text = /relays form a loop: 5 comes from tcp:\S+, which gets it from this dispatcher/;
  assert.match(String(early.take('REFUSED')[0]?.fields.message), text);
  for (const address of ways) {
    const peer = await world.peer(address);
    peer.request(5, 1);
    await world.advance(1);
    const [refused] = peer.take('REFUSED');
    assert.equal(refused?.fields.code, 'CONFIG_INVALID');
    assert.match(String(refused?.fields.message), text);
    assert.match(world.errors.get(address)!.join(), /relays form a loop.*1-9/);
  }
  const provider = await world.provider(EDGE, 10);
  const far = await world.peer(CENTRE);
  far.request(10, 1);
  await world.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await world.settle();
  assert.equal(far.take('ACCEPTED').length, 1, 'a code provided two hops away is still served');
  await world.reload(THIRD, [{ code: '1-19' }]);
  const source = await world.provider(THIRD, 5);
  early.request(5, 2);
  await world.settle();
  source.answer(source.take('REQUEST')[0]!);
  await world.settle();
  assert.equal(early.take('ACCEPTED').length, 1, 'the code is served after the loop is removed');
});

test('detects a relay that reaches the same dispatcher under another address', async () => {
  const world = new MemoryRelays();
  const dispatcher = await world.start(EDGE, [{ code: 1, providers: [relayTo(THIRD)] }]);
  await world.network.listen(THIRD, dispatcher.host);
  await world.advance(1000);
  const peer = await world.peer(EDGE);
  peer.request(1, 1);
  await world.advance(1);
  assert.equal(peer.take('REFUSED')[0]?.fields.code, 'CONFIG_INVALID');
});

test('retries streams that the central dispatcher rate limits after a reconnect', async () => {
  const world = new MemoryRelays();
  world.runtime.remoteAddress = '127.0.0.1';
  await world.start(CENTRE, [{ code: 100, linger: '1m', probeAfter: '0s' }], { limits: { requestsPerSecond: 1 } });
  await world.start(EDGE, [{ code: 100, providers: [relayTo(CENTRE)], resendAfter: '1s' }]);
  const [provider, edge] = [await world.provider(CENTRE, 100), await world.peer(EDGE)];
  for (let id = 1; id <= 8; id++) edge.request(100, id, { params: id });
  await world.settle();
  for (const request of provider.take('REQUEST')) provider.answer(request);
  await world.settle();
  assert.equal(edge.take('ACCEPTED').length, 8);
  world.network.links(CENTRE)[0]!.cut();
  await world.settle();
  world.network.restore(CENTRE);
  await world.advance(500);
  assert.ok(world.dispatchers.get(CENTRE)!.core.counters.refusals > 0, 'the rate limit was exceeded');
  await world.advance(60_000);
  assert.deepEqual([edge.take('END').length, edge.take('REFUSED').length], [0, 0]);
  const states = [...world.dispatchers.get(EDGE)!.registry.allStreams()].map(({ status }) => status);
  assert.deepEqual(states, Array(8).fill('live'));
});

test('failover to another central dispatcher resends latest values and reports a possible gap for events', async () => {
  for (const [keep, expected, gaps] of [
    ['last', ['a', 'b'], []],
    [{ ring: 10 }, ['a'], [0]],
  ] as const) {
    const world = new MemoryRelays();
    for (const address of [CENTRE, THIRD]) await world.start(address, [{ code: 100, keep }]);
    await world.start(EDGE, [{ code: 100, keep, providers: [relayTo(CENTRE), relayTo(THIRD)] }]);
    const [first, second] = [await world.provider(CENTRE, 100), await world.provider(THIRD, 100)];
    const [edge, other] = [await world.peer(EDGE), await world.peer(THIRD)];
    other.request(100, 1);
    await world.settle();
    const [asked] = second.take('REQUEST');
    second.respond(asked!, 'b');
    first.respond(await subscribed(world, first, edge), 'a');
    await world.settle();
    await world.kill(CENTRE);
    await world.advance(100);
    assert.deepEqual(bodies(edge), expected);
    assert.deepEqual(
      edge.take('GAP').map(({ fields }) => fields.count),
      gaps,
    );
    assert.deepEqual(
      edge.take('STATUS').map(({ fields }) => fields.state),
      keep === 'last' ? ['stale', 'stale', 'live'] : ['stale', 'live'],
    );
    assert.equal(second.take('REQUEST').length, 0, 'the edge shares the existing upstream subscription');
  }
});

test('marks a new generation at the edge even if the stream never became stale', async () => {
  const { world, provider } = await chain({}, { sendHandler: 'all' });
  const edge = await world.peer(EDGE);
  provider.respond(await subscribed(world, provider, edge), 'old');
  const second = await world.provider(CENTRE, 100);
  second.respond(second.take('REQUEST')[0]!, 'new');
  await world.settle();
  assert.deepEqual(
    edge.take().map(({ type }) => type),
    ['RESPONSE', 'GAP', 'STATUS', 'RESPONSE'],
  );
});

test('the plan of a reload moves a relayed stream only if its provider changes', async () => {
  const { world, provider } = await chain();
  (await world.peer(EDGE)).request(100, 1);
  await world.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await world.settle();
  const edge = world.dispatchers.get(EDGE)!;
  assert.deepEqual(edge.planReload(edge.configuration).effects, []);
  assert.equal(edge.planReload(configure([{ code: 100, providers: [CENTRE] }], { listen: [EDGE] })).moved, 1);
});
