import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { test } from 'node:test';
import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import { fillArguments } from '../../../dispatcher/dist/sources/process/command/arguments.js';
import { fillJson, fillPath, fillText } from '../../../dispatcher/dist/sources/process/templates.js';
import fc from '../support/fast-check.js';

const pieces = [
  '.',
  '..',
  '/',
  '\\',
  '?',
  '#',
  '&',
  '=',
  '@',
  ':',
  '%',
  '%2e',
  '%2F',
  '"',
  ',',
  '-',
  ' ',
  '\r\n',
  '\t',
];
const fields = ['{a}', '{b}', '{{a}}', '{$topics}', '{$id}', '$&', '\0', '\ud800', 'é', '／', 'x', '__proto__'];
const text = fc.oneof(
  fc.string({ unit: fc.constantFrom(...pieces, ...fields), maxLength: 5 }),
  fc.string({ unit: 'binary' }),
);
const value = fc.oneof({ arbitrary: text, weight: 6 }, fc.double(), fc.bigInt(), fc.jsonValue());

/** Checks a property for the params that a template accepts, and that the template accepts and refuses a fair share. */
async function forAllParams<T>(
  fill: (params: object) => T,
  check: (filled: T, a: unknown, b: unknown) => void,
): Promise<void> {
  const counts = { accepted: 0, refused: 0 };
  const property = fc.property(value, value, (a, b) => {
    let filled: T;
    try {
      filled = fill({ a, b });
    } catch (error) {
      assert.ok(error instanceof TrunklineError, String(error));
      counts.refused++;
      return;
    }
    counts.accepted++;
    check(filled, a, b);
  });
  await fc.assert(property, { numRuns: 3000 });
  assert.ok(counts.accepted > 1000 && counts.refused > 30, JSON.stringify(counts));
}

test('no param changes the origin, the path segments or the query names of a URL', async () => {
  await forAllParams(
    (params) => new URL(`https://api.example:8443${fillPath('/{a}/items/.{b}?x={a}&y=/{b}', params)}`),
    (url, a, b) => {
      assert.deepEqual([url.origin, url.username, url.hash], ['https://api.example:8443', '', '']);
      assert.deepEqual(url.pathname.split('/').map(decodeURIComponent), ['', `${a}`, 'items', `.${b}`]);
      assert.deepEqual(
        [...url.searchParams],
        [
          ['x', `${a}`],
          ['y', `/${b}`],
        ],
      );
      // A server that decodes the path before it resolves dot segments finds none either.
      assert.doesNotMatch(decodeURIComponent(url.pathname), /[/\\]\.\.?([/\\]|$)/);
    },
  );
});

test('no param changes the shape of a JSON message, and no value is read as a template', async () => {
  const template = {
    op: 'sub',
    args: [{ a: '{a}', both: '{a}:{b}', literal: '{{a}}' }],
    all: '{$topics}',
    id: '{$id}',
  };
  await forAllParams(
    (params) => writeJson(fillJson(template, params, { $topics: [fillText('{b}@x', params)], $id: 7 })),
    (json, a, b) => {
      assert.notEqual(typeof a, 'object');
      const expected = { op: 'sub', args: [{ a, both: `${a}:${b}`, literal: '{a}' }], all: [`${b}@x`], id: 7 };
      assert.equal(json, writeJson(expected));
    },
  );
});

test('no param becomes an option or a further argument of a command, or leaves its directory', async () => {
  await forAllParams(
    (params) => fillArguments(['-F', '{a}', 'logs/{b}'], params),
    (args) => {
      assert.equal(args.length, 3);
      assert.doesNotMatch(args[1]!, /^-\D/);
      assert.match(posix.resolve('/home', args[2]!), /^\/home\/logs(\/|$)/);
    },
  );
});

test('a param may start with "-" only if its placeholder follows "--"', () => {
  const template = ['{before}', '--', '{after}'];
  assert.deepEqual(fillArguments(template, { before: 'a', after: '-v' }), ['a', '--', '-v']);
  assert.throws(() => fillArguments(template, { before: '-v', after: 'a' }), { code: 'REFUSED' });
});
