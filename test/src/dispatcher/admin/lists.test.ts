import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BACKGROUND_TURN } from '../../../../dispatcher/dist/core/background.js';
import { MemoryDispatcher, type RawPeer } from '../../support/memory-dispatcher.js';
import { type Answer, ask, type Row } from './operator.js';

const CODE = 100;

/** Starts a dispatcher with `count` streams, each with different params. */
async function withStreams(count: number): Promise<{ made: MemoryDispatcher; peer: RawPeer }> {
  const made = await MemoryDispatcher.start([{ code: CODE, name: 'things' }]);
  const peer = await made.peer();
  for (let id = 1; id <= count; id++) peer.request(CODE, id, { params: { id } });
  await made.settle();
  return { made, peer };
}

const idOf = ({ params }: Row): number => (JSON.parse(params) as { id: number }).id;

/** Reads all pages of the streams list, calling `between` after each page. */
async function readPages(made: MemoryDispatcher, question: object, between: () => Promise<void>): Promise<number[]> {
  const ids: number[] = [];
  for (let after: string | number | undefined = 0; after !== undefined;) {
    const page: Answer = await ask(made, { show: 'streams', limit: 10, ...question, after });
    ids.push(...page.items.map(idOf));
    after = page.next;
    await between();
  }
  return ids;
}

for (const sort of [undefined, 'subscribers', '-subscribers', '-params']) {
  test(`paging neither skips nor repeats streams while the list changes (sort: ${sort})`, async () => {
    const { made, peer } = await withStreams(100);
    const other = await made.peer();
    let turn = 0;
    const ids = await readPages(made, sort === undefined ? {} : { sort }, async () => {
      // Close an early stream, open a new stream and add a subscriber to another stream.
      peer.cancel(++turn);
      peer.request(CODE, 1000 + turn, { params: { id: 1000 + turn } });
      other.request(CODE, turn, { params: { id: 50 + turn } });
      await made.settle();
    });
    assert.equal(new Set(ids).size, ids.length, 'no stream is listed twice');
    const stayed = Array.from({ length: 100 - turn }, (_, index) => turn + 1 + index);
    assert.deepEqual(
      stayed.filter((id) => !ids.includes(id)),
      [],
    );
  });
}

test('sorting, filtering and counting cover all rows, regardless of the limit', async () => {
  const { made } = await withStreams(30);
  const other = await made.peer();
  for (const id of [7, 11, 13]) other.request(CODE, id, { params: { id } });
  await made.settle();
  const top = await ask(made, { show: 'streams', sort: '-subscribers', limit: 3 });
  assert.deepEqual([top.items.map(idOf), top.total], [[7, 11, 13], 30]);
  const shared = await ask(made, { show: 'streams', where: 'subscribers == 2 && service == "things"', limit: 2 });
  assert.deepEqual([shared.items.map(idOf), shared.total], [[7, 11], 3]);
  const rest = await ask(made, { show: 'streams', after: shared.next });
  assert.deepEqual([rest.items.map(idOf), rest.next], [[13], undefined]);
  const none = await ask(made, { show: 'streams', where: 'subscribers > 5' });
  assert.deepEqual(none, { items: [], total: 0 });
});

test('"after" also accepts a row offset', async () => {
  const { made } = await withStreams(12);
  const page = await ask(made, { show: 'streams', after: 4, limit: 3 });
  assert.deepEqual(page.items.map(idOf), [5, 6, 7]);
  const last = await ask(made, { show: 'streams', after: page.next, limit: 100 });
  assert.deepEqual(last.items.map(idOf), [8, 9, 10, 11, 12]);
  assert.deepEqual((await ask(made, { show: 'streams', after: 12 })).items, []);
});

test('a page at an offset matches the fully sorted list, for every sort order', async () => {
  const { made, peer } = await withStreams(2500);
  const other = await made.peer();
  for (let id = 1; id <= 2500; id += 3) other.request(CODE, id, { params: { id } });
  peer.cancel(77);
  await made.settle();
  for (const sort of ['line', '-params', '-subscribers', 'status']) {
    const all = (await ask(made, { show: 'streams', sort, limit: 3000 })).items.map(idOf);
    for (const after of [1, 999, 1700, 2495]) {
      const { items, next } = await ask(made, { show: 'streams', sort, after, limit: 20 });
      assert.deepEqual(items.map(idOf), all.slice(after, after + 20), `${sort} from ${after}`);
      if (next === undefined) continue;
      const following = await ask(made, { show: 'streams', after: next, limit: 20 });
      assert.deepEqual(following.items.map(idOf), all.slice(after + 20, after + 40), `${sort} after ${after}`);
    }
  }
});

test('rejects invalid list inputs and names the valid values', async () => {
  const { made } = await withStreams(1);
  const cases: [object, RegExp][] = [
    [{ sort: 'size' }, /^sort must be one of code, service, params, /],
    [{ where: 'size > 1' }, /size is not available in filters; available names: code, service, /],
    [{ where: 'subscribers == "1"' }, /unsupported operation: int == string/],
    [{ limit: 0 }, /^limit must be an integer from 1 to 10000, not 0/],
    [{ after: 'x' }, /^after must be an integer of at least 0, or the "next" cursor of the previous page, not "x"/],
    [{ after: '99:1' }, /cursor has expired: request the list again/],
  ];
  for (const [fields, message] of cases) {
    await assert.rejects(ask(made, { show: 'streams', ...fields }), { message }, JSON.stringify(fields));
  }
});

test('a cursor expires one minute after its last use', async () => {
  const { made } = await withStreams(30);
  const { next } = await ask(made, { show: 'streams', limit: 10 });
  await made.advance(50_000);
  assert.equal((await ask(made, { show: 'streams', limit: 10, after: next })).items.length, 10);
  await made.advance(50_000);
  assert.equal((await ask(made, { show: 'streams', limit: 10, after: next })).items.length, 10);
  await made.advance(130_000);
  await assert.rejects(ask(made, { show: 'streams', after: next }), { code: 'PARAMS_INVALID' });
});

test('a page with long params ends before its limit, and the next page continues there', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const peer = await made.peer();
  for (let id = 1; id <= 120; id++) peer.request(CODE, id, { params: { id, text: 'x'.repeat(60_000) } });
  await made.settle();
  const first = await ask(made, { show: 'streams', limit: 1000 });
  assert.ok(first.items.length < 100, `${first.items.length}`);
  const second = await ask(made, { show: 'streams', limit: 1000, after: first.next });
  assert.deepEqual(
    [...first.items, ...second.items].map(idOf),
    Array.from({ length: 120 }, (_, index) => index + 1),
  );
});

test('the dispatcher keeps serving requests while it scans a long list', async () => {
  const { made, peer } = await withStreams(1000);
  const { runtime: world, dispatcher } = made;
  let longest = 0;
  let began = world.time;
  const { registry } = dispatcher;
  const all = registry.allStreams.bind(registry);
  // Each stream advances the simulated clock, so that the scan has to yield.
  registry.allStreams = function* () {
    for (const stream of all()) {
      world.time += 0.1;
      longest = Math.max(longest, world.time - began);
      yield stream;
    }
  };
  const turns = dispatcher.core.context.turns;
  const onTimer = turns.onTimer.bind(turns);
  turns.onTimer = () => {
    began = world.time;
    onTimer();
  };
  const answer = ask(made, { show: 'streams', sort: '-subscribers', limit: 1 });
  assert.ok(world.time - began <= BACKGROUND_TURN + 0.21, 'the first time slice is also short');
  peer.request(7, 5000);
  await made.settle();
  assert.equal(peer.take('REFUSED').length, 1, 'the dispatcher responds during the scan');
  await made.advance(1000);
  assert.equal((await answer).total, 1000);
  assert.ok(longest <= BACKGROUND_TURN + 0.21, `${longest} ms without a pause`);
});

test('"find" accepts case-insensitive text, a code or a filter', async () => {
  const { made } = await withStreams(30);
  const total = async (find: string) => (await ask(made, { show: 'streams', find })).total;
  assert.deepEqual(
    [await total('"ID":12'), await total('thing'), await total('100'), await total('nothing such')],
    [1, 30, 30, 0],
  );
  assert.equal(await total('params.contains("3") && subscribers == 1'), 4);
  assert.equal((await ask(made, { show: 'streams', find: 'lanes == 1', where: 'params.contains("12")' })).total, 1);
  await assert.rejects(ask(made, { show: 'streams', find: 'sise > 1' }), /sise is not available/);
});
