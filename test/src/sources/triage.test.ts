import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { Triage } from '../../../dispatcher/dist/sources/process/triage.js';
import { RecordingSubscription } from './simulated-api.js';
import { SimulatedClients } from './simulated-clients.js';

test('clients that leave together are an overload only if that keeps happening', () => {
  const runner = new SimulatedClients();
  const { context } = runner;
  const triage = new Triage<object>(new Set(), { context, statistics: new SourceStatistics('api', context) }, '');
  triage.add({}, [new RecordingSubscription().outlet()]);
  for (let round = 1; round <= 8; round++) {
    const outlets = Array.from({ length: 20 }, () => new RecordingSubscription().outlet());
    for (const outlet of outlets) triage.add(outlet, [outlet]);
    runner.now += 1000;
    for (const outlet of outlets) triage.start(outlet);
    for (const outlet of outlets) outlet.onDeserted!(true);
    assert.equal(triage.isOverloaded, round === 8);
  }
});
