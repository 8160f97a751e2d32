// Tables and recordings while their owner or their home changes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Served } from '@trunkline/publisher/core';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NODES = ['a', 'b', 'c'];
const SITES = [1, 2, 3, 4, 5, 6, 7, 8];

async function started(...services: object[]): Promise<ScriptedCluster> {
  const system = new ScriptedCluster(services);
  for (const node of NODES) await system.start(node);
  await system.wait(SETTLED);
  return system;
}

/** Opens a table per site. Returns a function that lists their distinct states. */
function view(system: ScriptedCluster, node: string): () => string[] {
  const { client } = system.client(node);
  const tables = SITES.map((site) => client.table(1, { site }));
  return () => [...new Set(tables.map((table) => `${table.status} ${[...table.values()].sort()}`))];
}

/** Connects a provider that sends only what the test tells it to. */
async function deploy(system: ScriptedCluster, nodes = NODES) {
  const all: Served[] = [];
  const process = system.provide(nodes, 1, (subscription) => void all.push(subscription));
  await system.wait(2000);
  const open = () => all.filter(({ signal }) => !signal.aborted);
  const send = (key: string, value?: unknown) => {
    for (const subscription of open()) subscription.respond(value, { key, removed: value === undefined });
  };
  return { process, all, open, send };
}

for (const change of ['redeployment', 'handover', 'crash']) {
  test(`all nodes have the same rows of a feed of changes after a ${change}`, async () => {
    const system = await started({ code: 1, keep: 'lastPerKey', loadWait: '0s' });
    const first = view(system, 'a');
    let provider = await deploy(system);
    for (const value of [1, 2, 3]) provider.send(`k${value}`, value);
    await system.wait(10_000);
    if (change === 'redeployment') provider.process.kill();
    else if (change === 'handover') await system.stop('c');
    else system.nodes.get('c')!.process.kill();
    await system.wait(2500);
    if (change === 'redeployment') provider = await deploy(system);
    const second = view(system, 'b');
    provider.send('k2');
    provider.send('k3', 4);
    await system.wait(10_000);
    assert.deepEqual([...first(), ...second()], ['live 1,4', 'live 1,4']);
  });
}

test('a cluster keeps the same rows as a single dispatcher when a new provider omits an unmarked key', async () => {
  for (const nodes of [['a'], NODES]) {
    const system = new ScriptedCluster([{ code: 1, keep: 'lastPerKey', loadWait: '0s' }], nodes.length === 1);
    for (const node of nodes) await system.start(node);
    await system.wait(SETTLED);
    const first = view(system, 'a');
    const before = await deploy(system, ['a']);
    for (const value of [1, 2, 3]) before.send(`k${value}`, value);
    await system.wait(10_000);
    before.process.kill();
    const after = await deploy(system, nodes.slice(-1));
    await system.world.until(30_000, 50, () => after.open().length === SITES.length);
    after.send('k2');
    after.send('k3', 4);
    await system.wait(10_000);
    const second = view(system, nodes.at(-1)!);
    await system.wait(5000);
    assert.deepEqual([...first(), ...second()], ['live 1,4', 'live 1,4'], nodes.join());
  }
});

test('a late end of keys deletes the rows that the owner has inherited', async () => {
  const system = await started({ code: 1, keep: 'lastPerKey', loadWait: '0s' });
  const first = view(system, 'a');
  const before = await deploy(system, ['c']);
  for (const value of [1, 2]) before.send(`k${value}`, value);
  await system.wait(10_000);
  await system.stop('c');
  const after = await deploy(system, ['b']);
  const second = view(system, 'b');
  await system.wait(10_000);
  assert.deepEqual(second(), ['live 1,2']);
  after.send('k2', 2);
  for (const subscription of after.open()) subscription.loaded();
  await system.wait(2000);
  assert.deepEqual([...first(), ...second()], ['live 2', 'live 2']);
});

const recorded = [
  { code: 1, record: { queue: 2, params: [{}] } },
  { code: 2, kind: 'queue', storage: 'memory' },
];
const unrecorded = ({ nodes }: ScriptedCluster, ...names: string[]) =>
  names.reduce((sum, name) => sum + nodes.get(name)!.dispatcher.core.counters.unrecorded, 0);

async function restartHome(system: ScriptedCluster): Promise<string[]> {
  const keys: string[] = [];
  await system.start('a');
  await system.wait(SETTLED);
  system.client('a').client.consume(2, { group: 'g' }, ({ key }) => void keys.push(key!));
  await system.wait(2000);
  return keys;
}

for (const end of ['stops', 'crashes']) {
  const endHome = async (system: ScriptedCluster) => {
    if (end === 'stops') await system.stop('a');
    else system.nodes.get('a')!.process.kill();
    await system.wait(20_000);
  };

  test(`a recording continues in order when its home ${end} and returns`, async () => {
    const system = await started(...recorded);
    const provider = await deploy(system, ['b']);
    await endHome(system);
    for (const key of 'xyz') {
      provider.send(key, 1);
      await system.wait(100);
    }
    assert.deepEqual(await restartHome(system), [...'xyz']);
    assert.deepEqual([provider.all.length, unrecorded(system, ...NODES)], [1, 0]);
  });

  test(`a remaining node reports it when a recording's home and owner ${end}`, async () => {
    const system = await started(...recorded);
    await deploy(system, ['a']);
    assert.equal(unrecorded(system, ...NODES), 0);
    await endHome(system);
    // A crash adds one for the node's buffer.
    assert.equal(unrecorded(system, 'b', 'c'), end === 'stops' ? 1 : 2);
  });

  test(`a new owner opens a recorded stream, also after it has ended, when its home ${end}`, async () => {
    const system = await started(...recorded);
    await deploy(system, ['a']);
    await endHome(system);
    const provider = await deploy(system, ['b']);
    provider.send('x', 1);
    provider.open()[0]!.end();
    await system.wait(2000);
    provider.send('y', 1);
    assert.deepEqual(await restartHome(system), [...'xy']);
  });
}

test('responses beyond the buffer for a missing home are counted, and reach subscribers', async () => {
  const system = await started(...recorded);
  const provider = await deploy(system, ['b']);
  let received = 0;
  system.client('b').client.subscribe(1, { params: {} }, () => void received++);
  await system.stop('a');
  for (let index = 0; index < 600; index++) {
    provider.send('k', new Uint8Array(30_000));
    await system.wait(10);
  }
  const lost = unrecorded(system, 'b');
  assert.ok(lost > 0 && lost < 60, `${lost} are unrecorded`);
  assert.equal(received, 600);
});

test('buffered responses are stored before those of the next owner', async () => {
  const system = await started(...recorded);
  const before = await deploy(system, ['b']);
  await system.stop('a');
  before.send('outdated', 1);
  await system.wait(100);
  before.process.kill();
  const after = await deploy(system, ['c']);
  after.send('current', 1);
  await system.wait(100);
  after.process.kill();
  (await deploy(system, ['b'])).send('newest', 1);
  assert.deepEqual(await restartHome(system), ['outdated', 'current', 'newest']);
});

test('an owner that has lost only NATS does not go on recording beside its successor', async () => {
  const system = new ScriptedCluster(recorded);
  system.alone = 'keep';
  for (const node of NODES) await system.start(node);
  await system.wait(SETTLED);
  const provider = await deploy(system, ['b']);
  assert.equal(provider.open().length, 1);
  system.log.cut('b');
  await system.wait(20_000);
  assert.equal(provider.open().length, 0);
});

test('a value is stale at once if it moves because its last provider has left', async () => {
  const system = await started({ code: 1, keep: 'last' });
  const { publisher } = system.publisher('b');
  publisher.provide(1, (request) => request.respond(1));
  await system.wait(2000);
  const { client } = system.client('a');
  const values = SITES.map((site) => record(client.subscribe(1, { params: { site } })));
  await system.wait(2000);
  assert.deepEqual(new Set(values.map((events) => events.at(-1))), new Set(['1']));
  // The lease of the owner overtakes its report of the outage.
  for (const wire of system.network.wires) if (wire.dialler.name === 'a') wire.toDialler.spike = 200;
  void publisher.close();
  await system.wait(100);
  const moved = values.filter((events) => events.includes('gap 0 history'));
  assert.notEqual(moved.length, 0);
  for (const events of moved) assert.match(events.join(), /stale/);
});
