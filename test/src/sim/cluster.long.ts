// Runs many seeds of the cluster simulation: `CLUSTER_SEEDS=2000 npm run test:long -- sim/cluster`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterSimulation, type ClusterTerms } from './cluster.js';

const SEEDS = Number(process.env.CLUSTER_SEEDS ?? 300);
const kinds: ClusterTerms[] = [{}, { wipes: true }, { slow: true }, { alone: 'keep' }, { slow: true, alone: 'keep' }];

for (const terms of kinds) {
  test(`a cluster with ${JSON.stringify(terms)} passes ${SEEDS} seeds`, async () => {
    const failures: string[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      await new ClusterSimulation(seed, terms)
        .run()
        .then((messages) => assert.ok(messages > 100, `delivered ${messages} messages`))
        .catch(({ message }) => failures.push(`seed ${seed}: ${message}`));
    }
    assert.deepEqual(failures, []);
  });
}
