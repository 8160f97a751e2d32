import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies, topologyOf } from '../../support/topologies.js';

for (const [where, start] of topologies) {
  test(`subscribers receive a provider's stale, live and gap reports ${where}`, async () => {
    const { provide, client, advance } = await start({ probeAfter: '1s' });
    const requests = await provide();
    const seen = observe(client().subscribe(CODE));
    const filtered = observe(client().subscribe(CODE, { filter: 'key == ""' }));
    await advance(500);
    const request = requests[0]!;
    request.respond('a');
    request.stale('429');
    request.stale('429');
    await advance(5000);
    request.stale('503');
    await advance(500);
    const late = observe(client().subscribe(CODE));
    await advance(500);
    request.live();
    request.gap();
    request.gap();
    request.stale('timeout');
    request.respond('b');
    await advance(500);
    const rest = ['stale: 503', 'gap 0 source', 'live', 'stale: timeout', 'gap 0 source', 'live', 'b'];
    assert.deepEqual(seen, ['live', 'a', 'stale: 429', ...rest]);
    assert.deepEqual(filtered, seen);
    assert.deepEqual(late, rest);
    assert.equal(requests.length, 1);
  });

  test(`a stream whose source is down from the start is never live ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'last' });
    await provide((request) => void request.stale('x'.repeat(1000)));
    const seen = observe(client().subscribe(CODE));
    await advance(500);
    assert.deepEqual(seen, [`stale: ${'x'.repeat(256)}`]);
  });

  test(`staleAfter marks a silent stream stale until its next response ${where}`, async () => {
    const { provide, client, advance } = await start({ staleAfter: '3s', probeAfter: '1s' });
    const requests = await provide();
    const seen = observe(client().subscribe(CODE));
    await advance(2000);
    requests[0]!.respond('a');
    await advance(2000);
    requests[0]!.live();
    await advance(2800);
    assert.deepEqual(seen, ['live', 'a']);
    await advance(10_000);
    requests[0]!.respond('b');
    await advance(3500);
    assert.deepEqual(seen.slice(2), ['stale: no response for 3 s', 'live', 'b', 'stale: no response for 3 s']);
  });
}

test('a stale source causes no failover, but the loss of its provider does', async () => {
  const { provide, client, advance, system } = await standalone({});
  const first = await provide((request) => void request.stale('down'));
  const second = await provide((request) => void request.respond('a'));
  const seen = observe(client().subscribe(CODE));
  await advance(60_000);
  assert.deepEqual([first.length, second.length], [1, 0]);
  const [peer] = system.dispatchers.get(CENTRE)!.peers.values();
  peer!.session.close('SESSION_LOST', '', true);
  await advance(100);
  assert.deepEqual(seen, ['stale: down', 'stale: provider lost', 'gap 0 history', 'live', 'a']);
});

test('a relay does not pass a stream between two dispatchers whose source is down', async () => {
  const { provide, advance, system } = await standalone({});
  const other = 'tcp://127.0.0.1:7420';
  await system.start(other, [{ code: CODE }]);
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE), relayTo(other)] }]);
  const connect = () => dial(system, other);
  const second = await topologyOf(connect, connect, advance).provide();
  const first = await provide();
  const seen = observe(new Client(dial(system, EDGE)).subscribe(CODE));
  await advance(100);
  first[0]!.stale('down');
  await advance(60_000);
  assert.deepEqual([seen, first.length, second.length], [['live', 'stale: down'], 1, 0]);
});

test('with the send handler all, a stream is stale while any source is', async () => {
  const { provide, client, advance } = await standalone({ sendHandler: 'all' });
  const [first, second] = [await provide(), await provide()];
  const subscription = client().subscribe(CODE);
  const stateAfter = async (action: () => unknown) => {
    action();
    await advance(100);
    return subscription.state;
  };
  await advance(100);
  assert.equal(await stateAfter(() => first[0]!.stale('one')), 'stale');
  assert.equal(await stateAfter(() => second[0]!.stale('two')), 'stale');
  assert.equal(await stateAfter(() => second[0]!.respond('a')), 'stale');
  assert.equal(await stateAfter(() => first[0]!.end()), 'live');
});

test('a reload turns staleAfter on and off for running streams', async () => {
  const { provide, client, advance, system } = await standalone({});
  await provide();
  const seen = observe(client().subscribe(CODE));
  await advance(5000);
  await system.reload(CENTRE, [{ code: CODE, staleAfter: '1s' }]);
  await advance(1100);
  await system.reload(CENTRE, [{ code: '1-100' }]);
  await advance(5000);
  assert.deepEqual(seen, ['live', 'stale: no response for 1 s', 'live']);
});

test('staleAfter starts no timer for a response, and leaves no state behind', async (t) => {
  const { provide, client, advance, system } = await standalone({ staleAfter: '1m' });
  const requests = await provide();
  const subscription = client().subscribe(CODE, {}, () => {});
  await advance(100);
  const { core, registry } = system.dispatchers.get(CENTRE)!;
  const { sources } = registry.service(CODE)!;
  const timers = t.mock.method(core.context.timers, 'start');
  for (let count = 0; count < 100; count++) {
    requests[0]!.respond('a');
    await system.settle();
  }
  assert.ok(timers.mock.callCount() < 10, `${timers.mock.callCount()} timers were started`);
  await subscription.close();
  await advance(100);
  assert.equal(sources.size, 0);
});
