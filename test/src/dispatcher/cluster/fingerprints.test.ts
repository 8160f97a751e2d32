// During a rolling upgrade, nodes of different minor versions compare hashes of their configurations.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fingerprintsOf } from '../../../../dispatcher/dist/cluster/fingerprints.js';
import { queueOptions } from '../../../../dispatcher/dist/options/tables/queues.js';
import { serviceOptions } from '../../../../dispatcher/dist/options/tables/streams.js';
import { duration } from '../../../../dispatcher/dist/options/values.js';
import type { Configuration } from '../../../../dispatcher/dist/routing/configuration.js';
import { QueueHomes } from '../../../../dispatcher/dist/routing/queue-homes.js';
import { ScriptedCluster, SETTLED } from '../../sim/scripted-cluster.js';
import { parse } from '../config/helpers.js';

const file = {
  listen: ['tcp://127.0.0.1:7400'],
  dataDirectory: 'data',
  tokens: ['secret-secret-secret'],
  cluster: { name: 'test', node: 'a', nats: ['nats://127.0.0.1:4222'], home: ['a', 'b'], replicas: 1 },
  sources: { api: { http: 'https://api.example', budget: '60/1h' } },
  services: [
    { code: 1 },
    { code: 6, upstream: 'each' },
    {
      code: 2,
      staleAfter: '1s',
      cache: '1s',
      deadline: '1h',
      retry: true,
      params: {},
      record: { queue: 4, params: 'active' },
      keep: 'lastPerKey',
    },
    { code: 3, source: { name: 'api', path: '/x', every: '1m' } },
    { code: 5, kind: 'queue', storage: 'memory', home: 'c' },
    {
      code: 4,
      kind: 'queue',
      maxDeliveries: 3,
      retry: { immediateRetries: 2, initialDelay: '100ms', maxDelay: '1m' },
      amqp: 'jobs',
    },
  ],
  access: {
    roles: { a: { subscribe: [1], filter: 'true', restrict: { '1': 'true' }, amqp: { '/': 'all' }, admin: ['view'] } },
    tokens: [{ role: 'a', name: 'n', sha256: 'a'.repeat(64) }],
    jwt: { issuer: 'https://id.example', audience: 'x', roles: ['a'] },
    anonymous: 'a',
  },
};

const hashesOf = (configuration: Configuration) => fingerprintsOf(configuration, new QueueHomes(configuration).text);

test('an unchanged file keeps its fingerprints within a major version (see "Adding features" in CONTRIBUTING.md)', () => {
  const expected = [
    [['a', 'b'], '4157641d'],
    [['a'], 'be929ed5'],
    ['a', 'be929ed5'],
  ] as const;
  for (const [home, table] of expected) {
    const hashes = hashesOf(parse({ ...file, cluster: { ...file.cluster, home } }));
    assert.deepEqual(hashes, { table, access: '362cb531', queues: 'f2f4d726' });
  }
});

test('a new option changes a fingerprint only if it differs from its default', (t) => {
  const configuration = parse(file);
  const before = hashesOf(configuration);
  for (const table of [queueOptions, serviceOptions]) {
    Object.assign(table, { added: duration('').default('1s') });
    t.after(() => Reflect.deleteProperty(table, 'added'));
  }
  const withValue = (added: number) =>
    hashesOf({
      ...configuration,
      services: configuration.services.map((service) => ({ ...service, added })),
      queues: configuration.queues.map((queue) => ({ ...queue, options: { added, ...queue.options } })),
    });
  assert.deepEqual(withValue(1000), before);
  assert.notEqual(withValue(2000).table, before.table);
  assert.notEqual(withValue(2000).queues, before.queues);
});

test('a node that has reloaded a file has the fingerprint of one that has started with it', async () => {
  const services = [{ code: 2 }];
  const system = new ScriptedCluster(services);
  await system.start('a');
  services.unshift({ code: 1 });
  system.reload('a', services);
  await system.start('b');
  await system.wait(SETTLED);
  assert.equal(system.log.newest('a')!.lease!.table, system.log.newest('b')!.lease!.table);
});

test('the fingerprint of the sources covers their requests, but neither credentials nor notation', (t) => {
  const hashOf = (api: object = {}, source: object = {}) =>
    parse({
      ...file,
      sources: { api: { ...file.sources.api, ...api } },
      services: [{ code: 3, source: { name: 'api', path: '/x', every: '1m', ...source } }],
      access: undefined,
    }).sourcesHash;
  assert.equal(hashOf(), '1bfb0c22');
  assert.equal(hashOf({ timeout: '10s', headers: { 'x-api-key': 'secret' } }, { every: '60s' }), hashOf());
  const changed = [
    hashOf(),
    hashOf({ http: 'https://other.example' }),
    hashOf({ query: { units: 'metric' } }),
    hashOf({}, { path: '/y' }),
  ];
  assert.equal(new Set(changed).size, changed.length);
  t.after(() => delete process.env.SOURCE_KEY);
  const [one, two] = ['one', 'two'].map((key) => {
    process.env.SOURCE_KEY = key;
    return hashOf({ http: `https://api.example/\${SOURCE_KEY}`, query: { key: `\${SOURCE_KEY}` } });
  });
  assert.equal(one, two);
});
