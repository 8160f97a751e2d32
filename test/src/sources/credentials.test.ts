import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';

function parse(source: object, environment: Record<string, string> = {}) {
  const input = {
    listen: ['tcp://127.0.0.1:0'],
    sources: { api: { budget: '1/1s', ...source } },
    services: [{ code: 1, source: { name: 'api', path: '/', every: '1h' } }],
  };
  return parseConfiguration(new TextEncoder().encode(JSON.stringify(input)), { baseDirectory: '/', environment });
}

const WITH_PASSWORD = `https://user:\${PASSWORD}@api.example`;

test('a password that makes its URL invalid is named as the cause, and is not shown', () => {
  for (const PASSWORD of ['top/secret', 'top#secret', 'top?secret']) {
    const isRight = ({ message }: Error) =>
      /in a user name or password, write/.test(message) && !/secret/.test(message);
    assert.throws(() => parse({ http: WITH_PASSWORD }, { PASSWORD }), isRight);
    assert.throws(() => parse({ http: 'https://api.example', oauth: { url: WITH_PASSWORD } }, { PASSWORD }), isRight);
  }
  assert.throws(() => parse({ http: 'https://api.example:port' }), /valid host and port/);
});

test('a password that changes the host of its URL is an error', () => {
  for (const PASSWORD of ['2027/abcdef', '/abcdef', '2027?abcdef', 'a@b/cdef']) {
    const isRight = ({ message }: Error) =>
      /the value of \$\{PASSWORD\} changes the host/.test(message) && !/cdef/.test(message);
    assert.throws(() => parse({ http: WITH_PASSWORD }, { PASSWORD }), isRight);
    assert.throws(() => parse({ http: 'https://api.example', oauth: { url: WITH_PASSWORD } }, { PASSWORD }), isRight);
  }
  assert.deepEqual(parse({ http: WITH_PASSWORD }, { PASSWORD: '2027%2Fabcdef' }).warnings, []);
  assert.deepEqual(parse({ http: `https://api.example:8443/\${PASSWORD}/@scope` }, { PASSWORD: 'a/b' }).warnings, []);
});

test('a header that names a format is no secret', () => {
  const headers = { 'Content-Type': 'application/json', Accept: 'text/csv', 'X-Key': 'the-key' };
  const { sources } = parse({
    http: 'https://api.example',
    headers,
    oauth: { url: 'https://api.example', headers },
  }).configuration;
  assert.deepEqual(sources!.secrets, ['the-key']);
});
