import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigurationError, parseConfiguration } from '@trunkline/dispatcher/internal';

const parse = (more: object) =>
  parseConfiguration(
    new TextEncoder().encode(JSON.stringify({ listen: ['tcp://127.0.0.1:7400'], services: [], ...more })),
    { baseDirectory: '/' },
  ).configuration;

function problemOf(more: object): string {
  try {
    parse(more);
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    return error.problems.map(({ path, message }) => `${path}: ${message}`).join('\n');
  }
  return '';
}

test('accepts the HTTP listener as an address or as an object with options', () => {
  const defaults = { hosts: [], origins: [], linger: 10_000, ifTaken: 'fail' };
  assert.equal(parse({}).http, undefined);
  assert.deepEqual(parse({ http: '127.0.0.1:7480' }).http, { address: '127.0.0.1:7480', ...defaults });
  const more = { address: '[::1]:0', hosts: ['a.example.com', 'b:80'], origins: ['https://a.example.com'] };
  assert.deepEqual(parse({ http: more }).http, { ...defaults, ...more });
});

test('rejects a non-loopback HTTP listener without authentication, and suggests a fix', () => {
  for (const address of ['*:7480', '0.0.0.0:7480', '192.168.1.5:7480', 'example.com:7480', '[2001:db8::1]:7480']) {
    const problem = problemOf({ http: address });
    assert.match(
      problem,
      /^\$\.http: other machines can reach this address without authentication: set "access" or "tokens"/,
      address,
    );
    assert.match(problemOf({ http: { address } }), /^\$\.http\.address: other machines can reach this address/);
    assert.equal(problemOf({ http: address, tokens: ['secret'] }), '');
  }
  for (const address of ['127.0.0.1:7480', 'localhost:7480', '[::1]:7480', '127.0.1.1:1']) {
    assert.equal(problemOf({ http: address }), '', address);
  }
});

test('reports invalid HTTP listener settings at their JSON paths', () => {
  const cases: [unknown, RegExp][] = [
    ['7480', /\$\.http: must be HOST:PORT such as "127.0.0.1:7480"/],
    ['http://127.0.0.1:7480', /\$\.http: must be HOST:PORT/],
    ['127.0.0.1:99999', /\$\.http: .*99999/],
    ['127.0.0.1:7400', /\$\.http: this address is already used by \$\.listen\[0\]/],
    [{ address: '127.0.0.1:1', host: [] }, /\$\.http\.host: unknown key.*hosts/],
    [{ address: '127.0.0.1:1', origins: ['example.com'] }, /\$\.http\.origins\[0\]: must be an origin such as/],
    [{ hosts: [] }, /\$\.http: the required key "address" is missing/],
  ];
  for (const [http, message] of cases) assert.match(problemOf({ http }), message, JSON.stringify(http));
});
