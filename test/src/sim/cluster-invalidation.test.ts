import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

/** Node a is the only one with a provider of a cached service, and keeps serving without a lease. */
async function start(service: object = {}) {
  const system = new ScriptedCluster([{ code: 1, cache: '1h', deadline: '1h', ...service }]);
  system.alone = 'keep';
  await system.start('a');
  await system.start('b');
  const backend = { price: 'old', runs: 0, takes: 0 };
  system.provide(['a'], 1, async () => {
    const { price } = backend;
    backend.runs++;
    await system.sleep(backend.takes);
    return price;
  });
  await system.wait(SETTLED);
  const clients = { a: system.client('a').client, b: system.client('b').client };
  const finish = async (request: Promise<{ text(): string }>) => {
    let outcome: string | undefined;
    request.then(
      (answer) => (outcome = answer.text()),
      ({ code, message }) => (outcome = `${code}: ${message}`),
    );
    await system.world.until(60_000, 10, () => outcome !== undefined);
    return outcome!;
  };
  const request = () => clients.a.request(1, { timeoutMs: 50_000 });
  const invalidate = (at: 'a' | 'b' = 'b') => {
    backend.price = 'new';
    return finish(clients[at].request(0, { params: { do: 'invalidate', code: 1 }, timeoutMs: 50_000 }));
  };
  const reconnect = async () => {
    system.log.restore('a');
    system.network.unblock('a', 'b', true);
    await system.wait(3 * SETTLED);
  };
  return { system, backend, request, finish, ask: () => finish(request()), invalidate, reconnect };
}

const NONE_REMOVED = '{"invalidated":0,"missing":[]}';

for (const upstream of ['shared', 'each']) {
  const service = upstream === 'each' ? { upstream } : {};

  test(`an evicted node serves no ${upstream} answer that was invalidated without it`, async () => {
    const { system, ask, invalidate } = await start(service);
    assert.equal(await ask(), 'old');
    system.cutOff('a');
    await system.wait(2000);
    assert.equal(await invalidate(), NONE_REMOVED);
    assert.equal(await ask(), 'new');
  });

  test(`a node discards its ${upstream} answers when it rejoins, and then caches again`, async () => {
    const { system, backend, ask, invalidate, reconnect } = await start(service);
    assert.equal(await ask(), 'old');
    system.cutOff('a');
    await system.wait(2000);
    assert.equal(await invalidate(), NONE_REMOVED);
    await reconnect();
    assert.deepEqual([await ask(), await ask(), backend.runs], ['new', 'new', 2]);
  });
}

test('a request at an evicted node does not join a run from before an invalidation', async () => {
  const { system, backend, request, finish, ask, invalidate } = await start();
  backend.takes = 10_000;
  const earlier = system.client('a').client.request(1, { timeoutMs: 50_000 });
  await system.wait(100);
  system.cutOff('a');
  await system.wait(2000);
  assert.equal(await invalidate(), NONE_REMOVED);
  assert.deepEqual([await finish(request()), await finish(earlier), await ask()], ['new', 'old', 'new']);
});

test('a cache outlasts an outage of the lease store in which nobody is evicted', async () => {
  const { system, backend, ask } = await start();
  await ask();
  for (const node of 'ab') system.log.cut(node);
  await system.wait(3000);
  for (const node of 'ab') system.log.restore(node);
  await system.wait(SETTLED);
  assert.deepEqual([await ask(), backend.runs], ['old', 1]);
});

test('invalidate waits for the eviction of a node that has just crashed', async () => {
  const { system, ask, invalidate } = await start();
  await ask();
  system.nodes.get('b')!.process.kill();
  assert.equal(await invalidate('a'), '{"invalidated":1,"missing":[]}');
});

test('invalidate fails while a member is unreachable', async () => {
  const { system, ask, invalidate, reconnect } = await start();
  await ask();
  system.network.block('a', 'b');
  assert.match(await invalidate(), /^DISCONNECTED: node a has not answered/);
  await reconnect();
  assert.deepEqual([await invalidate(), await ask()], ['{"invalidated":1,"missing":[]}', 'new']);
});

test('a node that is cut off confirms no invalidation, because it may not know all members', async () => {
  const { system, invalidate } = await start();
  system.log.cut('b');
  await system.wait(2000);
  assert.match(await invalidate(), /^DISCONNECTED: node b is cut off from its cluster/);
});

test('a node without the service has nothing to confirm, but one that rejects the request has', async () => {
  const { system, invalidate } = await start();
  system.reload('a', [{ code: 2 }]);
  assert.equal(await invalidate(), NONE_REMOVED);
  system.reload('a', [{ code: 1 }]);
  assert.match(await invalidate(), /^DISCONNECTED: node a has refused \(.*caches no answers/);
});
