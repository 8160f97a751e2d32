// The term selects one of 2^21 - 1 blocks of sequence numbers. When they run out, the streams get new epochs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Term } from '../../../dispatcher/dist/cluster/membership/term.js';
import { leaseOf } from '../cluster/fixtures.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NODES = ['a', 'b', 'c'];
const LAST_BLOCK = 2 ** 21 - 1;

test('the block equals the term throughout the first era', () => {
  const term = new Term();
  const at = (value: number) => {
    term.advance(value);
    return [term.era, term.block];
  };
  assert.deepEqual([0, 7, 3, LAST_BLOCK].map(at), [
    [0, 0],
    [0, 7],
    [0, 7],
    [0, LAST_BLOCK],
  ]);
  assert.equal(term.raiseTo(LAST_BLOCK + 1), true);
  assert.deepEqual([term.era, term.block], [0, LAST_BLOCK]);
  assert.deepEqual([0, 2 * LAST_BLOCK + 5].map(at), [
    [1, 1],
    [2, 5],
  ]);
});

/** Starts a cluster a few terms before the last block. Service 1 responds once a second. */
async function nearTheEnd(providerNodes: readonly string[]) {
  const system = new ScriptedCluster([{ code: 1 }, { code: 2 }]);
  for (const node of NODES) await system.start(node);
  system.provide(providerNodes, 1, async (subscription) => {
    for (; !subscription.signal.aborted; await system.sleep(1000)) subscription.respond('x');
  });
  const clients = NODES.map((node) => system.client(node).client);
  await system.wait(SETTLED);
  const { history } = system.log.newest('a')!.lease!;
  const announce = (term: number) => {
    const lease = leaseOf('former', { history, term, share: 0, addresses: [], duration: 1e6 });
    system.log.append('former', lease, system.log.newest('former')?.revision ?? 0);
  };
  system.log.members('former', system.client('a').process);
  announce(LAST_BLOCK - 5);
  await system.wait(100);
  const assertFlowing = async (streams: string[][]) => {
    await system.wait(2 * SETTLED);
    const lengths = streams.map(({ length }) => length);
    await system.wait(1500);
    for (const [index, events] of streams.entries())
      assert.deepEqual(new Set(events.slice(lengths[index])), new Set('x'), events.join());
  };
  return { system, clients, announce, assertFlowing };
}

test('streams continue with a gap when restarts of a provider exhaust the term', async () => {
  const { system, clients, assertFlowing } = await nearTheEnd(NODES);
  const subscribe = (id: number) => clients.map((client) => record(client.subscribe(1, { params: { id } })));
  const early = [1, 2, 3].flatMap(subscribe);
  await system.wait(500);
  for (let run = 0; run < 2; run++) {
    const job = system.provide(NODES, 2, () => {});
    await system.wait(300);
    job.kill();
    await system.wait(300);
  }
  await assertFlowing([...early, ...[4, 5, 6].flatMap(subscribe)]);
  for (const events of early) assert.ok(events.includes('gap 0 history lost'), events.join());
});

test('a request that is pending when its node begins a new era before the owner is numbered in that era', async () => {
  const { system, clients, announce, assertFlowing } = await nearTheEnd(['b']);
  system.log.cut('b');
  const streams: string[][] = [];
  for (let id = 0; id < 12; id++, await system.wait(1)) {
    streams.push(record(clients[0]!.subscribe(1, { params: { id } })));
    if (id === 2) announce(LAST_BLOCK + 1);
  }
  await system.wait(50);
  system.log.restore('b');
  await assertFlowing(streams);
});
