import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { BURST_SECONDS, ClientQuotas, networkOf } from '../../../../dispatcher/dist/access/rate-limits.js';
import { configure, MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';

const services = [{ code: 100 }];

/** Connects `count` peers from one address in sequence, and returns the peers that were accepted. */
async function enter(made: MemoryDispatcher, from: string, count: number, token = ''): Promise<RawPeer[]> {
  const peers: RawPeer[] = [];
  for (let index = 0; index < count; index++) {
    made.runtime.remoteAddress = from;
    peers.push(await made.peer({}, token));
  }
  return peers.filter(({ session, closed }) => session.state === 'open' && closed === undefined);
}

test('groups IPv6 addresses by /64 prefix and treats IPv4 addresses individually', () => {
  const same = ['2001:db8:0:7::1', '2001:db8:0:7:ffff::2', '2001:db8:0:7:1:2:3:4'];
  assert.deepEqual(same.map(networkOf), Array(3).fill('2001:db8:0:7'));
  assert.notEqual(networkOf('2001:db8:0:8::1'), networkOf('2001:db8:0:7::1'));
  assert.deepEqual(['::1', 'fe80::1%eth0', '::ffff:10.0.0.7', '10.0.0.7', 'ipc'].map(networkOf), [
    '0:0:0:0',
    'fe80:0:0:0',
    '10.0.0.7',
    '10.0.0.7',
    'ipc',
  ]);
});

test('evicts idle quotas but keeps those with open sessions', () => {
  const quotas = new ClientQuotas();
  quotas.find('address', 'stays', 0).users++;
  for (let index = 0; index < 1000; index++) quotas.find('address', `10.0.0.${index}`, 1000 + index);
  assert.equal(quotas.size, 1001);
  quotas.find('name', 'new', 3000 + BURST_SECONDS * 1000);
  assert.equal(quotas.size, 2);
});

test('rate limits new sessions per address with a burst, without affecting other addresses', async () => {
  const made = await MemoryDispatcher.start(services, { limits: { sessionsPerSecond: 2 } });
  assert.equal((await enter(made, '10.0.0.1', 30)).length, 2 * BURST_SECONDS);
  assert.equal((await enter(made, '10.0.0.2', 1)).length, 1);
  const { limits, audit } = made.dispatcher.core;
  assert.equal(limits.reached.sessions, 10);
  await made.advance(600);
  assert.equal((await enter(made, '10.0.0.1', 2)).length, 1);
  const reported = audit.newest().filter(({ action }) => action === 'limit');
  assert.ok(reported.length > 0 && reported.length <= 2, 'rejections are merged in the audit log');
  assert.equal(`${reported[0]!.target} ${reported[0]!.result}`, 'sessions LIMIT_EXCEEDED');
});

test('rate limits requests per name across addresses, and applies a reloaded limit', async () => {
  const access = {
    roles: { all: { subscribe: 'all' } },
    tokens: ['ada', 'bob'].map((name) => ({
      name,
      role: 'all',
      sha256: createHash('sha256').update(name).digest('hex'),
    })),
  };
  const made = await MemoryDispatcher.start(services, { access, limits: { requestsPerSecond: 1 } });
  const [first] = await enter(made, '10.0.0.1', 1, 'ada');
  const [second] = await enter(made, '10.0.0.2', 1, 'ada');
  const [other] = await enter(made, '10.0.0.3', 1, 'bob');
  const refused = async (peer: RawPeer, from: number, count: number) => {
    for (let request = from; request < from + count; request++) peer.request(100, request, { params: request });
    await made.settle();
    return peer
      .take('REFUSED')
      .map(({ fields }) => `${String(fields.request)} ${String(fields.code)} ${fields.retryable}`);
  };
  assert.deepEqual(await refused(first!, 1, 7), []);
  assert.deepEqual(await refused(second!, 1, 5), ['4 LIMIT_EXCEEDED true', '5 LIMIT_EXCEEDED true']);
  assert.deepEqual(await refused(other!, 1, 5), []);
  const peers = made.sessions.map(({ limited }) => limited);
  assert.deepEqual(peers, [0, 2, 0]);
  made.reload(configure(services, { access, limits: { requestsPerSecond: 1000 } }));
  await made.advance(100);
  assert.deepEqual(await refused(second!, 6, 50), []);
});

test('limits the distinct filters per session, counting duplicates once and releasing cancelled ones', async () => {
  const made = await MemoryDispatcher.start([{ code: '100-199' }], { session: { maxFilters: 2 } });
  const peer = await made.peer();
  const ask = async (request: number, filter: string, code = 100) => {
    peer.request(code, request, { filter });
    await made.settle();
    return peer.take('REFUSED').map(({ fields }) => fields.code);
  };
  assert.deepEqual(await ask(1, 'key == "a"'), []);
  assert.deepEqual(await ask(2, 'key == "b"'), []);
  assert.deepEqual(await ask(3, 'key == "c"'), ['LIMIT_EXCEEDED']);
  assert.deepEqual(await ask(4, 'key == "a"', 101), []);
  assert.deepEqual(await ask(5, ''), []);
  peer.cancel(1);
  assert.deepEqual(await ask(6, 'key == "c"'), ['LIMIT_EXCEEDED'], 'the first filter is still in use');
  peer.cancel(4, 101);
  assert.deepEqual(await ask(7, 'key == "c"'), []);
  assert.equal(made.dispatcher.core.limits.reached.filters, 2);
  for (const request of [2, 5, 7]) peer.cancel(request);
  await made.settle();
  assert.deepEqual(made.leftovers(), nothing);
});

test('counts and audits sessions rejected by maxSessions', async () => {
  const made = await MemoryDispatcher.start(services, { session: { maxSessions: 2 } });
  assert.equal((await enter(made, '10.0.0.1', 5)).length, 2);
  const { limits, audit } = made.dispatcher.core;
  assert.ok(limits.reached.sessions >= 3);
  assert.equal(audit.newest()[0]!.action, 'limit');
});
