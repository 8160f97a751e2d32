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

test('a password that changes the host of its URL causes a warning', () => {
  const warningsOf = (http: string, PASSWORD: string) =>
    parse({ http }, { PASSWORD })
      .warnings.map(({ message }) => message)
      .filter((message) => message.includes('changes the host'));
  for (const password of ['2027/abcdef', '/abcdef', '2027?abcdef', 'a@b/cdef'])
    assert.match(warningsOf(WITH_PASSWORD, password).join(), /^the value of \$\{PASSWORD\} changes the host/);
  assert.deepEqual(warningsOf(WITH_PASSWORD, '2027%2Fabcdef'), []);
  assert.deepEqual(warningsOf(`https://api.example:8443/\${PASSWORD}/@scope`, 'a/b'), []);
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
