import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryRelays } from '../../support/memory-relays.js';

const CENTRE = 'tcp://127.0.0.1:7400';
const EDGE = 'tcp://127.0.0.1:7401';

test('a stream with a ring stays open for a limited time after a relay link breaks', async () => {
  const world = new MemoryRelays();
  await world.start(CENTRE, [{ code: 1, keep: { ring: 10 }, probeAfter: '0s' }]);
  await world.start(EDGE, [{ code: 1, keep: 'none', providers: [{ address: CENTRE, kind: 'dispatcher' }] }]);
  const [provider, subscriber] = [await world.provider(CENTRE, 1), await world.peer(EDGE)];
  subscriber.request(1, 1);
  await world.settle();
  const [request] = provider.take('REQUEST');
  provider.respond(request!, 'before');
  await world.settle();
  world.network.links(CENTRE)[0]!.cut();
  await world.advance(2000);
  provider.respond(request!, 'during');
  await world.settle();
  world.network.restore(CENTRE);
  await world.advance(5000);
  assert.deepEqual(
    subscriber.take('RESPONSE').map(({ body }) => body),
    ['before', 'during'],
  );
  assert.deepEqual([subscriber.take('GAP'), provider.take('CANCEL')], [[], []]);
  subscriber.cancel(1);
  await world.advance(60_000);
  assert.equal(provider.take('CANCEL').length, 1);
});
