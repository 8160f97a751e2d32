import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';

const nats = ['nats://n1:4222', 'nats://n2:4222', 'nats://n3:4222'];

function parse(cluster: object, more: object = {}) {
  const root = {
    listen: ['tcp://127.0.0.1:7400'],
    dataDirectory: 'data',
    services: [],
    ...more,
    cluster: { name: 'x', node: 'a', nats, home: ['a', 'b'], ...cluster },
  };
  return parseConfiguration(new TextEncoder().encode(JSON.stringify(root)), { baseDirectory: '/' }).configuration
    .cluster!;
}

test('a list in cluster.home enables replication, and a single name does not', () => {
  const { homes, replicas, maxLogBytes } = parse({ maxLogBytes: '8GiB' });
  assert.deepEqual([homes, replicas, maxLogBytes], [['a', 'b'], 3, 8 * 2 ** 30]);
  assert.equal(parse({ home: 'a' }).homes, undefined);
  assert.equal(parse({ nats: [nats[0]], replicas: 1 }).replicas, 1);
  assert.equal(
    parse(
      { node: 'c' },
      { dataDirectory: undefined, services: [{ code: 1, kind: 'queue', storage: 'memory', home: 'd' }] },
    ).node,
    'c',
  );
});

const mistakes: readonly (readonly [what: string, cluster: object, more: object, error: RegExp])[] = [
  ['one NATS server', { nats: [nats[0]] }, {}, /need three NATS servers/],
  ['two replicas', { replicas: 2 }, {}, /need three NATS servers/],
  ['no data directory', {}, { dataDirectory: undefined }, /needs a "dataDirectory"/],
  ['an empty list', { home: [] }, {}, /must not be empty/],
  ['a repeated node', { home: ['a', 'a'] }, {}, /duplicate value/],
  ['an invalid node name', { home: ['a', 'b|c'] }, {}, /cluster\.home\[1\]: must be a name/],
  [
    'a queue of its own on a listed node',
    {},
    { services: [{ code: 1, kind: 'queue', home: 'b' }] },
    /node b is listed/,
  ],
  ['a small log', { maxLogBytes: '1MiB' }, {}, /at least 64MiB/],
  ['a log size but a single home', { home: 'a', maxLogBytes: '1GiB' }, {}, /only if "cluster.home" is a list/],
];
for (const [what, cluster, more, error] of mistakes) {
  test(`replication is rejected with ${what}`, () => assert.throws(() => parse(cluster, more), error));
}
