import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type Commit, MemoryImage, type Store, type StoreContents } from '@trunkline/dispatcher/internal/stores';
import { SPLIT_BYTES } from '../../../../dispatcher/dist/queues/storage/store.js';
import fc from '../../support/fast-check.js';
import { until } from '../../support/wait.js';
import { assertChunks, chunk, commit, put, ranges, readAll, record, rejects } from './helpers.js';

/** A storage location at which stores can be opened repeatedly. */
export interface Place {
  store(): Store;
}

export interface Implementation {
  readonly name: string;
  /** Whether data survives closing the store and opening another at the same location. */
  readonly survives: boolean;
  place(context: TestContext): Place;
}

interface Opened {
  readonly store: Store;
  readonly contents: StoreContents;
  reopen(): Promise<Opened>;
}

async function open(context: TestContext, place: Place): Promise<Opened> {
  const store = place.store();
  context.after(() => store.close());
  const contents = await store.open();
  return {
    store,
    contents,
    reopen: async () => {
      await store.close();
      return open(context, place);
    },
  };
}

/** Registers the contract tests that every `Store` implementation must pass. */
export function contract(implementation: Implementation, modelRuns = 25): void {
  const { name, survives } = implementation;
  const check = (what: string, run: (opened: Opened, context: TestContext) => Promise<void>) =>
    test(`${name}: ${what}`, async (context) => run(await open(context, implementation.place(context)), context));

  chunks(check);
  scattered(check);
  refusals(check);
  records(check);
  lifetime(check, implementation);
  if (survives) reopening(check);
  agreesWithModel(implementation, modelRuns);
}

type Check = (what: string, run: (opened: Opened, context: TestContext) => Promise<void>) => void;

function scattered(check: Check): void {
  const range = (first: number, last = first) => ({ queue: 1, first, last });

  check('reads only the chunks of the given ranges, each once and in their order', async ({ store }) => {
    const tenAt = (index: number) => chunk(1, 10 * index + 1, 10 * index + 10);
    const append = Array.from({ length: 9 }, (_, index) => tenAt(index));
    await store.commit(commit({ append, free: [range(41, 50)] }));
    const only = [range(25), range(85), range(45), range(9, 21), range(86), range(200)];
    assertChunks(await store.read(1, 22, 1e6, only), [2, 8, 0, 1].map(tenAt));
    assert.equal(ranges(await store.read(1, 22, 800, only)), '21-30 81-90');
    assert.equal(ranges(await store.read(1, 45, 0, only)), '51-60');
    assert.equal(ranges(await store.read(1, 91, 1e6, only)), '');
  });

  check('splits a chunk into small ones, without its deleted messages', async (opened) => {
    const size = SPLIT_BYTES / 4;
    const messages = (first: number, last: number) => {
      const bytes = Buffer.alloc(size * (last - first + 1));
      for (let at = 0; at < bytes.length; at += size) bytes.fill(first + at / size, at).writeUInt32LE(size, at);
      return { ...range(first, last), bytes };
    };
    await opened.store.commit(commit({ append: [messages(1, 10), messages(11, 30), messages(31, 40)] }));
    await opened.store.commit(commit({ split: [range(11, 30), range(31, 40)], cut: [range(16, 18)] }));
    await opened.store.commit(commit({ free: [range(23, 26)] }));
    const expected = '1-10 11-14 15-15 19-22 27-30 31-34 35-38 39-40';
    await until(async () => ranges(await readAll(opened.store, 1)) === expected, `the chunks are ${expected}`);
    const parts = await readAll(opened.store, 1);
    assertChunks(
      parts,
      parts.map(({ first, last }) => messages(first, last)),
    );
    const { contents, store } = await opened.reopen();
    if (contents.queues.length === 0) return;
    assert.deepEqual([contents.queues, contents.damages], [[{ ...range(1, 40), bytes: 40 * size }], []]);
    await store.commit(commit({ append: [messages(41, 41)], trim: [{ queue: 1, upTo: 36 }] }));
    assert.equal(ranges(await readAll(store, 1)), '35-38 39-40 41-41');
  });
}

function chunks(check: Check): void {
  check('reads stored chunks in order, separately per queue', async ({ store, contents }) => {
    assert.deepEqual([...contents.records], []);
    assert.deepEqual(contents.queues, []);
    assert.deepEqual(contents.damages, []);
    await store.commit(commit({ append: [chunk(1, 1, 3), chunk(2, 1), chunk(1, 4)] }));
    await store.commit(commit({ append: [chunk(1, 5, 100)] }));
    assertChunks(await readAll(store, 1), [chunk(1, 1, 3), chunk(1, 4), chunk(1, 5, 100)]);
    assertChunks(await readAll(store, 2), [chunk(2, 1)]);
    assert.deepEqual(await store.read(3, 1, 1000), []);
  });

  check('applies concurrent commits in call order', async ({ store }) => {
    const done: number[] = [];
    const commits = Array.from({ length: 20 }, (_, index) =>
      store.commit(commit({ append: [chunk(1, index + 1)] })).then(() => done.push(index + 1)),
    );
    await Promise.all(commits);
    assert.deepEqual(
      done,
      Array.from({ length: 20 }, (_, index) => index + 1),
    );
    assertChunks(
      await readAll(store, 1),
      done.map((first) => chunk(1, first)),
    );
  });

  check('starts a read at the chunk that contains the sequence number, or at the next chunk', async ({ store }) => {
    await store.commit(commit({ append: [chunk(1, 10, 19), chunk(1, 20, 29), chunk(1, 30, 39)] }));
    assert.equal(ranges(await store.read(1, 1, 10_000)), '10-19 20-29 30-39');
    assert.equal(ranges(await store.read(1, 15, 10_000)), '10-19 20-29 30-39');
    assert.equal(ranges(await store.read(1, 19, 10_000)), '10-19 20-29 30-39');
    assert.equal(ranges(await store.read(1, 20, 10_000)), '20-29 30-39');
    assert.equal(ranges(await store.read(1, 39, 10_000)), '30-39');
    assert.equal(ranges(await store.read(1, 40, 10_000)), '');
  });

  check('a read returns up to maxBytes, and at least one chunk', async ({ store }) => {
    const append = Array.from({ length: 10 }, (_, index) => chunk(1, index + 1, index + 1, 1000));
    await store.commit(commit({ append }));
    assert.equal(ranges(await store.read(1, 1, 0)), '1-1');
    assert.equal(ranges(await store.read(1, 2, 1)), '2-2');
    assert.equal(ranges(await store.read(1, 2, 3000)), '2-2 3-3 4-4');
    assert.equal((await store.read(1, 1, 1_000_000)).length, 10);
  });

  check('a trim removes only whole chunks', async ({ store }) => {
    await store.commit(commit({ append: [chunk(1, 1, 10), chunk(1, 11, 20), chunk(1, 21, 30)] }));
    await store.commit(commit({ trim: [{ queue: 1, upTo: 9 }] }));
    assert.equal(ranges(await readAll(store, 1)), '1-10 11-20 21-30');
    await store.commit(commit({ trim: [{ queue: 1, upTo: 15 }] }));
    assert.equal(ranges(await readAll(store, 1)), '11-20 21-30');
    await store.commit(
      commit({
        trim: [
          { queue: 1, upTo: 20 },
          { queue: 7, upTo: 3 },
        ],
      }),
    );
    assert.equal(ranges(await readAll(store, 1)), '21-30');
    await store.commit(commit({ append: [chunk(1, 31)], trim: [{ queue: 1, upTo: 30 }] }));
    assert.equal(ranges(await readAll(store, 1)), '31-31');
    await store.commit(commit({ trim: [{ queue: 1, upTo: 1000 }] }));
    assert.equal(ranges(await readAll(store, 1)), '');
    await store.commit(commit({ append: [chunk(1, 32, 33)] }));
    assert.equal(ranges(await readAll(store, 1)), '32-33');
  });

  check('frees the chunks inside a range, but keeps the newest chunk so that appends continue', async (opened) => {
    const append = [chunk(1, 1, 10), chunk(1, 11, 20), chunk(1, 21, 30), chunk(1, 31, 40)];
    const bytes = [...append, chunk(1, 41)].reduce((sum, each) => sum + each.bytes.length, 0);
    await opened.store.commit(commit({ append }));
    await opened.store.commit(commit({ free: [{ queue: 1, first: 5, last: 29 }] }));
    assert.equal(ranges(await readAll(opened.store, 1)), '1-10 21-30 31-40');
    assert.equal(ranges(await opened.store.read(1, 12, 1)), '21-30');
    await opened.store.commit(commit({ free: [{ queue: 1, first: 11, last: 1000 }] }));
    await opened.store.commit(commit({ free: [{ queue: 7, first: 1, last: 9 }], append: [chunk(1, 41)] }));
    const { contents, store } = await opened.reopen();
    if (contents.queues.length > 0) {
      assert.deepEqual(contents.queues, [{ queue: 1, first: 1, last: 41, bytes }]);
      assert.equal(ranges(await readAll(store, 1)), '1-10 31-40 41-41');
    }
    await store.commit(commit({ trim: [{ queue: 1, upTo: 35 }] }));
    assert.equal(ranges(await readAll(store, 1)), contents.queues.length > 0 ? '31-40 41-41' : '');
  });

  check('cuts messages out of their chunks, but keeps the newest message', async (opened) => {
    const messages = (first: number, last: number) => {
      const words = Uint32Array.from({ length: 2 * (last - first + 1) }, (_, at) => (at % 2 ? first + (at >> 1) : 8));
      return { queue: 1, first, last, bytes: new Uint8Array(words.buffer) };
    };
    const range = (first: number, last: number) => ({ queue: 1, first, last });
    const expect = async (store: Store, expected: string) => {
      await until(async () => ranges(await readAll(store, 1)) === expected, `the chunks are ${expected}`);
      for (const { first, last, bytes } of await readAll(store, 1))
        assert.deepEqual([...bytes], [...messages(first, last).bytes]);
    };
    await opened.store.commit(commit({ append: [messages(1, 10), messages(11, 20), messages(21, 30)] }));
    await opened.store.commit(commit({ cut: [range(1, 2), range(4, 5), range(9, 22), range(26, 30)] }));
    await opened.store.commit(commit({ free: [range(4, 22)] }));
    await expect(opened.store, '3-3 23-25 30-30');
    const { contents, store } = await opened.reopen();
    if (contents.queues.length === 0) return;
    assert.deepEqual([contents.queues, contents.damages], [[{ queue: 1, first: 3, last: 30, bytes: 28 * 8 }], []]);
    await store.commit(commit({ append: [messages(31, 32)], trim: [{ queue: 1, upTo: 24 }] }));
    await expect(store, '23-25 30-30 31-32');
  });

  check('trims thousands of chunks and continues appending', async ({ store }) => {
    for (let round = 0; round < 10; round++) {
      const append = Array.from({ length: 1000 }, (_, index) => chunk(1, round * 1000 + index + 1));
      await store.commit(commit({ append }));
    }
    await store.commit(commit({ trim: [{ queue: 1, upTo: 9_995 }] }));
    assert.equal(ranges(await readAll(store, 1)), '9996-9996 9997-9997 9998-9998 9999-9999 10000-10000');
    await store.commit(commit({ append: [chunk(1, 10_001)], trim: [{ queue: 1, upTo: 9_999 }] }));
    assert.equal(ranges(await readAll(store, 1)), '10000-10000 10001-10001');
  });

  check('a dropped queue loses its chunks and may restart at any sequence number', async ({ store }) => {
    await store.commit(commit({ append: [chunk(1, 1, 10), chunk(2, 1, 10)] }));
    await store.commit(commit({ append: [chunk(1, 11)], drop: [1, 9] }));
    assert.equal(ranges(await readAll(store, 1)), '');
    assert.equal(ranges(await readAll(store, 2)), '1-10');
    await store.commit(commit({ append: [chunk(1, 3, 4)] }));
    assert.equal(ranges(await readAll(store, 1)), '3-4');
  });

  check('stores sequence numbers up to 2^53-1 exactly', async ({ store }) => {
    const most = Number.MAX_SAFE_INTEGER;
    await store.commit(commit({ append: [chunk(4294967295, most - 10, most - 2), chunk(4294967295, most - 1)] }));
    await store.commit(commit({ append: [chunk(4294967295, most)] }));
    const expected = `${most - 10}-${most - 2} ${most - 1}-${most - 1} ${most}-${most}`;
    assert.equal(ranges(await readAll(store, 4294967295)), expected);
    assert.equal(ranges(await store.read(4294967295, most - 1, 1)), `${most - 1}-${most - 1}`);
    await store.commit(commit({ trim: [{ queue: 4294967295, upTo: most - 1 }] }));
    assert.equal(ranges(await readAll(store, 4294967295)), `${most}-${most}`);
  });

  check('stores a message of 50 MiB', async ({ store }) => {
    const size = 50 * 1024 * 1024;
    await store.commit(commit({ append: [chunk(1, 1, 1, size), chunk(1, 2)] }));
    assertChunks(await store.read(1, 1, 1), [chunk(1, 1, 1, size)]);
    assert.equal(ranges(await store.read(1, 2, 1)), '2-2');
  });

  check('stores bytes from a buffer view, from shared memory and from one buffer used twice', async ({ store }) => {
    const large = new Uint8Array(1000).fill(7);
    const view = large.subarray(100, 200);
    const shared = new Uint8Array(new SharedArrayBuffer(100)).fill(8);
    const own = new Uint8Array(100).fill(9);
    const append = [view, shared, own, own].map((bytes, at) => ({
      queue: at === 3 ? 2 : 1,
      first: at + 1,
      last: at + 1,
      bytes,
    }));
    await store.commit(commit({ append }));
    assert.equal(large.length, 1000, 'the underlying buffer was not detached');
    const found = [...(await readAll(store, 1)), ...(await readAll(store, 2))];
    assert.deepEqual(
      found.map(({ bytes }) => [bytes.length, bytes[0], bytes[99]]),
      [7, 8, 9, 9].map((value) => [100, value, value]),
    );
  });

  check('trims by the chunks that were stored, not by those of a failed commit', async ({ store }) => {
    const trim = (upTo: number) => [{ queue: 1, upTo }];
    await store.commit(commit({ append: [chunk(1, 1), chunk(1, 2)], trim: trim(1) }));
    await assert.rejects(store.commit(commit({ append: [chunk(1, 3), chunk(1, 9)] })));
    await store.commit(commit({ append: [chunk(1, 3, 4), chunk(1, 5)], trim: trim(3) }));
    assert.equal(ranges(await readAll(store, 1)), '3-4 5-5');
    await store.commit(commit({ trim: trim(4) }));
    assert.equal(ranges(await readAll(store, 1)), '5-5');
  });

  check('reports disk usage', async ({ store }) => {
    const before = await store.usage();
    await store.commit(commit({ append: [chunk(1, 1, 1, 100_000)] }));
    const after = await store.usage();
    assert.ok(after.bytes >= before.bytes + 100_000, `${before.bytes} → ${after.bytes}`);
    assert.ok(after.free === undefined || after.free > 0);
  });
}

function refusals(check: Check): void {
  const bad: [string, Commit['append'][number]][] = [
    ['a sequence gap', chunk(1, 5)],
    ['a repeated sequence number', chunk(1, 3)],
    ['a reversed sequence range', { ...chunk(1, 4), last: 3 }],
    ['a fractional sequence number', { ...chunk(2, 1), first: 0.5 }],
    ['an empty chunk', { queue: 2, first: 1, last: 1, bytes: new Uint8Array(0) }],
    ['sequence number 0', { ...chunk(2, 1), first: 0 }],
    ['a sequence number above 2^53-1', { ...chunk(2, 1), last: 2 ** 53 }],
  ];
  for (const [what, wrong] of bad) {
    check(`rejects a whole commit with ${what}, and accepts later commits`, async ({ store }) => {
      await store.commit(commit({ append: [chunk(1, 1, 3)], put: put({ a: '1' }) }));
      const refused = commit({
        append: [chunk(3, 1), wrong],
        put: put({ a: '2', b: '2' }),
        trim: [{ queue: 1, upTo: 3 }],
        drop: [1],
      });
      await rejects(store.commit(refused), 'OPTION_INVALID');
      assert.equal(ranges(await readAll(store, 1)), '1-3');
      assert.equal(ranges(await readAll(store, 3)), '');
      await store.commit(commit({ append: [chunk(1, 4), chunk(3, 1)] }));
      assert.equal(ranges(await readAll(store, 1)), '1-3 4-4');
    });
  }

  check('fails the commits in flight after a failed commit, and accepts later commits', async ({ store }) => {
    await store.commit(commit({ append: [chunk(1, 1)] }));
    const results = await Promise.allSettled([
      store.commit(commit({ append: [chunk(1, 2)] })),
      store.commit(commit({ append: [chunk(1, 9)] })),
      store.commit(commit({ append: [chunk(2, 1)] })),
      store.commit(commit({ append: [chunk(1, 3)] })),
    ]);
    assert.deepEqual(
      results.map(({ status }) => status),
      ['fulfilled', 'rejected', 'rejected', 'rejected'],
    );
    assert.equal(ranges(await readAll(store, 1)), '1-1 2-2');
    assert.equal(ranges(await readAll(store, 2)), '');
    await store.commit(commit({ append: [chunk(1, 3), chunk(2, 1)] }));
    assert.equal(ranges(await readAll(store, 1)), '1-1 2-2 3-3');
  });
}

function records(check: Check): void {
  check('accepts an empty commit and commits with only records', async ({ store }) => {
    await store.commit(commit({}));
    await store.commit(commit({ put: put({ 'group/1/a': 'x', '': 'empty key', Ünïcode: '' }) }));
    await store.commit(commit({ put: put({ 'group/1/a': null, unknown: null }) }));
  });
}

function lifetime(check: Check, { name, place }: Implementation): void {
  check('close finishes pending commits, is idempotent and rejects later calls', async ({ store }) => {
    const stored = store.commit(commit({ append: [chunk(1, 1)] }));
    const closed = [store.close(), store.close()];
    await stored;
    await Promise.all(closed);
    await store.close();
    await rejects(store.commit(commit({})), 'STORE_FAILED');
    await rejects(store.read(1, 1, 1), 'STORE_FAILED');
    await rejects(store.usage(), 'STORE_FAILED');
    await rejects(store.open(), 'STORE_FAILED');
  });

  test(`${name}: a store that was never opened rejects commits and can be closed`, async (context) => {
    const store = place(context).store();
    await rejects(store.commit(commit({})), 'STORE_FAILED');
    await store.close();
  });
}

function reopening(check: Check): void {
  check('restores all chunks and records after reopening', async (opened) => {
    const most = Number.MAX_SAFE_INTEGER;
    await opened.store.commit(
      commit({
        append: [chunk(1, 1, 1000), chunk(2, most - 5, most - 1), chunk(3, 1), chunk(4, 1)],
        put: put({ a: '1', b: '2', c: '3' }),
      }),
    );
    await opened.store.commit(commit({ append: [chunk(1, 1001, 1002)], put: put({ b: 'two', c: null }), drop: [3] }));
    await opened.store.commit(
      commit({
        trim: [
          { queue: 1, upTo: 1000 },
          { queue: 4, upTo: 1 },
        ],
      }),
    );
    for (let round = 0; round < 3; round++) {
      opened = await opened.reopen();
      const { contents, store } = opened;
      assert.deepEqual(
        [...contents.records].map(([key, value]) => [key, record(value)]),
        [
          ['a', '1'],
          ['b', 'two'],
        ],
      );
      const queues = [...contents.queues].sort((left, right) => left.queue - right.queue);
      assert.deepEqual(queues, [
        { queue: 1, first: 1001, last: 1002 + round, bytes: 80 + 40 * round },
        { queue: 2, first: most - 5, last: most - 1, bytes: 200 },
      ]);
      assert.deepEqual(contents.damages, []);
      assertChunks(await readAll(store, 2), [chunk(2, most - 5, most - 1)]);
      await store.commit(commit({ append: [chunk(1, 1003 + round)] }));
    }
  });

  check('accepts any string as a record key', async (opened) => {
    const keys = ['group/1/a\0b', 'group/1/a', 'group/1/\uFEFFÄ😀', 'group/1/'];
    await opened.store.commit(commit({ put: put(Object.fromEntries(keys.map((key) => [key, key]))) }));
    const second = await opened.reopen();
    const { contents, store } = second;
    assert.deepEqual(contents.damages, []);
    assert.deepEqual(
      new Map([...contents.records].map(([key, value]) => [key, record(value)])),
      new Map(keys.map((key) => [key, key])),
    );
    await store.commit(commit({ put: put({ [keys[0]!]: null }) }));
    assert.deepEqual(new Set((await second.reopen()).contents.records.keys()), new Set(keys.slice(1)));
  });

  check('reports the range and size of a queue with 1,000,000 messages after reopening', async (opened) => {
    const append = Array.from({ length: 500 }, (_, index) => chunk(1, index * 2000 + 1, index * 2000 + 2000, 20));
    for (let at = 0; at < 500; at += 50) await opened.store.commit(commit({ append: append.slice(at, at + 50) }));
    const { contents, store } = await opened.reopen();
    assert.deepEqual(contents.queues, [{ queue: 1, first: 1, last: 1_000_000, bytes: 20_000_000 }]);
    assert.equal(ranges(await store.read(1, 777_777, 1)), '776001-778000');
  });
}

/** Registers a property test that compares random commits, reads and reopenings with an in-memory model. */
export function agreesWithModel({ name, survives, place: makePlace }: Implementation, numRuns: number): void {
  const action = fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({
        kind: fc.constant('append' as const),
        queue: fc.integer({ min: 1, max: 3 }),
        count: fc.integer({ min: 1, max: 50 }),
        size: fc.oneof(fc.integer({ min: 1, max: 100 }), fc.integer({ min: 1000, max: 3000 })),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        kind: fc.constant('trim' as const),
        queue: fc.integer({ min: 1, max: 3 }),
        upTo: fc.integer({ min: 0, max: 500 }),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        kind: fc.constant('free' as const),
        queue: fc.integer({ min: 1, max: 3 }),
        first: fc.integer({ min: 1, max: 300 }),
        last: fc.integer({ min: 1, max: 500 }),
      }),
    },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('drop' as const), queue: fc.integer({ min: 1, max: 3 }) }) },
    {
      weight: 2,
      arbitrary: fc.record({
        kind: fc.constant('put' as const),
        key: fc.constantFrom('a', 'ab', 'abc', 'b'),
        value: fc.option(fc.uint8Array({ maxLength: 50 }), { nil: null }),
      }),
    },
  );
  const step = fc.oneof(
    { weight: 8, arbitrary: fc.array(action, { minLength: 1, maxLength: 4 }) },
    { weight: 1, arbitrary: fc.constant('reopen' as const) },
  );

  test(`${name}: agrees with an in-memory model for any sequence of commits`, async (context) => {
    const property = fc.property(fc.array(step, { maxLength: 25 }), async (steps) => {
      const place = makePlace(context);
      const model = new MemoryImage();
      const ends = new Map<number, number>();
      let store = place.store();
      await store.open();
      try {
        for (const actions of steps) {
          if (actions === 'reopen') {
            if (!survives) continue;
            await store.close();
            store = place.store();
            const { records, recordSet, queues } = await store.open();
            const byQueue = (list: StoreContents['queues']) => [...list].sort((a, b) => a.queue - b.queue);
            assert.deepEqual(byQueue(queues), byQueue(model.stored()));
            const sorted = (map: ReadonlyMap<string, Uint8Array>) =>
              [...map].map(([key, value]) => [key, Buffer.from(value).toString('hex')]).sort();
            assert.deepEqual(sorted(records), sorted(model.records));
            const rest = recordSet?.();
            if (rest === undefined) continue;
            const taken = new Map(rest.take('ab'));
            assert.deepEqual(sorted(taken), sorted(new Map([...records].filter(([key]) => key.startsWith('ab')))));
            assert.equal([...taken, ...rest].length, records.size);
            continue;
          }
          const append: ReturnType<typeof chunk>[] = [];
          const records = new Map<string, Uint8Array | null>();
          const trim: { queue: number; upTo: number }[] = [];
          const drop: number[] = [];
          const free: { queue: number; first: number; last: number }[] = [];
          for (const one of actions) {
            if (one.kind === 'append') {
              const first = (ends.get(one.queue) ?? 0) + 1;
              append.push(chunk(one.queue, first, first + one.count - 1, one.size));
              ends.set(one.queue, first + one.count - 1);
            } else if (one.kind === 'trim') trim.push(one);
            else if (one.kind === 'free') free.push(one);
            else if (one.kind === 'drop') drop.push(one.queue);
            else records.set(one.key, one.value);
          }
          for (const queue of drop) ends.delete(queue);
          model.apply({
            append: append.map((part) => ({ ...part, bytes: part.bytes.slice() })),
            put: records,
            trim,
            drop,
            free,
          });
          await store.commit({ append, put: records, trim, drop, free });
        }
        for (const queue of [1, 2, 3]) {
          assertChunks(await readAll(store, queue, 1, 5000), model.queues.get(queue)?.read(1, 1e9) ?? []);
        }
      } finally {
        await store.close();
      }
    });
    await fc.assert(property, { numRuns });
  });
}
