import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect as connectPublisher, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { LimitedDispatcher, MIB } from '../../process/queues/memory-limit.js';
import { until } from '../../support/wait.js';

export const LIMIT = 256 * MIB;
/** Bytes after which the provider waits for the subscribers, so that no outbox overflows. */
const WINDOW = 4 * MIB;

interface RingLoad {
  readonly streams: number;
  /** Sizes of one message and of all, in bytes. */
  readonly size: number;
  readonly total: number;
  /** Bytes between two requests for a new stream. */
  readonly openEvery: number;
}

/** Sends messages through the rings of subscribed streams in a real dispatcher, while new streams keep opening. */
export async function floodRings(t: TestContext, { streams, size, total, openEvery }: RingLoad): Promise<void> {
  const dispatcher = await LimitedDispatcher.start(t, LIMIT, [
    { code: 1, keep: { ring: 10_000 } },
    { code: 2, keep: 'last' },
  ]);
  const { address } = dispatcher.amqp.daemon;
  const [provider, client] = [await connectPublisher(address), await connect(address)];
  t.after(() => Promise.all([client.close(), provider.close()]));
  const feeds: Subscription[] = [];
  provider.provide(1, (subscription) => void feeds.push(subscription));
  provider.provide(2, (subscription) => void subscription.respond('price'));
  const losses: unknown[] = [];
  let received = 0;
  for (let id = 0; id < streams; id++) {
    const subscription = client.subscribe(1, { params: { id } }, () => void received++);
    subscription.on('gap', (gap) => losses.push(gap));
    subscription.on('end', (end) => losses.push(end));
  }
  await until(() => feeds.length === streams, 'all streams are open', 60_000);

  const body = new Uint8Array(size).fill(1);
  let sent = 0;
  for (let bytes = WINDOW; bytes <= total; bytes += WINDOW) {
    while (sent * size < bytes) feeds[sent++ % streams]!.respond(body);
    await until(() => received === sent || losses.length > 0, 'the messages arrive', 60_000);
    assert.deepEqual(losses, []);
    if (bytes % openEvery > 0) continue;
    const response = await dispatcher.get(`/services/2/value?params=${bytes}`);
    assert.equal(response.status, 200, await response.text());
  }
  dispatcher.assertWithinLimit();
  assert.match(await (await dispatcher.get('/metrics')).text(), /^trunkline_memory_ring_evictions_total [1-9]/m);
  assert.match(await (await dispatcher.get('/api/overview')).text(), /memory is low: rings are shortened/);
}
