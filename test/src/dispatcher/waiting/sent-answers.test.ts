// Needs its own process, because it counts the objects in the heap.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queryObjects } from 'node:v8';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { Stream } from '../../../../dispatcher/dist/streams/stream.js';
import { MemoryRelays } from '../../support/memory-relays.js';
import { numbered, slowLinks } from './bottlenecks.js';

const CENTRAL = 'tcp://127.0.0.1:7401';
const countStreams = () => queryObjects(Stream, { format: 'count' });

test('a session keeps no call whose answer had to wait for its link', async () => {
  const relays = new MemoryRelays();
  await relays.start(CENTRAL, [{ code: 1 }]);
  const provider = new Provider();
  provider.attach(relays.dial(CENTRAL));
  provider.provide(1, ({ params }) => numbered(params as number));
  const client = new Client(relays.dial(CENTRAL));
  slowLinks(relays.runtime, relays.network, CENTRAL);
  const direct = relays.network.links(CENTRAL)[0]!;
  for (const end of [direct, direct.peer!]) Reflect.deleteProperty(end, 'send');
  await relays.advance(100);
  const before = countStreams();
  const answers = Array.from({ length: 50 }, (_, params) => client.request(1, { params, timeoutMs: 60_000 }));
  await relays.advance(30_000);
  await Promise.all(answers);
  assert.equal(countStreams(), before);
});
