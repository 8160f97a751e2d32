import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher/internal';
import fc from '../../support/fast-check.js';

function finds(pattern: string, text: string): boolean {
  const compiler = new FilterCompiler({ onEvaluationError: () => assert.fail(`error: ${pattern}`) });
  const filter = compiler.acquire(`tag.matches(${JSON.stringify(pattern)})`);
  return filter.matches({ tag: text, key: '', attrs: {}, body: undefined });
}

function reason(pattern: string): string {
  try {
    new FilterCompiler().acquire(`tag.matches(${JSON.stringify(pattern)})`);
  } catch (error) {
    return (error as Error).message;
  }
  assert.fail(`${pattern} should be rejected`);
}

test('patterns match like RE2', () => {
  for (const [pattern, yes, no] of [
    ['', ['', 'a'], []],
    ['abc', ['abc', 'xabcx'], ['ab', 'ABC', '']],
    ['^abc$', ['abc'], ['xabc', 'abcx', 'abc\n']],
    ['a|b', ['a', 'b'], ['c', '']],
    ['^(a|)$', ['', 'a'], ['b']],
    ['^a*$', ['', 'aaa'], ['ab']],
    ['^a+?$', ['a', 'aa'], ['']],
    ['^a{2,3}$', ['aa', 'aaa'], ['a', 'aaaa']],
    ['^a{2}$', ['aa'], ['a', 'aaa']],
    ['^a{2,}$', ['aa', 'aaaaa'], ['a']],
    ['^a{0}b$', ['b'], ['ab']],
    ['a{,2}', ['a{,2}'], ['a', 'aa']],
    ['^(){1000}$', [''], ['a']],
    ['^.$', ['a', 'é', '😀'], ['', '\n', 'ab']],
    ['(?s)^.$', ['\n'], ['']],
    ['(?m)^b$', ['a\nb\nc', 'b'], ['ab']],
    ['(?i)^Abc[x-z]$', ['aBCX', 'abcz'], ['abcw']],
    ['^(?i:a)b$', ['Ab', 'ab'], ['AB']],
    ['^(?i)a(?-i)b$', ['Ab'], ['AB']],
    ['[^a-c]', ['d', '\n', '😀'], ['abc', '']],
    ['^[]a]+$', [']a'], ['b']],
    ['^[a-]+$', ['a-'], ['b']],
    ['^[\\d\\-x]+$', ['1-x'], ['a']],
    ['^[[:alpha:][:^print:]]$', ['a', '\n'], ['1']],
    ['^\\d\\D\\w\\W\\s\\S$', ['1a_- x'], ['aa_- x']],
    ['\\bword\\b', ['a word.', 'word'], ['words', 'aword']],
    ['\\Bx', ['ax'], ['x', ' x']],
    ['\\Aa\\z', ['a'], ['a\n']],
    ['\\x41\\x{1F600}\\.\\n\\t', ['A😀.\n\t'], ['A😀a\n\t']],
    ['(?P<name>a)(?<other>b)(?:c)', ['abc'], ['ab']],
    ['^[😀-😂]$', ['😁'], ['😃', 'a']],
    ['(a*)*b', ['b', 'aab'], ['aaa']],
    ['x*$', ['', 'a', 'x'], []],
    ['$^', [''], ['a']],
    ['^\\Qa*b\\E+$', ['a*b', 'a*bbb'], ['a*ba*b', 'aab']],
    ['^\\Q(\\d', ['(\\d)'], ['(1']],
    ['^a\\Q\\Eb$', ['ab'], ['a']],
    ['(?i)^\\Qa😀b\\E?$', ['A😀', 'a😀B'], ['a']],
    ['^\\0\\07\\101\\12\\0018$', ['\0\x07A\n\x018'], ['']],
    ['^[\\101-\\103\\377]+$', ['ABCÿ'], ['D']],
    ['^(?U)a+(?U:b*)(?i-U)C$', ['aabc', 'aC'], ['bc']],
  ] as const) {
    for (const text of yes) assert.equal(finds(pattern, text), true, `${pattern} in ${JSON.stringify(text)}`);
    for (const text of no) assert.equal(finds(pattern, text), false, `${pattern} in ${JSON.stringify(text)}`);
  }
});

test('rejects invalid and unsupported patterns with a reason', () => {
  for (const [pattern, expected] of [
    ['(a)\\1', /backreference/],
    ['(a)\\18', /backreference/],
    ['(a)\\8', /backreference/],
    ['\\C', /\\C is not supported: patterns match characters/],
    ['a\\E', /\\E is not supported/],
    ['[\\Qa\\E]', /\\Q is not supported/],
    ['(?=a)', /lookaround/],
    ['(?!a)', /lookaround/],
    ['(?<=a)b', /lookaround/],
    ['(?<!a)b', /lookaround/],
    ['(?#x)', /unknown group type/],
    ['(?)', /unknown group type/],
    ['(?i-)a', /unknown group type/],
    ['a**', /cannot be repeated/],
    ['a++', /cannot be repeated/],
    ['a{2}{3}', /cannot be repeated/],
    ['*a', /nothing to repeat/],
    ['a|?', /nothing to repeat/],
    ['(a', /not closed/],
    ['a)', /unmatched/],
    ['[a', /not closed/],
    ['[z-a]', /range/],
    ['[\\d-a]', /range/],
    ['[[:what:]]', /unknown character class/],
    ['a{3,2}', /greater than its maximum/],
    ['a{1001}', /repetition count is 1000/],
    ['(a{100}){100}', /too large/],
    ['((((a{9}){9}){9}){9}){9}', /too large/],
    ['\\p{L}', /\\p is not supported/],
    ['\\q', /not supported/],
    ['a\\', /trailing/],
    ['\\x4', /\\x/],
    ['\\x{110000}', /\\x/],
    ['('.repeat(200) + ')'.repeat(200), /groups/],
    ['a'.repeat(1001), /longer/],
    [Array.from({ length: 900 }, (_, i) => String.fromCharCode(0x4e00 + 2 * i)).join(''), /too large/],
  ] as const) {
    assert.match(reason(pattern), expected, pattern);
  }
});

/**
 * Generates patterns that have the same meaning in JavaScript. They are shallow, because JavaScript's backtracking
 * would otherwise hang.
 */
const patterns = fc.letrec<{ either: string; sequence: string; repeat: string; atom: string }>((tie) => ({
  either: fc.array(tie('sequence'), { minLength: 1, maxLength: 3 }).map((parts) => parts.join('|')),
  sequence: fc.array(tie('repeat'), { maxLength: 3 }).map((parts) => parts.join('')),
  repeat: fc
    .tuple(tie('atom'), fc.constantFrom('', '', '', '*', '+', '?', '*?', '{2}', '{1,2}', '{2,}'))
    .map(([atom, times]) => (/^(\^|\$|\\b|\\B)$/.test(atom) ? atom : atom + times)),
  atom: fc.oneof(
    { maxDepth: 2, withCrossShrink: true },
    fc.constantFrom('a', 'b', 'c', '.', '[ab]', '[^a]', '\\d', '\\w', '\\W', '^', '$', '\\b', '\\B', '😀', 'é'),
    tie('either').map((inner) => `(${inner})`),
  ),
})).either;

test('property: patterns match like JavaScript regular expressions', async () => {
  let found = 0;
  let missed = 0;
  const texts = fc.string({ unit: fc.constantFrom('a', 'b', 'c', '1', ' ', '\n', '😀', 'é'), maxLength: 5 });
  await fc.assert(
    fc.property(patterns, fc.array(texts, { minLength: 3, maxLength: 8 }), (pattern, samples) => {
      const expression = new RegExp(pattern, 'u');
      for (const sample of samples) {
        // V8 also tests `\B` between the two halves of a surrogate pair.
        const text = pattern.includes('\\B') ? sample.replaceAll('😀', 'é') : sample;
        const expected = expression.test(text);
        if (expected) found++;
        else missed++;
        assert.equal(finds(pattern, text), expected, `${pattern} in ${JSON.stringify(text)}`);
      }
    }),
    { numRuns: 300 },
  );
  assert.ok(found > 100 && missed > 100, `${found} found, ${missed} missed`);
});

test('matches patterns that cause catastrophic backtracking in linear time, with or without the state cache', () => {
  const long = 'a'.repeat(20_000);
  assert.equal(finds('^(a+)+$', `${long}!`), false);
  assert.equal(finds('(a*)*(a|aa)*[^a]b', long), false);
  assert.equal(finds('(x+x+)+y', 'x'.repeat(20_000)), false);
  // Testing the 12th character from the end needs more states than the cache holds.
  const hostile = '^(a|b)*a(a|b){11}$';
  let text = '';
  for (let i = 1; text.length < 20_000; i++) text += i.toString(2).replaceAll('0', 'a').replaceAll('1', 'b');
  for (const tail of ['a', 'b']) {
    const sample = `${text}${tail}${'ab'.repeat(5)}b`;
    assert.equal(finds(hostile, sample), new RegExp(hostile).test(sample));
  }
});
