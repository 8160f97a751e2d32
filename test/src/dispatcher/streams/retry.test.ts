import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { configure } from '../../support/memory-dispatcher.js';
import { CODE, observe, standalone, topologies } from '../../support/topologies.js';

const busy = new TrunklineError('REFUSED', 'busy', { retryable: true });
const fail = () => {
  throw busy;
};

for (const [where, start] of topologies) {
  test(`subscribers stay through retryable refusals and ends ${where}`, async () => {
    const { provide, client, advance } = await start({ retry: true });
    let failures = 2;
    const requests = await provide((request) => (failures-- > 0 ? fail() : void request.respond('a')));
    const seen = observe(client().subscribe(CODE));
    await advance(5000);
    assert.equal(requests.length, 3);
    requests[2]!.end({ code: 'REFUSED', message: 'cut', retryable: true });
    await advance(1500);
    requests[3]!.end({ code: 'REFUSED' });
    await advance(5000);
    const run = ['gap 0 history', 'live', 'a'];
    assert.deepEqual(seen, ['stale: busy', ...run, 'stale: cut', ...run, 'end REFUSED']);
    assert.equal(requests.length, 4);
  });

  test(`without retry, a retryable end reaches the subscribers ${where}`, async () => {
    const { provide, client, advance } = await start({});
    await provide((request) => void request.end({ code: 'REFUSED', retryable: true }));
    const seen = observe(client().subscribe(CODE));
    await advance(500);
    assert.deepEqual(seen, ['live', 'end REFUSED retryable']);
  });
}

test('the delay grows to maxDelay, and neither subscribers nor providers shorten it', async () => {
  const { provide, client, advance } = await standalone({ retry: { initialDelay: '10s', maxDelay: '30s', jitter: 0 } });
  const requests = await provide(fail);
  const subscriptions = [client().subscribe(CODE)];
  await advance(1000);
  const others = await provide(fail);
  subscriptions.push(client().subscribe(CODE));
  const counts: number[] = [];
  for (let step = 0; step < 10; step++) {
    counts.push(requests.length + others.length);
    await advance(10_000);
  }
  assert.deepEqual(counts, [1, 2, 2, 3, 3, 3, 4, 4, 4, 5]);
  for (const subscription of subscriptions) await subscription.close();
  await advance(100_000);
  assert.equal(requests.length + others.length, 5);
});

test('retries try every provider in turn before they return to one that has failed', async () => {
  const { provide, client, advance } = await standalone({ retry: { initialDelay: '1s', factor: 1, jitter: 0 } });
  const providers = [await provide(fail), await provide(fail), await provide((request) => void request.respond('a'))];
  const seen = observe(client().subscribe(CODE));
  await advance(10_000);
  assert.deepEqual(
    providers.map(({ length }) => length),
    [1, 1, 1],
  );
  assert.equal(seen.at(-1), 'a');
});

test('a provider that responds and fails at once is not retried in a busy loop', async () => {
  const { provide, client, advance } = await standalone({ retry: { immediateRetries: 1, jitter: 0 } });
  const requests = await provide((request) => request.respond('a') && fail());
  observe(client().subscribe(CODE));
  await advance(10_000);
  assert.ok(requests.length > 3 && requests.length <= 22, `${requests.length} requests`);
});

test('with the send handler all, only the failed provider is asked again', async () => {
  const { provide, client, advance } = await standalone({ sendHandler: 'all', retry: true });
  const [failing, working] = [await provide(fail), await provide()];
  const seen = observe(client().subscribe(CODE));
  await advance(1500);
  assert.deepEqual([failing.length, working.length, seen.at(-1)], [2, 1, 'stale: busy']);
});

test('a request that times out during retries reports the reason', async () => {
  const { provide, client, advance } = await standalone({ retry: true });
  await provide(fail);
  const rejected = assert.rejects(client().request(CODE, { timeoutMs: 2000 }), /is stale: busy/);
  await advance(3000);
  await rejected;
});

test('retry has its own short forms for live services and queues', () => {
  const queue = { code: 2, kind: 'queue', storage: 'memory' };
  const { services } = configure([{ code: 1 }, { code: 3, retry: false }, queue], { defaults: { retry: true } });
  assert.deepEqual(
    services.map(({ retry }) => retry?.initialDelay),
    [1000, undefined],
  );
  assert.throws(() => configure([{ code: 1, retry: 'immediate' }]), /applies only to queues/);
  assert.throws(() => configure([{ ...queue, retry: true }]), /applies only to live services/);
  assert.throws(
    () => configure([{ code: 1, retry: { initialDelay: '1s', maxDelay: '500ms' } }]),
    /less than initialDelay, which is 1s/,
  );
});
