import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ConfigurationError, parseConfiguration } from '@trunkline/dispatcher/internal';

const fixtures = fileURLToPath(new URL('../../../fixtures/tls', import.meta.url));

const parse = (more: object) =>
  parseConfiguration(
    new TextEncoder().encode(JSON.stringify({ listen: ['tcp://127.0.0.1:7400'], services: [], ...more })),
    { baseDirectory: fixtures, readKeyFile: (path) => readFileSync(path, 'utf8') },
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

const tls = { certificateFile: 'one.pem', keyFile: 'one.key' };

test("an empty amqp section uses RabbitMQ's default ports", () => {
  assert.equal(parse({}).amqp, undefined);
  assert.deepEqual(parse({ amqp: {} }).amqp, {
    address: 'localhost:5672',
    ifTaken: 'fail',
    codes: { from: 3_000_000_000, to: 3_999_999_999 },
    tls: undefined,
  });
  const { address, clientCertificates } = parse({ amqp: { tls } }).amqp!.tls!;
  assert.deepEqual([address, clientCertificates], ['localhost:5671', undefined]);
});

test('reports invalid AMQP listener settings at their JSON paths', () => {
  const cases: [object, RegExp][] = [
    [{ address: '5672' }, /\$\.amqp\.address: must be HOST:PORT/],
    [
      { address: '*:5672' },
      /\$\.amqp\.address: other machines can reach this address without authentication: set "access" or "tokens"/,
    ],
    [{ address: '127.0.0.1:7400' }, /\$\.amqp\.address: this address is already used by \$\.listen\[0\]/],
    [{ codes: '20-10' }, /\$\.amqp\.codes: the range ends before it starts; did you mean "10-20"\?/],
    [{ tls: { ...tls, address: 'localhost:5672' } }, /\$\.amqp\.tls\.address: this address is already used/],
    [{ tls: { ...tls, keyFile: 'two.key' } }, /\$\.amqp\.tls\.keyFile: the private key does not match/],
    [{ tls: { ...tls, clientCaFile: 'one.key' } }, /\$\.amqp\.tls\.clientCaFile: the file contains no PEM certificate/],
    [{ tls: {} }, /\$\.amqp\.tls: the required key "certificateFile" is missing/],
  ];
  for (const [amqp, message] of cases) assert.match(problemOf({ amqp }), message, JSON.stringify(amqp));
  assert.equal(problemOf({ amqp: { address: '*:5672' }, tokens: ['secret'] }), '');
});

test('parses and validates the virtual host permissions of roles', () => {
  const role = (amqp: unknown) => ({ access: { roles: { one: { amqp } } } });
  const allowed = (amqp: unknown) => parse(role(amqp)).access!.roles[0]!.amqp;
  assert.equal(allowed('all'), 'all');
  assert.deepEqual(allowed({ '/': 'all', tests: { read: '^t' } }), [
    { vhost: '/', configure: '.*', write: '.*', read: '.*' },
    { vhost: 'tests', configure: '', write: '', read: '^t' },
  ]);
  assert.match(problemOf(role({ '/': { read: '(' } })), /\$\.access\.roles\.one\.amqp\["?\/"?\]\.read: /);
  const certificates = [{ name: 'a', role: 'two' }];
  const other = { access: { roles: { one: {} }, certificates } };
  assert.match(problemOf(other), /\$\.access\.certificates\[0\]\.role: unknown role "two"/);
});
