import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription as Request } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe } from '../../support/topologies.js';

const BOUND = 'tcp://127.0.0.1:7500';
const SILENCE = 22_000;

/** Holds back what one end of a link sends. `release` delivers the oldest batches, as TCP does after an outage. */
function hold(link: MemoryLink) {
  const { send } = link;
  const held: Uint8Array[] = [];
  link.send = (batch) => void held.push(batch.slice());
  const release = (count = held.length) => {
    for (const batch of held.splice(0, count)) send.call(link, batch);
  };
  const heal = () => {
    link.send = send;
    release();
  };
  return { release, heal };
}

type Kind = 'a provider' | 'a static provider' | 'an upstream dispatcher';

/** `link` carries the responses to the dispatcher of `client`. */
async function start(kind: Kind, options: object = {}) {
  const world = new MemoryRelays();
  const provider = new Provider();
  const requests: Request[] = [];
  provider.provide(CODE, (request) => void requests.push(request));
  const service = { code: CODE, ...options };
  let link: MemoryLink;
  if (kind === 'a static provider') {
    await world.network.listen(BOUND, provider.host(world.runtime.context()));
    await world.start(CENTRE, [{ ...service, providers: [BOUND] }]);
    link = world.network.links(BOUND)[0]!.peer!;
  } else {
    await world.start(CENTRE, [service]);
    if (kind === 'an upstream dispatcher') await world.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    provider.attach(world.dial(CENTRE));
    await world.advance(100);
    const first = world.network.links(CENTRE)[0]!;
    link = kind === 'a provider' ? first : first.peer!;
  }
  const client = new Client(world.dial(kind === 'an upstream dispatcher' ? EDGE : CENTRE));
  await world.advance(100);
  return { world, link, client, requests };
}

/** Starts a stream, and keeps its response 1 in a silent link. */
async function silenced(kind: Kind) {
  const { world, link, client, requests } = await start(kind);
  const subscription = client.subscribe(CODE);
  const seen = observe(subscription);
  await world.advance(100);
  assert.equal(subscription.state, 'live');
  const cable = hold(link);
  requests[0]!.respond(1);
  await world.advance(SILENCE);
  assert.equal(subscription.state, 'stale');
  seen.length = 0;
  return { world, cable, subscription, seen };
}

for (const kind of ['a provider', 'a static provider', 'an upstream dispatcher'] as const) {
  test(`a response of ${kind} that has waited in the network leaves the stream stale`, async () => {
    const { world, cable, subscription, seen } = await silenced(kind);
    cable.release(1);
    await world.advance(SILENCE);
    assert.ok(seen.includes('1'));
    assert.ok(!seen.includes('live'), seen.join());
    assert.equal(subscription.state, 'stale');
  });

  test(`the stream of ${kind} is live one round trip after a silence`, async () => {
    const { world, cable, seen } = await silenced(kind);
    cable.release();
    await world.settle();
    assert.ok(seen.includes('1') && !seen.includes('live'), seen.join());
    cable.release();
    await world.settle();
    assert.equal(seen.at(-1), 'live');
  });

  test(`an answer of ${kind} that has waited through a second silence leaves the stream stale`, async () => {
    const { world, cable, subscription, seen } = await silenced(kind);
    cable.release();
    await world.advance(SILENCE);
    cable.release();
    await world.advance(1000);
    assert.ok(!seen.includes('live'), seen.join());
    cable.heal();
    await world.settle();
    assert.equal(subscription.state, 'live');
  });
}

test('a first response that has waited in the network does not make a new stream live', async () => {
  const { world, link, client, requests } = await start('a provider');
  const cable = hold(link);
  const seen = observe(client.subscribe(CODE));
  await world.advance(100);
  requests[0]!.respond(1);
  await world.advance(10_000);
  cable.release();
  await world.advance(1000);
  assert.ok(seen.includes('1') && !seen.includes('live'), seen.join());
  cable.heal();
  await world.settle();
  assert.equal(seen.at(-1), 'live');
});

test('the answer of a handler that has blocked its process is cached', async () => {
  const { world, link, client, requests } = await start('a provider', { cache: '1m', deadline: '30s' });
  const cable = hold(link);
  const first = client.request(CODE, { timeoutMs: 30_000 });
  await world.advance(10_000);
  requests[0]!.respond(1, { final: true });
  await world.settle();
  cable.heal();
  await world.settle();
  assert.equal((await first).text(), '1');
  const seen = observe(client.subscribe(CODE));
  await world.advance(100);
  assert.deepEqual([requests.length, seen], [1, ['live', '1', 'end COMPLETED']]);
});
