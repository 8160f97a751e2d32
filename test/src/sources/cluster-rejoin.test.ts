import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { silentLog } from '@trunkline/proto/internal';
import type { SourceIo } from '../../../dispatcher/dist/sources/process/io.js';
import { limits } from '../sim/scenario.js';
import { ScriptedCluster, SETTLED } from '../sim/scripted-cluster.js';
import { configure } from '../support/memory-dispatcher.js';
import { SimProcess } from '../support/simulated-runtime.js';
import { seedGlobals } from './contract/determinism.js';
import { Pipe } from './contract/upstream/pipe.js';

const SOURCE = { name: 'api', path: '/rates', every: '24h' };
const CACHED = { cache: '1h', deadline: '1h' };

/** A daily poll in a cluster of three nodes. The first of `runners` is active. */
async function start(t: TestContext, runners: string, { saveResults = true, isConfigured = true } = {}) {
  const sources = { api: { http: 'http://127.0.0.1:1', budget: '100/1d', burst: 50, saveResults } };
  const system = new ScriptedCluster([{ code: 1, ...(isConfigured ? { keep: 'last', source: SOURCE } : CACHED) }]);
  const { world } = system;
  t.after(seedGlobals(world));
  system.alone = 'keep';
  for (const node of 'abc') await system.start(node, isConfigured ? { sources } : {});
  await system.wait(SETTLED);
  const api = { rate: 1, polls: 0 };
  const transport: SourceIo['transport'] = async () => {
    api.polls++;
    const chunks = new Pipe();
    chunks.write(String(api.rate));
    chunks.end();
    return { status: 200, header: () => null, chunks };
  };
  const definition = configure([{ code: 1, source: SOURCE }], { sources }).sources!;
  for (const node of runners) {
    const { timers } = new SimProcess(world, `runner ${node}`, limits);
    const simulated = { clock: world.clock, timers, io: { transport } as SourceIo };
    new SourceRunner(system.publisher(node).publisher, silentLog, simulated).update(definition);
    await system.wait(SETTLED);
  }
  const { client } = system.client('c');
  let value = '';
  const subscription = client.subscribe(1);
  subscription.on('message', (message) => {
    value = message.text();
  });
  await system.wait(SETTLED);
  const invalidate = async () => {
    api.rate++;
    const answer = client.request(0, { params: { do: 'invalidate', code: 1 } });
    await system.wait(SETTLED);
    await answer;
  };
  const evict = async (node: string, meanwhile?: () => Promise<void>) => {
    system.cutOff(node);
    await system.wait(SETTLED);
    await meanwhile?.();
    system.log.restore(node);
    for (const other of 'abc') system.network.unblock(node, other, true);
    await system.wait(5 * SETTLED);
  };
  return { system, api, invalidate, evict, shown: () => `${subscription.state} ${value}` };
}

for (const node of 'ab') {
  test(`saved results outlast the rejoin of the ${node === 'a' ? 'active' : 'standby'} runner's node`, async (t) => {
    const { system, api, evict, shown } = await start(t, 'ab');
    await evict(node);
    await system.stop('a');
    await system.wait(5 * SETTLED);
    assert.deepEqual([shown(), api.polls], ['live 1', 1]);
  });
}

test('a reload of the leases at every node costs no poll, even without saved results', async (t) => {
  const { system, api, shown } = await start(t, 'a', { saveResults: false });
  system.log.loseWatches();
  await system.wait(5 * SETTLED);
  assert.deepEqual([shown(), api.polls], ['live 1', 1]);
});

for (const saveResults of [true, false]) {
  test(`a node applies each invalidation that it has missed, once (saveResults: ${saveResults})`, async (t) => {
    const { api, invalidate, evict, shown } = await start(t, 'a', { saveResults });
    await invalidate();
    await evict('a', invalidate);
    assert.deepEqual([shown(), api.polls], ['live 3', 3]);
    await evict('a', invalidate);
    assert.deepEqual([shown(), api.polls], ['live 4', 4]);
    await evict('a');
    assert.deepEqual([shown(), api.polls], ['live 4', 4]);
  });
}

test('a node applies a missed invalidation of a cache whose source the others did not know', async (t) => {
  const { invalidate, evict, shown } = await start(t, 'a', { isConfigured: false });
  await evict('a', invalidate);
  assert.equal(shown(), 'live 2');
});

test('frequent invalidations write one record', async (t) => {
  const { system, invalidate } = await start(t, 'a');
  for (let count = 0; count < 3; count++) await invalidate();
  assert.equal(system.log.entries.filter(({ record }) => record?.id === 'invalidated-1').length, 1);
});
