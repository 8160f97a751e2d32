import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expectLines, linesOfText, minimal, parse, parseText, problemsOfText, shippedBytes } from './helpers.js';

const good = JSON.stringify(minimal, null, 2);

test('accepts a byte order mark and CRLF line endings', () => {
  const text = `\ufeff${new TextDecoder().decode(shippedBytes('demo.json')).replaceAll('\n', '\r\n')}`;
  assert.deepEqual(parseText(text), parseText(shippedBytes('demo.json')));
});

test('detects and rejects UTF-16, UTF-32 and binary files', () => {
  const wide = (text: string, little: boolean): Uint8Array =>
    Uint8Array.from([...text].flatMap((char) => (little ? [char.charCodeAt(0), 0] : [0, char.charCodeAt(0)])));
  expectLines(linesOfText(Uint8Array.of(0xff, 0xfe, ...wide(good, true))), [/^\$: the file is UTF-16 .*FF FE/]);
  expectLines(linesOfText(Uint8Array.of(0xfe, 0xff, ...wide(good, false))), [/^\$: the file is UTF-16 .*FE FF/]);
  expectLines(linesOfText(Uint8Array.of(0xff, 0xfe, 0, 0, 0x7b, 0, 0, 0)), [/^\$: the file is UTF-32/]);
  expectLines(linesOfText(wide(good, true)), [/NUL bytes.*UTF-16/]);
  expectLines(linesOfText(wide(good, false)), [/NUL bytes.*UTF-16/]);
});

test('rejects invalid UTF-8 with the position of the bad byte', () => {
  const bytes = new TextEncoder().encode('{\n  "listen": ["é?"]\n}');
  bytes[bytes.indexOf(0x3f)] = 0xff;
  assert.deepEqual(problemsOfText(bytes), [
    { path: '$', message: 'the file is not valid UTF-8: byte 18 is FF; save it as UTF-8', line: 2, column: 16 },
  ]);
  expectLines(linesOfText(Uint8Array.of(0xef, 0xbb, 0xbf, 0xc3)), [/byte 3 is C3/]);
});

test('rejects invalid JSON with line and column', () => {
  const place = (text: string): string[] =>
    problemsOfText(text).map(({ line, column, message }) => `${line}:${column} ${message}`);
  const withServices = (text: string): string => `{"listen": ["ipc:///t1"],\n "services": ${text}}`;
  expectLines(place(withServices('[{"code": 0x64}]')), [/^2:24 "0x64" is not a JSON value/]);
  expectLines(place(withServices('[{"code": 1},,{"code": 2}]')), ['2:27 two commas in a row']);
  expectLines(place(withServices('[{"code": 1}, /* none */ ,]')), ['2:39 two commas in a row']);
  expectLines(place(withServices('[,]')), ['2:15 a value is expected here']);
  expectLines(place(withServices('[{"code": 1} {"code": 2}]')), ['2:27 a comma is expected before this']);
  expectLines(place(withServices('[{"code": 1, "code": 2}]')), [
    '2:27 duplicate key; first defined at line 2, column 16',
  ]);
  expectLines(place(withServices('[{"code": 01}]')), [/^2:24 "01" is not a JSON value/]);
  expectLines(place(withServices('[{"code": 1.}]')), [/"1\." is not a JSON number/]);
  expectLines(place(withServices('[{code: 1}]')), [/^2:16 "code" is not a JSON value/]);
  expectLines(place(withServices("[{'code': 1}]")), [/not a JSON value/]);
  expectLines(place(withServices('[{"code" 1}]')), [/a colon is expected/]);
  expectLines(place(withServices('[{"code": }]')), [/a value is expected/]);
  expectLines(place(withServices('[{"name": "a\tb", "code": 1}]')), [/control character/]);
  expectLines(place(withServices('[{"name": "\\x", "code": 1}]')), [/invalid escape/]);
  expectLines(place(withServices('[{"name": "\\u12", "code": 1}]')), [/invalid \\u escape/]);
  assert.match(place(withServices('[{"name": "a\n", "code": 1}]'))[0] ?? '', /^2:24 the string has no closing quote/);
  expectLines(place(withServices('[] # later\n')), ['2:17 comments start with //, not with #']);
  expectLines(place(withServices('[] /* later')), ['2:17 the file ends inside this comment']);
  expectLines(place(withServices('[')), [/ends before a closing \]|value is expected/]);
  expectLines(place(`${good} {}`), [/unexpected content after the end/]);
  expectLines(place(''), ['1:1 the file is empty']);
  expectLines(place(' \n'), ['1:1 the file is empty']);
});

test('accepts comments and trailing commas with any line ending', () => {
  const text = `// services of "the plant" {
  {
    "listen": ["ipc:///t1",], // everywhere
    /* later: { "code": 9 },
       "services": [] */
    "services": [{ "code": 1, "name": "a // b /* c */", }, /**/],
  } // the end`;
  const plain = { listen: ['ipc:///t1'], services: [{ code: 1, name: 'a // b /* c */' }] };
  for (const end of ['\n', '\r\n', '\r']) assert.deepEqual(parseText(text.replaceAll('\n', end)), parse(plain));
});

test('reports correct positions in a file with comments, and rejects a file with only comments', () => {
  const text = `{ // one
    "listen": ["ipc:///t1"], /* two
    */ "services": [{ "code": 0x1 /* three */, "name": "a", /* four */ "name": "b" }], // five
  }`;
  assert.deepEqual(
    problemsOfText(text).map(({ line, column, message }) => `${line}:${column} ${message}`),
    [
      '3:31 "0x1" is not a JSON value; strings need double quotes, and numbers must be decimal',
      '3:72 duplicate key; first defined at line 3, column 48',
    ],
  );
  expectLines(linesOfText('// {"listen": []}'), ['$: the file has only comments']);
});

test('rejects a deeply nested file without overflowing the stack', () => {
  expectLines(linesOfText('['.repeat(200_000)), [/nested more than 100 levels/]);
  expectLines(linesOfText(`${'{"a":'.repeat(150)}1${'}'.repeat(150)}`), [/nested more than 100 levels/]);
});

test('does not count brackets inside strings as nesting', () => {
  const name = '[{'.repeat(60);
  assert.equal(parse({ ...minimal, services: [{ code: 1, name }] }).services[0]?.name, name);
});

test('treats __proto__ and toString as ordinary keys', () => {
  expectLines(linesOfText('{"listen":["ipc:///t1"],"services":[],"__proto__":{"listen":1},"toString":1}'), [
    '$.__proto__: unknown key',
    '$.toString: unknown key',
  ]);
});

test('reports other problems in addition to a syntax error', () => {
  const text = `{
    "listen": [],
    "services": [
      { "code": 0x64, "probeAftr": "2s" },
      { "code": 7, "probeMisses": "3" },
      { "code": 7, },
      { "code": 8, "resendAfter": "1m", "name": "a", "name": "b" },
    ]
  }`;
  expectLines(linesOfText(text), [
    '$.listen: the list must not be empty',
    /^\$\.services\[0\]\.code: "0x64" is not a JSON value/,
    '$.services[0].probeAftr: unknown key; did you mean "probeAfter"?',
    /^\$\.services\[1\]\.probeMisses: must be a whole number/,
    '$.services[2].code: code 7 is already defined at $.services[1].code (line 5)',
    '$.services[3].name: duplicate key; first defined at line 7, column 41',
    /^\$\.services\[3\]\.resendAfter: resendCap \(30s\) must not be less than/,
  ]);
});

test('limits the number of reported syntax errors', () => {
  const problems = problemsOfText(`[${'"a" : ,\n'.repeat(500)}]`);
  assert.ok(problems.length >= 10 && problems.length <= 60, String(problems.length));
});
