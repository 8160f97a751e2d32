import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Filter, FilterCompiler, FilterIndex, type FilterInput } from '@trunkline/dispatcher/internal';
import { ClaimsTemplate } from '../../../../dispatcher/dist/filters/claims-template.js';
import { compileJoined } from '../../../../dispatcher/dist/filters/join.js';
import { randomEqualities, randomFields } from '../../fuzz/equalities.js';
import { Dice } from '../../support/simulated-runtime.js';

const EMPTY: FilterInput = { tag: '', key: '', attrs: {}, body: undefined };

function found(index: FilterIndex<number>, input: FilterInput): number[] {
  const items: number[] = [];
  index.match(input, (item) => items.push(item));
  return items.sort((a, b) => a - b);
}

/** A filter that records its errors and warnings. */
function observed(text: string) {
  const seen = { errors: 0, warnings: [] as string[] };
  const compiler = new FilterCompiler({
    onEvaluationError: () => seen.errors++,
    onWarning: (_, warning) => seen.warnings.push(warning),
  });
  return { seen, filter: compiler.compileAssembled(text) };
}

const hasFields = ({ equalities }: Filter, input: FilterInput) =>
  equalities.every(({ field }) => field.read(input) !== undefined);

test('property: the index gives the matches, errors and warnings of unindexed evaluation', () => {
  const reached = { matches: 0, errors: 0, warnings: 0 };
  for (let run = 0; run < 12; run++) {
    const seed = Number(process.env.PROPERTY_SEED || 1) * 1000 + run;
    const dice = new Dice(seed);
    const focus = dice.pick([2, 5, 100]);
    const index = new FilterIndex<number>();
    const open = new Map<number, Record<'indexed' | 'plain', ReturnType<typeof observed>>>();
    let serial = 0;
    for (let step = 0; step < 100; step++) {
      for (let left = step === 0 ? 150 : dice.between(0, 3); left > 0; left--) {
        const text = randomEqualities(dice, focus);
        // Below `||`, no condition is indexed.
        const pair = { indexed: observed(text), plain: observed(`(${text}) || false`) };
        open.set(++serial, pair);
        index.add(pair.indexed.filter, serial);
      }
      const input = randomFields(dice);
      const expected = [...open].filter(([, { plain }]) => plain.filter.matches(input)).map(([item]) => item);
      assert.deepEqual(found(index, input), expected, `seed ${seed}, step ${step}`);
      reached.matches += expected.length;
      for (const [item, { indexed, plain }] of open) {
        // Errors in other conditions are only sampled for a message that lacks an indexed field.
        if (!hasFields(indexed.filter, input) && indexed.seen.errors === 0) plain.seen.errors = 0;
        assert.deepEqual(indexed.seen, plain.seen, `seed ${seed}, step ${step}: ${indexed.filter.text}`);
        reached.errors += plain.seen.errors;
        [indexed.seen.errors, plain.seen.errors] = [0, 0];
        if (!dice.chance(step === 70 ? 0.9 : 0.01)) continue;
        reached.warnings += plain.seen.warnings.length;
        index.remove(indexed.filter, item);
        open.delete(item);
      }
    }
  }
  assert.ok(reached.matches > 2000 && reached.errors > 400 && reached.warnings > 120, JSON.stringify(reached));
});

const BIG = 2n ** 62n;
for (const [role, own, claim, fields] of [
  ['body.customer.id == claims.c', '', (n) => n, (c) => ({ body: { customer: { id: c } } })],
  ['claims["c"] == body["ids"][0]', 'body.total > 1', (n) => `u${n}`, (c) => ({ body: { ids: [c], total: 2 } })],
  ['attrs.user == claims.c', 'tag == ""', (n) => BIG + BigInt(n), (c) => ({ attrs: { user: c } })],
  [
    'body.user == claims.c',
    'body.open == true',
    (n) => `${BIG + BigInt(n)}`,
    (c) => ({ body: { user: c, open: true } }),
  ],
  ['body.a == "x" && body.b == claims.c', '', (n) => n + 0.5, (c) => ({ body: { a: 'x', b: c } })],
  ['body.id == string(claims.c)', '', (n) => n, (c) => ({ body: { id: `${c}` } })],
  ['int(body.id) == claims.c', '', (n) => n, (c) => ({ body: { id: `${c}` } })],
  ['key == "u" + claims.c', 'body.total > 1', (n) => `${n}`, (c) => ({ key: `u${c}`, body: { total: 2 } })],
] as [
  string,
  string,
  (n: number) => number | bigint | string,
  (c: number | bigint | string) => Partial<FilterInput>,
][]) {
  test(`a message is read a few times for 200 users with ${role}${own && ` and ${own}`}`, () => {
    const [compiler, template, index] = [new FilterCompiler(), new ClaimsTemplate(role), new FilterIndex<number>()];
    for (let n = 0; n < 200; n++) index.add(compileJoined(compiler, template.bind({ c: claim(n) }), own)!, n);
    for (const [message, expected] of [
      [{ ...EMPTY, ...fields(claim(77)) }, [77]],
      [{ ...EMPTY, ...fields(claim(200)) }, []],
      [EMPTY, []],
    ] as const) {
      let reads = 0;
      const get = (target: FilterInput, name: keyof FilterInput) => ++reads && target[name];
      assert.deepEqual(found(index, new Proxy(message, { get })), expected);
      assert.ok(reads < 50, `${reads} reads`);
    }
  });
}

test('messages that lack the indexed field still reveal the errors and warnings of every filter', () => {
  const index = new FilterIndex<number>();
  const all = Array.from({ length: 80 }, (_, n) => observed(`body.id == ${n} && attrs.size > 1`));
  for (const [n, { filter }] of all.entries()) index.add(filter, n);
  const input = { ...EMPTY, attrs: { size: 'large' }, bodyLength: 5 };
  for (let count = 0; count < 10; count++) assert.deepEqual(found(index, input), []);
  for (const { seen } of all) {
    assert.equal(seen.errors, 1);
    assert.match(seen.warnings.join(), /not JSON/);
  }
});

test('a few filters do not parse a body that an earlier condition rules out', () => {
  const index = new FilterIndex<number>();
  index.add(new FilterCompiler().compile('tag.startsWith("q") && body.id == 1'), 1);
  let reads = 0;
  const input = Object.defineProperty({ ...EMPTY }, 'body', { get: () => reads++ });
  assert.deepEqual([found(index, input), reads], [[], 0]);
});
