import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';
import { ask } from './operator.js';

const CODE = 100;

/** A dispatcher that counts how often somebody looks at its sessions. */
async function counted(): Promise<{ made: MemoryDispatcher; looks: () => number }> {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  let looks = 0;
  const { peers } = made.dispatcher;
  const values = peers.values.bind(peers);
  peers.values = () => {
    looks++;
    return values();
  };
  return { made, looks: () => looks };
}

const answers = (peer: RawPeer): number[] =>
  peer.take('RESPONSE').map(({ body }) => (JSON.parse(body) as { total: number }).total);

test('a live view is answered again and again until it is cancelled, equal ones by one look', async () => {
  const { made, looks } = await counted();
  const watchers = [await made.peer(), await made.peer(), await made.peer()];
  for (const peer of watchers) peer.request(0, 1, { params: { show: 'sessions', every: '1s' } });
  await made.settle();
  assert.deepEqual(watchers.map(answers), [[3], [3], [3]]);
  const before = looks();
  await made.peer();
  await made.advance(5000);
  assert.deepEqual(answers(watchers[0]!), [4, 4, 4, 4, 4]);
  assert.equal(looks() - before, 5, 'one look for all three');
  assert.equal(answers(watchers[1]!).length, 5);
  watchers[0]!.cancel(1);
  await made.advance(2000);
  assert.deepEqual(watchers.map(answers), [[], [4, 4], [4, 4, 4, 4, 4, 4, 4]]);
  watchers[1]!.session.close();
  watchers[2]!.cancel(1);
  await made.settle();
  const end = looks();
  await made.advance(5000);
  assert.equal(looks(), end, 'nobody watches, nobody looks');
  assert.deepEqual(made.leftovers(), nothing);
});

test('different questions about the same list are answered by one look at its rows', async () => {
  const { made, looks } = await counted();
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
    // they begin at different moments
    await made.advance(130);
  }
  await made.advance(2000);
  for (const peer of watchers) peer.take();
  const before = looks();
  await made.advance(4000);
  assert.equal(looks() - before, 8, 'one each half second, for the fastest');
  assert.deepEqual(
    watchers.map((peer) => answers(peer).length),
    [4, 4, 4, 4, 8],
  );
});

test('rates are those of the rows that are there, while others come and go', async () => {
  const { made } = await counted();
  const provider = await made.provider(CODE);
  const [peer, watcher] = [await made.peer(), await made.peer()];
  const question = { show: 'streams', sort: '-messagesIn', rates: true, limit: 2, every: '1s' };
  watcher.request(0, 1, { params: question });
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

test('a live list has the same rows as one that is asked for once', async () => {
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

test('whoever takes no answer is not asked for, and gets the next one', async () => {
  const { made, looks } = await counted();
  const slow = await made.peer({ receiveWindow: 300 });
  slow.consuming = false;
  slow.request(0, 1, { params: { show: 'sessions', every: '500ms' } });
  await made.advance(600);
  const sent = slow.take('RESPONSE').length;
  const before = looks();
  await made.advance(10_000);
  assert.deepEqual([slow.take('RESPONSE').length, looks() - before], [0, 0]);
  assert.ok(sent >= 1);
  slow.resume();
  await made.advance(600);
  assert.ok(slow.take('RESPONSE').length >= 1);
});

test('a live view that is too fast, unknown or about nothing is refused; one whose subject ends, ends', async () => {
  const { made } = await counted();
  const peer = await made.peer();
  const refusal = async (params: object) => {
    peer.request(0, 7, { params });
    await made.settle();
    return peer.take('REFUSED')[0]?.fields.message;
  };
  assert.match(String(await refusal({ show: 'sessions', every: '10ms' })), /^every must be at least 250ms, not 10ms/);
  assert.match(String(await refusal({ show: 'sessions', every: 5 })), /^every must be a text that matches/);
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
    [`there is no session ${id}`],
  );
  assert.deepEqual(made.leftovers(), nothing);
});

test('a live list with rates says what was added a second, and is sorted by it, over all rows', async () => {
  const { made } = await counted();
  const provider = await made.provider(CODE);
  const peer = await made.peer();
  for (let id = 1; id <= 30; id++) peer.request(CODE, id, { params: { id } });
  await made.settle();
  const requests = provider.take('REQUEST');
  // the first stream has had the most, the last one gets the most at the moment
  for (let n = 0; n < 50; n++) provider.respond(requests[0]!, 'early');
  await made.settle();
  const watcher = await made.peer();
  const question = { show: 'streams', sort: '-messagesIn', rates: true, limit: 1, every: '1s' };
  watcher.request(0, 1, { params: question });
  await made.settle();
  watcher.take();
  const first = () =>
    watcher
      .take('RESPONSE')
      .map(({ body }) => (JSON.parse(body) as { items: { params: string; messagesIn: number }[] }).items[0]!)
      .map(({ params, messagesIn }) => [params, messagesIn]);
  for (let n = 0; n < 20; n++) provider.respond(requests.at(-1)!, 'late');
  await made.advance(1000);
  assert.deepEqual(first(), [[requestParams(30), 20]]);
  // another one who sorts otherwise sees the same rates, and disturbs nobody
  const other = await made.peer();
  for (let n = 0; n < 10; n++) provider.respond(requests.at(-1)!, 'later');
  await made.advance(500);
  other.request(0, 1, { params: { ...question, sort: '-params' } });
  await made.advance(500);
  assert.deepEqual(first(), [[requestParams(30), 10]]);
  await assert.rejects(ask(made, { show: 'streams', rates: true }), /rates are told by a list with "every"/);
});

const requestParams = (id: number): string => JSON.stringify({ id });
