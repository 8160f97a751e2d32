import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeBody, MessageEncoder, silentLog } from '@trunkline/proto/internal';

class Point {
  x = 1;
  readonly move = () => this.x++;
}

class Secretive {
  readonly #x = 1;
  get x(): number {
    return this.#x;
  }
}

test('a body that JSON would distort is rejected, at any depth', () => {
  const values = [
    new Blob(['a']),
    new Map([['a', 1]]),
    new Set([1]),
    new WeakMap(),
    new ReadableStream(),
    new URLSearchParams('a=1'),
    new Error('a'),
    new Date(Number.NaN),
    new Secretive(),
    /a/,
    Promise.resolve(1),
    (async function* () {})(),
    [1].values(),
    Number.NaN,
    Number.NEGATIVE_INFINITY,
    Symbol('a'),
  ];
  for (const value of values) {
    for (const body of [value, { value }, [1n, [value]], Object.assign(new Point(), { value })])
      assert.throws(() => encodeBody(body), { code: 'BODY_INVALID' }, String(value));
  }
  assert.throws(() => encodeBody({ files: [new Uint8Array(1)] }), { message: /at \/files\/0 is a Uint8Array/ });
  assert.throws(() => encodeBody([() => {}]), { code: 'BODY_INVALID' });
});

test('plain data, class instances and objects with toJSON are encoded', () => {
  const map = Object.assign(new Map(), { toJSON: () => 'map' });
  const body = [{}, Object.create(null), new Point(), new (class {})(), new Date(0), map, { a: undefined }, null, 2n];
  const text = new TextDecoder().decode(encodeBody(body).bytes);
  assert.equal(text, '[{},{},{"x":1},{},"1970-01-01T00:00:00.000Z","map",{},null,2]');
});

test('a sender with a log is warned once about a minor loss, which does not hide another loss', () => {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message) };
  const encode = (body: unknown) => new MessageEncoder().encode(body, {}, log);
  const minor = [
    { average: Number.NaN },
    [new Date(Number.NaN)],
    Object.assign(new Error('a'), { code: 1 }),
    Object.assign(new Point(), { seen: new Set() }),
  ];
  for (const body of [...minor, ...minor]) assert.equal(encode(body), JSON.stringify(body).length);
  assert.deepEqual(
    warnings.map((text) => text.split(',')[0]),
    ['at /average is NaN', 'at /0 is an invalid Date', 'is an Error', 'at /seen is a Set'].map(
      (text) => `the body ${text}`,
    ),
  );
  for (const body of [[Number.NaN, new Set()], { a: Number.NaN, b: new Map() }, new Error('a')])
    assert.throws(() => encode(body), { code: 'BODY_INVALID' });
});
