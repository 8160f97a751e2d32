import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fingerprintsOf } from '../../../../dispatcher/dist/cluster/fingerprints.js';
import { read } from '../../docs/repository.js';
import { load } from './helpers.js';

test('a file of format 1 keeps its meaning, and with it the hashes that cluster nodes compare', () => {
  const texts = { 'shop.json': read('test/fixtures/contract-1/contract.json') };
  const { configuration, warnings } = load({}, { texts });
  const names = [...configuration.services, ...configuration.queues].map(({ name }) => name);
  assert.deepEqual(names.sort().join(' '), 'inbox mail orders place price quote ship ship-dead-letters trades');
  assert.deepEqual(warnings, []);
  const { retry } = configuration.queues.find(({ name }) => name === 'mail')!.options;
  assert.deepEqual(retry, { immediateRetries: 0, initialDelay: 5000, factor: 2, maxDelay: 3_600_000, jitter: 0.2 });
  const { table, queues } = fingerprintsOf(configuration, '');
  assert.deepEqual({ table, queues }, { table: '3247df77', queues: 'a4a422bd' });
});
