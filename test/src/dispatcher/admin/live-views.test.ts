import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';
import { ask } from './operator.js';

const CODE = 100;

/** Starts a dispatcher that counts the scans of its session list. */
async function counted(): Promise<{ made: MemoryDispatcher; scans: () => number }> {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  let scans = 0;
  const { peers } = made.dispatcher;
  const values = peers.values.bind(peers);
  peers.values = () => {
    scans++;
    return values();
  };
  return { made, scans: () => scans };
}

const answers = (peer: RawPeer): number[] =>
  peer.take('RESPONSE').map(({ body }) => (JSON.parse(body) as { total: number }).total);

/** Opens a live list with rates, and advances to its first update, which falls on a full second. */
async function start(made: MemoryDispatcher, watcher: RawPeer, params: object): Promise<void> {
  await made.advance(1500 - (made.dispatcher.core.now() % 1000));
  watcher.request(0, 1, { params });
  await made.settle();
  await made.advance(500);
}

/** Returns one field of all rows, for each update that a watcher has received. */
const columnOf = (watcher: RawPeer, name: string): unknown[][] =>
  watcher
    .take('RESPONSE')
    .map(({ body }) => (JSON.parse(body) as { items: Record<string, unknown>[] }).items.map((row) => row[name]));

test('a live view updates until it is cancelled, and identical views share one scan', async () => {
  const { made, scans } = await counted();
  const watchers = [await made.peer(), await made.peer(), await made.peer()];
  for (const peer of watchers) peer.request(0, 1, { params: { show: 'sessions', every: '1s' } });
  await made.settle();
  assert.deepEqual(watchers.map(answers), [[3], [3], [3]]);
  const before = scans();
  await made.peer();
  await made.advance(5000);
  assert.deepEqual(answers(watchers[0]!), [4, 4, 4, 4, 4]);
  assert.equal(scans() - before, 5, 'three watchers share one scan');
  assert.equal(answers(watchers[1]!).length, 5);
  watchers[0]!.cancel(1);
  await made.advance(2000);
  assert.deepEqual(watchers.map(answers), [[], [4, 4], [4, 4, 4, 4, 4, 4, 4]]);
  watchers[1]!.session.close();
  watchers[2]!.cancel(1);
  await made.settle();
  const end = scans();
  await made.advance(5000);
  assert.equal(scans(), end, 'there are no scans without watchers');
  assert.deepEqual(made.leftovers(), nothing);
});

test('different queries over the same list share one scan', async () => {
  const { made, scans } = await counted();
  const questions = [
    { sort: 'id' },
    { sort: '-messagesIn', rates: true, limit: 1 },
    { where: 'requests == 0' },
    { find: 'process' },
    { every: '500ms' },
  ];
  const watchers: RawPeer[] = [];
  for (const question of questions) {
    const peer = await made.peer();
    peer.request(0, 1, { params: { show: 'sessions', every: '1s', ...question } });
    watchers.push(peer);
    // Start the watchers at different times.
    await made.advance(130);
  }
  await made.advance(2000);
  for (const peer of watchers) peer.take();
  const before = scans();
  await made.advance(4000);
  assert.equal(scans() - before, 8, 'one scan every 500 ms, the shortest interval');
  assert.deepEqual(
    watchers.map((peer) => answers(peer).length),
    [4, 4, 4, 4, 8],
  );
});

test('rates stay correct while rows are added and removed', async () => {
  const { made } = await counted();
  const provider = await made.provider(CODE);
  const [peer, watcher] = [await made.peer(), await made.peer()];
  const question = { show: 'streams', sort: '-messagesIn', rates: true, limit: 2, every: '1s' };
  await start(made, watcher, question);
  for (let turn = 0; turn < 10; turn++) {
    for (let id = 1; id <= 20; id++) peer.request(CODE, 20 * turn + id, { params: { turn, id } });
    await made.settle();
    const requests = provider.take('REQUEST');
    for (let n = 0; n < 10 + turn; n++) provider.respond(requests[turn]!, 'much');
    provider.respond(requests[0]!, 'little');
    await made.advance(1000);
    const last = watcher.take('RESPONSE').at(-1)!;
    const { items, total } = JSON.parse(last.body) as {
      items: { params: string; messagesIn: number }[];
      total: number;
    };
    const [first] = items;
    assert.deepEqual([JSON.parse(first!.params), total], [{ turn, id: turn + 1 }, 20]);
    assert.equal(first!.messagesIn, 10 + turn + (turn === 0 ? 1 : 0));
    for (let id = 1; id <= 20; id++) peer.cancel(20 * turn + id);
    await made.settle();
    provider.take();
  }
});

test('a live list returns the same rows as a single query', async () => {
  const { made } = await counted();
  const [peer, other] = [await made.peer(), await made.peer()];
  for (let id = 1; id <= 200; id++) peer.request(CODE, id, { params: { id: (id * 37) % 200 } });
  for (let id = 1; id <= 20; id++) other.request(CODE, id, { params: { id: id * 9 } });
  await made.settle();
  const questions = [
    {},
    { sort: 'params' },
    { sort: '-params', after: 3 },
    { sort: '-subscribers' },
    { sort: 'status' },
  ];
  for (const [index, question] of questions.entries()) {
    const params = { show: 'streams', limit: 7, ...question };
    peer.request(0, 1000 + index, { params: { ...params, every: '1s' } });
    await made.settle();
    const [live] = peer.take('RESPONSE').map(({ body }) => JSON.parse(body) as object);
    assert.deepEqual({ ...live, next: undefined }, { ...(await ask(made, params)), next: undefined });
    peer.cancel(1000 + index);
  }
});

test('a watcher without credit causes no scans, and receives updates again when it resumes', async () => {
  const { made, scans } = await counted();
  const slow = await made.peer({ receiveWindow: 300 });
  slow.consuming = false;
  slow.request(0, 1, { params: { show: 'sessions', every: '500ms' } });
  await made.advance(600);
  const sent = slow.take('RESPONSE').length;
  const before = scans();
  await made.advance(10_000);
  assert.deepEqual([slow.take('RESPONSE').length, scans() - before], [0, 0]);
  assert.ok(sent >= 1);
  slow.resume();
  await made.advance(600);
  assert.ok(slow.take('RESPONSE').length >= 1);
});

test('rejects an invalid interval or duplicate request ID, and ends a live view when its subject is gone', async () => {
  const { made } = await counted();
  const peer = await made.peer();
  const refusal = async (params: object) => {
    peer.request(0, 7, { params });
    await made.settle();
    return peer.take('REFUSED')[0]?.fields.message;
  };
  assert.match(String(await refusal({ show: 'sessions', every: '10ms' })), /^every must be at least 250ms, not 10ms/);
  assert.match(String(await refusal({ show: 'sessions', every: 5 })), /^every must be a string that matches/);
  const other = await made.peer();
  const id = [...made.dispatcher.peers.keys()].at(-1);
  peer.request(0, 8, { params: { show: 'session', id, every: '1s' } });
  peer.request(0, 8, { params: { show: 'session', id, every: '1s' } });
  await made.settle();
  assert.equal(peer.take('RESPONSE').length, 1);
  assert.equal(peer.take('REFUSED')[0]?.fields.code, 'REQUEST_INVALID');
  other.session.close();
  await made.advance(1100);
  assert.deepEqual(
    peer.take('END').map(({ fields }) => fields.message),
    [`session ${id} does not exist`],
  );
  assert.deepEqual(made.leftovers(), nothing);
});

test('a live list reports rates per second and sorts all rows by them', async () => {
  const { made } = await counted();
  const provider = await made.provider(CODE);
  const peer = await made.peer();
  for (let id = 1; id <= 30; id++) peer.request(CODE, id, { params: { id } });
  await made.settle();
  const requests = provider.take('REQUEST');
  // The first stream has the highest total, but the last stream has the highest current rate.
  for (let n = 0; n < 50; n++) provider.respond(requests[0]!, 'early');
  await made.settle();
  const watcher = await made.peer();
  const question = { show: 'streams', sort: '-messagesIn', rates: true, limit: 1, every: '1s' };
  await start(made, watcher, question);
  watcher.take();
  const first = () =>
    watcher
      .take('RESPONSE')
      .map(({ body }) => (JSON.parse(body) as { items: { params: string; messagesIn: number }[] }).items[0]!)
      .map(({ params, messagesIn }) => [params, messagesIn]);
  for (let n = 0; n < 20; n++) provider.respond(requests.at(-1)!, 'late');
  await made.advance(1000);
  assert.deepEqual(first(), [[requestParams(30), 20]]);
  // A second watcher with a different sort order does not affect the rates of the first.
  const other = await made.peer();
  for (let n = 0; n < 10; n++) provider.respond(requests.at(-1)!, 'later');
  await made.advance(500);
  other.request(0, 1, { params: { ...question, sort: '-params' } });
  await made.advance(500);
  assert.deepEqual(first(), [[requestParams(30), 10]]);
  await assert.rejects(ask(made, { show: 'streams', rates: true }), /"rates" requires "every"/);
});

/** Starts a dispatcher with two streams that have had 600 responses each. */
async function withPastTraffic() {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const [provider, peer, watcher] = [await made.provider(CODE), await made.peer(), await made.peer()];
  for (const id of [1, 2]) peer.request(CODE, id, { params: { id } });
  await made.settle();
  const requests = provider.take('REQUEST');
  const respond = async (index: number, count: number) => {
    for (let n = 0; n < count; n++) provider.respond(requests[index]!, 'x');
    await made.settle();
  };
  for (const index of [0, 1]) await respond(index, 600);
  await made.advance(5000);
  return { made, watcher, respond };
}

test('the first update has current rates, not the average since startup', async () => {
  const { made, watcher, respond } = await withPastTraffic();
  watcher.request(0, 1, { params: { show: 'streams', sort: 'params', rates: true, every: '1m' } });
  await made.settle();
  await respond(1, 10);
  await made.advance(500);
  assert.deepEqual(columnOf(watcher, 'messagesIn'), [[0, 20]]);
  const { items } = (await ask(made, { show: 'streams', sort: 'params' })) as { items: { messagesIn: number }[] };
  assert.deepEqual(
    items.map(({ messagesIn }) => messagesIn),
    [600, 610],
    'a single query has the totals',
  );
});

test('rates do not span a period in which the list was watched without rates', async () => {
  const { made, watcher, respond } = await withPastTraffic();
  (await made.peer()).request(0, 1, { params: { show: 'streams', every: '1s' } });
  const params = { show: 'streams', rates: true, every: '1s' };
  await start(made, watcher, params);
  watcher.cancel(1);
  await respond(0, 600);
  await made.advance(10_000);
  watcher.take();
  await start(made, watcher, params);
  assert.deepEqual(columnOf(watcher, 'messagesIn'), [[0, 0]]);
});

test('a subscriber that joins an idle stream has no rate', async () => {
  const { made, watcher } = await withPastTraffic();
  await start(made, watcher, { show: 'stream', code: CODE, params: { id: 1 }, rates: true, every: '1s' });
  (await made.peer()).request(CODE, 1, { params: { id: 1 } });
  await made.advance(1000);
  assert.deepEqual(columnOf(watcher, 'messages'), [[0], [0, 0]]);
});

const requestParams = (id: number): string => JSON.stringify({ id });
