import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { quiet } from '../../../support/in-process-daemon.js';
import { until } from '../../../support/wait.js';
import { namedToken } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const TABLE = { code: 1, keep: 'lastPerKey', loadWait: '10m' };
const valueOfKey = (key: string) => `/services/1/value?filter=key==%22${key}%22`;

test('the stream of a table is live only while its keys are complete', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const opening = site.open('/services/1/stream');
  const source = await site.source();
  const reader = await opening;
  source.respond('a1', { key: 'a' });
  source.respond('b1', { key: 'b' });
  source.loaded();
  await reader.received('"live"');
  source.gap();
  source.respond('b2', { key: 'b' });
  source.loaded();
  await until(() => reader.named('status').length >= 4, 'the table is live again');
  assert.deepEqual(
    reader.events
      .filter(({ name }) => name !== 'position' && name !== 'snapshot')
      .map(({ name, data }) => (name === 'message' ? data : (JSON.parse(data).state ?? name))),
    ['pending', 'a1', 'b1', 'live', 'stale', 'gap', 'b2', 'removed', 'live'],
  );
});

test('a reader of a complete table receives its rows before the status live', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const opening = site.open('/services/1/stream');
  const source = await site.source();
  source.respond('a1', { key: 'a' });
  source.loaded();
  await (await opening).received('"live"');
  const reader = await (await site.open('/services/1/stream')).received('event: snapshot');
  assert.deepEqual(
    reader.events.map(({ name, data }) => (name === 'message' ? data : (JSON.parse(data).state ?? name))),
    ['pending', 'a1', 'live', 'snapshot'],
  );
});

test('value waits for the complete table, and then answers a missing key at once', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const [newest, missing] = [site.get('/services/1/value?timeout=20s'), site.get(valueOfKey('z'))];
  const source = await site.source();
  await until(() => site.sessions.length === 2, 'both calls are waiting');
  source.respond('a1', { key: 'a' });
  await site.arrived(1, 1);
  assert.equal((await site.get(valueOfKey('a'))).text, 'a1');
  source.respond('b1', { key: 'b' });
  source.loaded();
  assert.deepEqual([(await newest).text, (await missing).status], ['b1', 204]);
  source.respond(undefined, { key: 'a', removed: true });
  await site.arrived(1, 3);
  assert.equal((await site.get(valueOfKey('a'))).status, 204);
});

test('value of a complete table without keys is answered at once', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const value = site.get('/services/1/value');
  (await site.source()).loaded();
  assert.equal((await value).status, 204);
});

test('value with a timeout waits for a match in a complete table, and gives 204 if none comes', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const later = site.get(`${valueOfKey('a')}&timeout=1m`);
  const source = await site.source();
  source.loaded();
  assert.equal((await site.get(valueOfKey('a'))).status, 204);
  assert.equal((await site.get(`${valueOfKey('a')}&timeout=300ms`)).status, 204);
  source.respond('a1', { key: 'a' });
  assert.equal((await later).text, 'a1');
});

test('value is stale while the provider sends its state again', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const opening = site.open('/services/1/stream');
  const source = await site.source();
  source.respond('a1', { key: 'a' });
  source.loaded();
  source.gap();
  await (await opening).received('event: gap');
  const { text, headers } = await site.get(valueOfKey('a').replace('20s', '100ms'));
  assert.deepEqual([text, headers['trunkline-status']], ['a1', 'stale']);
});

test('value waits for a key of a table that is only assumed to be complete', async (t) => {
  const site = await Site.start(t, [{ ...TABLE, loadWait: '0s' }]);
  const opening = site.open('/services/1/stream');
  await (await opening).received('"live"');
  const { status, text } = await site.get(valueOfKey('a').replace('20s', '100ms'));
  assert.equal(status, 504);
  assert.match(text, /no response passes the filter/);
});

test('the timeout of value names the limit if its key was evicted', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: { lastPerKey: 1 } }]);
  await site.open('/services/1/stream');
  const source = await site.source();
  for (const key of 'ab') source.respond(1, { key });
  source.loaded();
  await site.arrived(1, 2);
  assert.match((await site.get(valueOfKey('a').replace('20s', '300ms'))).text, /more keys than .*keep/);
});

test('a last value is stale from a gap until the next response', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: 'last', loadWait: '1ms' }]);
  await site.open('/services/1/stream');
  const first = await site.source();
  first.respond('old');
  first.gap();
  const second = await site.source(1);
  second.loaded();
  const read = async () => {
    const { text, headers } = await site.get('/services/1/value?timeout=100ms');
    return `${text} ${headers['trunkline-status']}`;
  };
  for (let count = 0; count < 20; count++) assert.equal(await read(), 'old stale');
  second.respond('new');
  await until(async () => (await read()) === 'new live', 'the value is current');
});

test('value waits for the last response of an answer in progress', async (t) => {
  const site = await Site.start(t, [{ code: 1, cache: '1m', deadline: '1h' }]);
  const value = site.get('/services/1/value');
  const source = await site.source();
  source.respond('progress');
  source.stale('reconnecting');
  await until(async () => (await site.get('/api/streams')).text.includes('reconnecting'), 'the stream is stale');
  source.respond('result', { final: true });
  assert.equal((await value).text, 'result');
});

for (const keep of ['last', 'lastPerKey', { ring: 10 }]) {
  test(`value does not wait for the end of an endless stream with cache and keep ${JSON.stringify(keep)}`, async (t) => {
    const site = await Site.start(t, [{ code: 1, keep, cache: '1m', deadline: '1h', loadWait: '50ms' }]);
    const read = async () => {
      const { text, headers } = await site.get('/services/1/value?timeout=5s');
      return `${text} ${headers['trunkline-status']}`;
    };
    const first = read();
    const source = await site.source();
    source.respond('one', { key: 'a' });
    source.loaded();
    assert.equal(await first, 'one live');
    source.respond('two', { key: 'a' });
    await site.arrived(1, 2);
    assert.deepEqual([await read(), site.upstream.length], ['two live', 1]);
  });
}

test('value awaits the end of a retained answer for loadWait', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: 'last', cache: '1m', deadline: '1h', loadWait: '10m' }]);
  const value = site.get('/services/1/value?timeout=20s');
  const source = await site.source();
  source.respond('progress');
  await site.arrived(1, 1);
  assert.equal((await site.get('/services/1/value?timeout=50ms')).headers['trunkline-status'], 'stale');
  source.respond('result', { final: true });
  assert.equal((await value).text, 'result');
});

test('value of a cached answer is its last response', async (t) => {
  const site = await Site.start(t, [{ code: 20, keep: 'last', cache: '1m', deadline: '1h' }]);
  site.provider.provide(20, (subscription) => {
    subscription.respond('progress');
    return 'result';
  });
  assert.equal((await site.post('/services/20/request', '')).text, 'result');
  assert.equal((await site.get('/services/20/value')).text, 'result');
});

test('request fails if a role filter hides the final response', async (t) => {
  const roles = { guest: { subscribe: 'all', filter: '!has(attrs.secret)' }, feed: { provide: 'all' } };
  const access = { roles, anonymous: 'guest', tokens: [namedToken('feed')] };
  const site = await Site.start(t, [{ code: 20 }], { access });
  site.provider.provide(20, (subscription) => {
    subscription.respond('progress');
    subscription.respond('result', { attrs: { secret: true }, final: true });
  });
  assert.equal(failure(await site.post('/services/20/request', '')), '403 FORBIDDEN');
});

test('the tombstone of an earlier run does not count as a response before a hidden one', async (t) => {
  const roles = { feed: { subscribe: 'all', provide: 'all', filter: 'key != "secret"' } };
  const service = { code: 20, keep: 'lastPerKey', cache: '1m', deadline: '1h', retry: { initialDelay: '1ms' } };
  const site = await Site.start(t, [service], { access: { roles, anonymous: 'feed', tokens: [namedToken('feed')] } });
  let runs = 0;
  site.provider.provide(20, (subscription) => {
    const isFirst = ++runs === 1;
    subscription.respond('row', { key: isFirst ? 'earlier' : 'secret' });
    subscription.end(isFirst ? { code: 'REFUSED', retryable: true } : {});
  });
  const client = await site.client();
  const first = client.subscribe(20, {}, () => {});
  first.on('error', () => {});
  await until(() => first.state === 'ended', 'the second run has ended');
  const { status } = await site.post('/services/20/request', '');
  const code = await client.request(20).catch((error) => error.code);
  assert.deepEqual([status, code, runs], [204, 'COMPLETED', 2]);
});

test('a request does not join a call that has timed out for another', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  let calls = 0;
  site.provider.provide(20, () => (++calls === 1 ? new Promise(() => {}) : 'new'));
  const patient = (await site.client()).request(20).catch(() => {});
  await until(() => calls === 1, 'the first call hangs');
  assert.equal(failure(await site.post('/services/20/request?timeout=50ms', '')), '504 TIMEOUT');
  assert.equal((await site.post('/services/20/request', '')).text, 'new');
  t.after(() => patient);
});

test('a download that joins after the first row receives a gap before its end', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const opening = site.open('/services/1/stream');
  const source = await site.source();
  source.respond('row 1');
  await site.cut(await (await opening).received('row 1'));
  const second = await site.open('/services/1/stream');
  source.respond('row 2', { final: true });
  await second.closed();
  assert.deepEqual(
    second.events.slice(-4).map(({ name }) => name),
    ['message', 'gap', 'status', 'end'],
  );
});

test('an interrupted snapshot with a filter continues, and reports the rows that have left the filter', async (t) => {
  const site = await Site.start(t, [TABLE]);
  const opening = site.open('/services/1/stream');
  const source = await site.source();
  await opening;
  for (const key of 'abcd') source.respond({ open: key !== 'd' }, { key });
  source.loaded();
  await site.arrived(1, 4);
  const path = '/services/1/stream?filter=body.open&removals=true&output=json';
  const first = await (await site.open(path)).received('event: snapshot');
  await site.cut(first);
  source.respond({ open: false }, { key: 'a' });
  await site.arrived(1, 5);
  const afterA = /^id: ?(.+)$/m.exec(first.text)![1];
  const second = await (await site.open(`${path}&after=${afterA}`)).received('event: snapshot');
  assert.deepEqual(
    second.events.filter(({ name }) => name !== 'status').map(({ name, data }) => JSON.parse(data).key ?? name),
    ['b', 'c', 'a', 'snapshot'],
  );
  assert.equal(second.named('removed').length, 1);
});

test('the stream of a merged table names the outage that it waits for', async (t) => {
  const site = await Site.start(t, [{ ...TABLE, sendHandler: 'all' }]);
  const other = await connect(site.local.address, quiet);
  t.after(() => other.close());
  other.provideTable(1, (table) => table.stale('down'));
  await (await site.open('/services/1/stream')).received('"reason":"down"');
});
