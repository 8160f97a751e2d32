// A subscriber that returns with a value gets the current one, or is stale.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { push } from '@trunkline/publisher/core';
import { relayTo } from '../support/memory-relays.js';
import { pushed } from '../support/pushed.js';
import { addressOf, record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const PUSHED = { code: 1, ...pushed, keep: 'last' };
const PROVIDED = { code: 1, keep: 'last' };
const EDGE = { code: 1, providers: [relayTo(addressOf('a'))] };
const DOORS = [...'012345'];

/** Starts dispatchers. The one named "e" is an edge of "a". */
async function start(service: object, nodes: string, isStandalone: boolean) {
  const system = new ScriptedCluster([service], isStandalone);
  system.world.drainsMicrotasks = true;
  system.servicesOf.set('e', [EDGE]);
  for (const node of nodes) await system.start(node);
  await system.wait(SETTLED);
  const restart = async (node: string) => {
    await system.stop(node);
    await system.wait(1500);
    await system.start(node);
    await system.wait(15_000);
  };
  return { system, restart };
}

for (const [where, nodes, readAt, restarts] of [
  ['the dispatcher', 'a', 'a', 'aaa'],
  ['the dispatcher behind an edge', 'ae', 'e', 'aaa'],
  ['an edge and its dispatcher', 'ae', 'e', 'aeaae'],
  ['the nodes of a cluster', 'abc', 'abc', 'cbacba'],
] as const) {
  test(`a lost pushed value is stale through restarts of ${where}, and only for its holders`, async () => {
    const { system, restart } = await start(PUSHED, nodes, nodes !== 'abc');
    const { client } = system.client(...readAt);
    const { publisher } = system.publisher('a');
    const holders = DOORS.map((door) => client.subscribe(1, { params: { door } }));
    const others = DOORS.map((door) => client.subscribe(1, { params: { door: `no ${door}` } }, () => {}));
    const seen = holders.map((holder) => record(holder));
    const pushAll = async (body: string) => {
      for (const door of DOORS) void push(publisher, 1, body, { params: { door } });
      await system.wait(1000);
    };
    await system.wait(1000);
    await pushAll('closed');
    for (const node of restarts) await restart(node);
    for (const events of seen) {
      const lostAt = events.findIndex((event) => event.includes('waiting for the current value'));
      assert.ok(lostAt > events.indexOf('closed') && !events.slice(lostAt).includes('live'), events.join());
    }
    assert.deepEqual(new Set(others.map(({ state }) => state)), new Set(['live']));
    await pushAll('open');
    for (const events of seen) assert.deepEqual(events.slice(-2), ['open', 'live']);
  });

  for (const keep of ['last', 'lastPerKey']) {
    test(`a provided state (${keep}) is stale through restarts of ${where} until it is sent again`, async () => {
      const { system, restart } = await start({ ...PROVIDED, keep }, nodes, nodes !== 'abc');
      let runs = 0;
      system.provide(['a'], 1, (run) => void (++runs === 1 && run.respond('closed', { key: 'door' })));
      const events = record(system.client(...readAt).client.subscribe(1));
      await system.wait(1000);
      assert.ok(events.includes('closed'));
      await restart('a');
      const lostAt = events.length - 1;
      for (const node of restarts) await restart(node);
      assert.ok(!events.slice(lostAt).includes('live'), events.join());
    });
  }
}

for (const [where, nodes, readAt] of [
  ['on one dispatcher', 'a', 'a'],
  ['behind an edge', 'ae', 'e'],
  ['in a cluster', 'ab', 'b'],
] as const) {
  for (const [what, service] of [
    ['a pushed value', PUSHED],
    ['a provided value', PROVIDED],
    ['rows', { ...PROVIDED, keep: 'lastPerKey' }],
  ] as const) {
    test(`a reader of ${what} with start live gets the change that it has missed before it is live ${where}`, async () => {
      const { system, restart } = await start(service, nodes, nodes !== 'ab');
      const { publisher } = system.publisher('a');
      const options = { params: { door: 'front' } };
      let current = 'before';
      let send = () => void push(publisher, 1, current, options);
      if (service === PUSHED) send();
      else {
        system.provide(['a'], 1, (run) => {
          send = () => void run.respond(current, { key: 'door' });
          send();
        });
      }
      const change = (value: string) => {
        current = value;
        send();
        return system.wait(3000);
      };
      system.client(readAt).client.subscribe(1, options, () => {});
      await system.wait(1000);
      const { client, process } = system.client(readAt);
      const events = record(client.subscribe(1, { ...options, start: 'live' }));
      await system.wait(1000);
      await change('closed');
      assert.deepEqual(events.splice(0), ['accepted', 'live', 'closed']);
      system.network.block(process.name, readAt);
      await change('open');
      system.network.unblock(process.name, readAt, true);
      await system.wait(5000);
      assert.deepEqual(events.slice(events.indexOf('open')), ['open', 'live']);
      assert.equal(events.indexOf('live'), events.length - 1, events.join());
      if (service === PUSHED || readAt === 'e') return;
      events.length = 0;
      current = 'locked';
      await restart('a');
      assert.ok(events.includes('locked') && events.indexOf('locked') < events.lastIndexOf('live'), events.join());
    });
  }
}

for (const from of ['kept', 'live'] as const) {
  test(`at an edge without retention, a reader with start ${from} is stale after it has missed a value`, async () => {
    const { system, restart } = await start(PROVIDED, 'ae', true);
    const edge = [{ ...EDGE, keep: 'none' }];
    system.servicesOf.set('e', edge);
    system.reload('e', edge);
    let send = (_: string) => {};
    system.provide(['a'], 1, (run) => {
      send = (value) => void run.respond(value);
      send('before');
    });
    for (const node of 'ae') system.client(node).client.subscribe(1, {}, () => {});
    const { client, process } = system.client('e');
    const subscription = client.subscribe(1, { start: from });
    const events = record(subscription);
    const disconnect = async (missed?: string) => {
      system.network.block(process.name, 'e');
      if (missed !== undefined) send(missed);
      await system.wait(3000);
      system.network.unblock(process.name, 'e', true);
      await system.wait(5000);
    };
    await system.wait(1000);
    send('closed');
    await system.wait(1000);
    await disconnect();
    assert.equal(subscription.state, 'live');
    for (const interrupt of [() => disconnect('open'), () => restart('e')]) {
      events.length = 0;
      await interrupt();
      await disconnect();
      assert.ok(!events.includes('live'), events.join());
      assert.match(events.at(-1)!, /^stale: .*"keep": "none"/);
      send('locked');
      await system.wait(100);
      assert.deepEqual(events.slice(-2), ['locked', 'live']);
    }
  });
}
