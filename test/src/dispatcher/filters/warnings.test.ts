import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const body = { price: 110, close: 100, half: 0.5, text: '110.5', big: 2n ** 60n };
const input = { tag: '', key: '', attrs: {}, body };
const DIVISION = /double\(a\) \/ b/;
const STRING = /string with double\(\)/;

for (const [text, matches, warning] of [
  ['(body.price - body.close) / body.close > 0.05', false, DIVISION],
  ['body.big / 7 > 0', true, DIVISION],
  ['[body.price].all(x, x / 100 == 1)', true, DIVISION],
  ['body.text > 100', false, STRING],
  ['100.0 <= body.text', false, STRING],
  ['body.text == 110.5', false, STRING],
  ['body.price != "110"', true, STRING],
  ['body.price == body.text', false, STRING],
  ['body.text in [110, 111]', false, STRING],
  ['body.text in [110.5]', false, STRING],
  ['body.text * 2 > 1', false, STRING],
  ['body.text - body.text < 1', false, STRING],
  ['-body.text < 1', false, STRING],
  ['double(body.price - body.close) / body.close > 0.05', true],
  ['int(body.price) / 100 == 1', true],
  ['int(body.price / 100) == 1', true],
  ['body.price == "N/A"', false],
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

test('a dispatcher warns once of a filter that is compiled again, and of at most 50 filters', async () => {
  const { core } = (await MemoryDispatcher.start([{ code: 1 }])).dispatcher;
  const lines: object[] = [];
  core.log.warn = (fields) => void lines.push(fields);
  const texts = Array.from({ length: 60 }, (_, index) => `body.text > ${index}`);
  for (const text of texts.flatMap((text) => [text, text])) core.filters.compile(text).matches(input);
  assert.deepEqual(
    lines,
    texts.slice(0, 50).map((filter) => ({ filter })),
  );
});
