import assert from 'node:assert/strict';
import { test } from 'node:test';
import { drawTicket, Line } from '../../../dispatcher/dist/sources/process/line.js';
import { FairQueue } from '../../../dispatcher/dist/sources/process/poll/fair-queue.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { Triage } from '../../../dispatcher/dist/sources/process/triage.js';
import { RecordingSubscription } from './simulated-api.js';
import { SimulatedClients } from './simulated-clients.js';

test('clients that leave together are an overload only if that keeps happening', () => {
  const runner = new SimulatedClients();
  const { context } = runner;
  const triage = new Triage<object>(new Line(), { context, statistics: new SourceStatistics('api', context) }, '');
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

test('items return to their places in the order of arrival', () => {
  const line = new Line<string>();
  line.add('a');
  const [b, c] = [drawTicket(), drawTicket()];
  line.add('d');
  line.add('b', b);
  line.add('c', c);
  assert.deepEqual([...line], ['a', 'b', 'c', 'd']);
});

test('items that return go first within the turns of their user', () => {
  const queue = new FairQueue<string>();
  const [a1, a2] = [drawTicket(), drawTicket()];
  queue.set('a3', [1, 1]);
  queue.set('b1', [2, 2]);
  queue.set('b2', [2, 2]);
  queue.set('a1', [1, 1], a1);
  queue.set('a2', [1, 1], a2);
  assert.deepEqual(
    Array.from({ length: 5 }, () => queue.take()),
    ['a1', 'b1', 'a2', 'b2', 'a3'],
  );
});
