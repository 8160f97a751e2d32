import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Attributes } from '@trunkline/proto';
import { encodeMessage, Flag, OFFSET, readU53, Type } from '@trunkline/proto/internal';
import type { Handler } from '@trunkline/publisher/core';
import { ClaimsTemplate } from '../../../../dispatcher/dist/filters/claims-template.js';
import { FilterCompiler } from '../../../../dispatcher/dist/filters/filter.js';
import { joinFilters } from '../../../../dispatcher/dist/filters/join.js';
import { readInput } from '../../../../dispatcher/dist/filters/message-input.js';
import type { RetainedAccount } from '../../../../dispatcher/dist/memory/accounts.js';
import type { ResponseReader } from '../../../../dispatcher/dist/streams/retained/response-source.js';
import { createHistory } from '../../../../dispatcher/dist/streams/retained/retention.js';
import { randomEqualities, randomFields } from '../../fuzz/equalities.js';
import { Dice } from '../../support/simulated-runtime.js';
import { CENTRE, CODE, observe, standalone, topologies } from '../../support/topologies.js';
import { watchFilters } from './costly-table.js';

const load: Handler = (run) => {
  for (let n = 0; n < 1000; n++) run.respond(n, { key: `k${n}`, tag: n === 5 ? '' : `u${n % 400}` });
  run.loaded();
};
const ofTag = (tag: string) => new FilterCompiler().compile(`tag == "${tag}"`).equalities;
const ofRole = (role: string, own = '') =>
  joinFilters(new FilterCompiler(), new ClaimsTemplate(role).bind({ sub: 'u7', org: { id: 'u7' } }), own);

for (const [where, start] of topologies) {
  test(`a snapshot with an indexed tag examines only the rows of that tag ${where}`, async (t) => {
    const { provide, client, advance } = await start({ keep: 'lastPerKey' }, { keep: 'lastPerKey' });
    await provide(load);
    client().subscribe(CODE, {}, () => {});
    await advance(1000);
    let examined = 0;
    watchFilters(t, () => examined++);
    for (const [filter, expected] of [
      ['tag == "u7"', '7 407 807'],
      ['"u7" == tag', '7 407 807'],
      ['body > 7 && (tag == "u7" && body < 800)', '407'],
      ['tag == ""', '5'],
      ['tag == "nobody"', ''],
      [ofRole('tag == claims.sub'), '7 407 807'],
      [ofRole('claims.org.id == tag', 'body == 7 || body == 8'), '7'],
      [ofRole('body > 7', 'tag == "u7"'), '407 807'],
    ] as const) {
      examined = 0;
      const seen = observe(client().subscribe(CODE, { filter }));
      await advance(500);
      assert.equal(seen.slice(1).join(' '), expected, filter);
      assert.ok(examined <= 3, `${filter}: ${examined}`);
    }
  });
}

const order = (n: number) => ({ customer: { id: n % 400 }, status: n % 2 === 1 ? 'open' : 'paid' });
const loadOrders: Handler = (run) => {
  for (let n = 0; n < 1000; n++) run.respond(order(n), { key: `k${n}`, tag: 'order', attrs: { desk: `d${n % 500}` } });
  run.loaded();
};

for (const [where, start] of topologies) {
  test(`a table with an equality on any field examines only its rows, and loses those that leave ${where}`, async (t) => {
    const { provide, client, advance } = await start({ keep: 'lastPerKey' }, { keep: 'lastPerKey' });
    const runs = await provide(loadOrders);
    client().subscribe(CODE, {}, () => {});
    await advance(1000);
    let examined = 0;
    watchFilters(t, () => examined++);
    const keysOf = (table: { keys(): Iterable<string> }) => [...table.keys()].join(' ');
    for (const [filter, expected] of [
      ['body.customer.id == 7', 'k7 k407 k807'],
      ['tag == "order" && body.status == "open" && 7.0 == body["customer"].id', 'k7 k407 k807'],
      [ofRole('attrs.desk == "d" + string(size(claims.sub))', 'body.status == "paid"'), 'k2 k502'],
      ['body.customer.id == 400', ''],
    ] as const) {
      examined = 0;
      const table = client().table(CODE, undefined, { filter });
      await advance(500);
      assert.equal(keysOf(table), expected, filter);
      assert.ok(examined <= 3, `${filter}: ${examined}`);
    }
    const tables = Array.from({ length: 12 }, (_, id) =>
      client().table(CODE, undefined, { filter: `body.customer.id == ${id}` }),
    );
    await advance(500);
    runs[0]!.respond(order(8), { key: 'k7' });
    runs[0]!.respond(undefined, { key: 'k407', removed: true });
    runs[0]!.respond({}, { key: 'k9' });
    await advance(500);
    assert.deepEqual(tables.slice(7, 10).map(keysOf), ['k807', 'k8 k408 k808 k7', 'k409 k809']);
  });
}

test('a table indexes at most four fields besides the tag', async () => {
  const { system, provide, client, advance } = await standalone({ keep: 'lastPerKey' });
  const { memory } = system.dispatchers.get(CENTRE)!.core;
  await provide((run) => {
    for (let n = 0; n < 300; n++) run.respond(Array(6).fill(n), { key: `k${n}` });
    run.loaded();
  });
  client().subscribe(CODE, {}, () => {});
  await advance(300);
  const grows: boolean[] = [];
  for (const filter of [0, 1, 2, 3, 4, 5].map((at) => `body[${at}] == 7`).concat('tag == "" && body[0] + 0 == 7')) {
    const before = memory.retained.bytes;
    const table = client().table(CODE, undefined, { filter });
    await advance(300);
    assert.deepEqual([...table.keys()], ['k7']);
    grows.push(memory.retained.bytes > before + 30_000);
  }
  assert.deepEqual(grows, [true, true, true, true, false, false, true]);
});

test('a table that resumes loses the rows that have lost its tag', async () => {
  const { system, provide, client, advance } = await standalone({ keep: 'lastPerKey' });
  const [runs, filter] = [await provide(load), 'tag == "u7"'];
  client().table(CODE, undefined, { filter });
  const first = client().subscribe(CODE, { filter, removals: true }, () => {});
  await advance(300);
  const start = { after: first.sequence, epoch: first.epoch };
  runs[0]!.respond(0, { key: 'k7', tag: 'u8' });
  runs[0]!.respond(undefined, { key: 'k407', removed: true });
  await system.settle();
  const removed: string[] = [];
  client().subscribe(CODE, { filter, start, removals: true }, (row) => void (row.removed && removed.push(row.key)));
  await advance(300);
  assert.deepEqual(removed, ['k7', 'k407']);
});

test('only an equality without a key creates an index, which counts as retained memory until it is unused or memory is low', async () => {
  const { system, provide, client, advance } = await standalone({ keep: 'lastPerKey' });
  const { memory } = system.dispatchers.get(CENTRE)!.core;
  const runs = await provide(load);
  const bytesWith = async (filter: string) => {
    client().subscribe(CODE, { filter }, () => {});
    await advance(300);
    return memory.retained.bytes;
  };
  const plain = await bytesWith('');
  assert.equal(await bytesWith('body > 997'), plain);
  assert.equal(await bytesWith('tag == "u7" && key == "k7"'), plain);
  assert.ok((await bytesWith('tag == "u7"')) > plain + 100_000);
  for (let round = 0; round < 6; round++) {
    load(runs[0]!);
    await advance(10);
  }
  assert.equal(memory.retained.bytes, plain);
  assert.ok((await bytesWith('tag == "u7"')) > plain);
  memory.setLimit(plain * 1.2);
  await advance(2000);
  assert.equal(memory.retained.bytes, plain);
  assert.equal(await bytesWith('tag == "u7"'), plain);
});

/** A table without a dispatcher. */
function tableOf(max: number, maxBytes: number) {
  const history = createHistory({ mode: 'lastPerKey', max }, maxBytes, 0)!;
  const indexed = new Set<{ dropIndexes(): void }>();
  const dropIndex = () => [...indexed][0]?.dropIndexes();
  const account = { indexed, room: Number.POSITIVE_INFINITY, allowsIndexes: true, add() {}, offsetGrowth() {} };
  let sequence = 0;
  const put = (key: string, tag: string, flags = 0, body?: unknown, attrs: Attributes = {}) => {
    const message = encodeMessage({ type: Type.RESPONSE, sequence: ++sequence, flags }, body, { key, tag, attrs });
    history.add(message, 0, message.length, account as unknown as RetainedAccount);
  };
  return { history, put, dropIndex };
}

test('the index is built in steps, or during the load if a snapshot has asked for it before', () => {
  const steps = [false, true].map((isAskedEarly) => {
    const { history, put } = tableOf(10_000, 2 ** 24);
    if (isAskedEarly) history.read(0, false, undefined, ofTag('a'));
    for (let n = 0; n < 10 * 256; n++) put(`k${n}`, 'a');
    const reader = history.read(0, false, undefined, ofTag('a'));
    let count = 0;
    while (reader.peek(() => true) === undefined) count++;
    return count;
  });
  assert.deepEqual(steps, [10, 0]);
});

/** Returns the sequence number of the next response with a tag, or 0 at the end. */
function take(reader: ResponseReader, tag: string): number {
  while (!reader.isOver) {
    const message = reader.peek((each) => readInput(each, 0)!.tag === tag);
    if (message === undefined) continue;
    reader.advance();
    return readU53(message, OFFSET.sequence);
  }
  return 0;
}

test('the index gives the same rows in the same order as a scan, while rows change, are deleted and are evicted', () => {
  const reached = { rows: 0, ends: 0, losses: 0 };
  for (let run = 0; run < 20; run++) {
    const seed = Number(process.env.PROPERTY_SEED || 1) * 1000 + run;
    const dice = new Dice(seed);
    const limits = [dice.between(260, 900), dice.pick([16_000, 30_000, 2 ** 24])] as const;
    const [indexed, scanned] = [tableOf(...limits), tableOf(...limits)];
    const anyTag = () => dice.pick(['', 'é', `t${dice.between(0, 9)}`, `rare${dice.between(0, 99)}`]);
    const open = new Set<{ tag: string; readers: ResponseReader[] }>();
    for (let step = 0; step < 200; step++) {
      for (let left = dice.pick([0, 1, 5, 100]); left > 0; left--) {
        const row = [`k${dice.between(0, 800)}`, anyTag(), dice.chance(0.15) ? Flag.REMOVED : 0] as const;
        for (const { put } of [indexed, scanned]) put(...row);
      }
      if (dice.chance(0.04)) indexed.dropIndex();
      if (dice.chance(0.2)) {
        const [tag, removals] = [anyTag(), dice.chance(0.3)];
        const readers = [indexed.history.read(0, removals, undefined, ofTag(tag)), scanned.history.read(0, removals)];
        // One step leaves a new index half built.
        readers[0]!.peek(() => true);
        for (const reader of readers) reader.hold();
        open.add({ tag, readers });
      }
      for (const snapshot of open) {
        const { tag, readers } = snapshot;
        for (let left = dice.pick([0, 0, 0, 1, 20]); left > 0 && open.has(snapshot); left--) {
          const [actual, expected] = readers.map((reader) => [take(reader, tag), reader.losses]);
          assert.deepEqual(actual, expected, `seed ${seed}, step ${step}`);
          reached.rows++;
          if (expected![0] !== 0) continue;
          reached.ends++;
          reached.losses += expected![1]!;
          for (const reader of readers) reader.close();
          open.delete(snapshot);
        }
      }
    }
    indexed.dropIndex();
    assert.equal(indexed.history.memoryBytes, scanned.history.memoryBytes);
  }
  assert.ok(reached.rows > 5000 && reached.ends > 200 && reached.losses > 10, JSON.stringify(reached));
});

test('property: a snapshot has the rows and the warnings of a scan, for equalities on any field', () => {
  const reached = { rows: 0, warnings: 0, skipped: 0 };
  for (let run = 0; run < 24; run++) {
    const seed = Number(process.env.PROPERTY_SEED || 1) * 1000 + run;
    const dice = new Dice(seed);
    const { history, put } = tableOf(400, 2 ** 24);
    const opaqueShare = dice.pick([0, 0, 0, 0.01]);
    const change = (count: number) => {
      for (let left = count; left > 0; left--) {
        const { tag, attrs, body } = randomFields(dice, run % 2 === 0);
        const isRemoval = dice.chance(0.05);
        const content = dice.chance(opaqueShare) ? 'text' : isRemoval ? undefined : body;
        put(`k${dice.between(0, 500)}`, tag, isRemoval ? Flag.REMOVED : 0, content, attrs);
      }
    };
    change(600);
    for (let step = 0; step < 15; step++) {
      const text = randomEqualities(dice);
      const snapshots = [true, false].map((isIndexed) => {
        const seen = { rows: [] as number[], warnings: new Set<string>() };
        const filter = new FilterCompiler({ onWarning: (_, warning) => seen.warnings.add(warning) }).compile(text);
        const reader = history.read(0, false, undefined, isIndexed ? filter.equalities : undefined);
        reader.hold();
        return { seen, filter, reader, examined: 0 };
      });
      while (snapshots.some(({ reader }) => !reader.isOver)) {
        for (const snapshot of snapshots.filter(({ reader }) => !reader.isOver)) {
          const { seen, filter, reader } = snapshot;
          const row = reader.peek((each) => ++snapshot.examined > 0 && filter.matches(readInput(each, 0)!));
          if (row === undefined) continue;
          seen.rows.push(readU53(row, OFFSET.sequence));
          reader.advance();
        }
        change(dice.pick([0, 0, 3]));
      }
      const [indexed, scanned] = snapshots;
      for (const { reader } of snapshots) reader.close();
      assert.deepEqual(indexed!.seen.rows, scanned!.seen.rows, `seed ${seed}: ${text}`);
      // A body that is not JSON causes no warning in a row that another equality excludes.
      const comparable = ({ seen }: (typeof snapshots)[number]) =>
        [...seen.warnings].filter((warning) => !text.includes('&&') || !warning.includes('not JSON')).sort();
      assert.deepEqual(comparable(indexed!), comparable(scanned!), `seed ${seed}: ${text}`);
      reached.rows += scanned!.seen.rows.length;
      reached.warnings += scanned!.seen.warnings.size;
      if (indexed!.examined < scanned!.examined) reached.skipped++;
    }
  }
  assert.ok(reached.rows > 1000 && reached.warnings > 20 && reached.skipped > 80, JSON.stringify(reached));
});
