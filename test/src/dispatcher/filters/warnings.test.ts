import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher/internal';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const body = { id: '17', price: 110, close: 100, half: 0.5, text: '110.5', big: 2n ** 60n };
const input = { tag: '', key: '', attrs: {}, body };
const DIVISION = /double\(a\) \/ b/;
const STRING = /string with double\(\)/;

for (const [text, matches, warning] of [
  ['(body.price - body.close) / body.close > 0.05', false, DIVISION],
  ['body.big / (body.big * 2) > 0', false, DIVISION],
  ['[body.price].all(x, x / 100 == 1)', true, DIVISION],
  ['body.text > 100', false, STRING],
  ['100.0 <= body.text', false, STRING],
  ['body.text == 110.5', false, STRING],
  ['body.price != "110"', true, STRING],
  ['body.price + body.half == body.text', false, STRING],
  ['body.id in [17, 18]', false, STRING],
  ['body.text in [110.5]', false, STRING],
  ['body.text * 2 > 1', false, STRING],
  ['body.text - body.text < 1', false, STRING],
  ['-body.text < 1', false, STRING],
  ['double(body.price - body.close) / body.close > 0.05', true],
  ['int(body.price) / 100 == 1', true],
  ['int(body.price / 100) == 1', true],
  ['body.price == "N/A"', false],
  ['body.price == "110th"', false],
  ['body.price in ["N/A"]', false],
  ['body.id == 17 || body.id == "17"', true],
  ['body.id != 17 && body.id != "17"', false],
  ['body.price / 100 >= 1', true],
  ['body.price / 10 == 11', true],
  ['body.half / 2 > 0', true],
  ['body.price / 0 > 0', false],
  ['double(body.text) > 100', true],
  ['body.text in [1, "a"]', false],
  ['body.text != null', true],
  ['body.absent > 1', false],
] as const) {
  test(`${text} keeps its result and ${warning ? 'warns once' : 'does not warn'}`, () => {
    const warnings: string[] = [];
    const filter = new FilterCompiler({ onWarning: (_, each) => warnings.push(each) }).compile(text);
    assert.deepEqual([filter.matches(input), filter.matches(input)], [matches, matches]);
    assert.equal(warnings.length, warning ? 1 : 0);
    if (warning) assert.match(warnings[0]!, warning);
  });
}

test('a mistake is still found after many messages in which it made no difference', () => {
  const warnings: string[] = [];
  const filter = new FilterCompiler({ onWarning: (_, each) => warnings.push(each) }).compile('body.id == 18');
  for (let count = 0; count < 5000; count++) filter.matches(input);
  assert.equal(warnings.length, 0);
  for (let count = 0; count < 101; count++) filter.matches({ ...input, body: { id: '18' } });
  assert.equal(warnings.length, 1);
});

test('a dispatcher logs a filter once and without its literals, and reports its limit of 50 filters', async () => {
  const { core } = (await MemoryDispatcher.start([{ code: 1 }])).dispatcher;
  const lines: object[] = [];
  core.log.warn = (fields) => void lines.push(fields);
  const texts = (limit: string, name: string) =>
    Array.from({ length: 60 }, (_, index) => `body.text > ${limit} && key != ${name} && !has(body.f${index})`);
  const others = texts('2.5', "'bob'");
  for (const text of texts('1', '"ann"').flatMap((text, at) => [text, others[at]!]))
    core.filters.compile(text).matches(input);
  assert.deepEqual(lines, [
    ...texts('?', '?')
      .slice(0, 50)
      .map((filter) => ({ filter })),
    { limit: 50 },
  ]);
});
