import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ConfigurationError, diffConfigurations, parseConfiguration } from '@trunkline/dispatcher/internal';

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

const least = { name: 'prod', node: 'a', nats: ['nats://n1:4222'] };

test('a cluster section requires name, node and nats, and has defaults for the rest', () => {
  assert.equal(parse({}).cluster, undefined);
  const { lease, grace, alone, replicas, address } = parse({ cluster: least }).cluster!;
  assert.deepEqual([lease, grace, alone, replicas, address], [10_000, 1000, 'keep', 1, undefined]);
  const nats = ['nats://u:p@n1:4222', 'nats://u:p@n2:4222', 'tls://u:p@n3'];
  assert.equal(parse({ cluster: { ...least, nats } }).cluster!.replicas, 3);
});

test('reports invalid cluster settings at their JSON paths', () => {
  const [home, queue] = [
    { ...least, home: 'a' },
    { code: 1, kind: 'queue', storage: 'memory' },
  ];
  const cases: [object, RegExp][] = [
    [{ cluster: { ...least, nats: ['nats://u:100%sure@n1:4222'] } }, /nats\[0\]: write "%" as "%25"/],
    [{ cluster: { ...least, lease: '7s' } }, /\$\.cluster\.lease: .*at least 4 times session\.heartbeat \(2s\)/],
    [{ cluster: least, session: { heartbeat: '3s' } }, /\$\.cluster\.name: the lease \(10s\) must be at least/],
    [
      { cluster: { ...least, grace: '10s' } },
      /\$\.cluster\.grace: the grace period \(10s\) must be shorter than the lease/,
    ],
    [{ cluster: { ...least, node: 'a.b' } }, /\$\.cluster\.node: must be a name of letters/],
    [{ cluster: { ...least, nats: [] } }, /\$\.cluster\.nats/],
    [{ cluster: { ...least, nats: ['n1:4222'] } }, /\$\.cluster\.nats\[0\]: must be an address such as "nats:/],
    [
      { cluster: { ...least, nats: ['nats://u:p@n1', 'nats://n2'] } },
      /\$\.cluster\.nats\[1\]: all NATS addresses must have the same/,
    ],
    [{ cluster: { ...least, address: 'tcp://*:7400' } }, /\$\.cluster\.address: .*host \* is for listening only/],
    [{ cluster: { ...least, credentialsFile: 'none.creds' } }, /\$\.cluster\.credentialsFile: .*none\.creds/],
    [{ cluster: { ...least, tls: { keyFile: 'one.key' } } }, /\$\.cluster\.tls: .*must be set together/],
    [{ cluster: least, services: [queue] }, /\$\.services\[0\]: this queue needs a home node: set its "home"/],
    [{ cluster: least, amqp: {} }, /\$\.amqp: AMQP queues need a home node/],
    [
      { cluster: home, services: [queue, { ...queue, code: 2, home: 'b', deadLetter: 1 }] },
      /deadLetter: the dead letter queue has the home node a/,
    ],
    [{ cluster: home, services: [{ ...queue, home: 'b', amqp: 'jobs' }] }, /home: .*must have the home node a/],
    [{ cluster: home, services: [queue, { code: 2, upstream: 'each', record: 1 }] }, /record: .*its own copy/],
    [{ cluster: { name: 'prod', node: 'a' } }, /\$\.cluster/],
  ];
  for (const [more, expected] of cases) assert.match(problemOf(more), expected);
});

test('changing the cluster section requires a restart', () => {
  const [before, after] = [parse({ cluster: least }), parse({ cluster: { ...least, node: 'b' } })];
  assert.deepEqual(diffConfigurations(before, after).restart, ['cluster']);
  assert.equal(diffConfigurations(before, parse({ cluster: least })).unchanged, true);
});
