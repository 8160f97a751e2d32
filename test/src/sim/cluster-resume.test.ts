// A subscriber that resumes at a node without a copy of its stream receives a gap for all missed responses.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Served } from '@trunkline/publisher/core';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const subscribers = {
  'a plain subscriber': [{}, 'gap 3 history'],
  'a filtered subscriber': [{ filter: 'key == "k"' }, 'gap 0 history'],
  'a rate-limited subscriber': [{ return: 'latest', rate: 100 }, 'gap 0 history'],
  'the only member of a group': [{ return: 'group', group: 'g' }, 'gap 0 history'],
} as const;

const returns = [
  { where: 'the same node before its first response', nodes: ['b'], earlier: [] },
  { where: 'another node', nodes: ['b', 'c'], earlier: ['1'] },
];

for (const [who, [options, gap]] of Object.entries(subscribers)) {
  for (const { where, nodes, earlier } of returns) {
    test(`${who} that misses responses and resumes at ${where} gets a gap`, async () => {
      const system = new ScriptedCluster([{ code: 1, returnHandlers: ['broadcast', 'latest', 'group'] }]);
      for (const node of ['a', 'b', 'c']) await system.start(node);
      let served: Served | undefined;
      system.provide(['a'], 1, (subscription) => {
        served = subscription;
      });
      await system.wait(SETTLED);
      const respond = async (...bodies: string[]) => {
        for (const body of bodies) {
          system.world.later(0, () => served!.respond(body, { key: 'k' }));
          await system.wait(200);
        }
      };
      // This subscriber keeps the stream open at the owner, while the other nodes close their copies.
      system.client('a').client.subscribe(1, {}, () => {});
      const { client, process } = system.client(...nodes);
      const events = record(client.subscribe(1, options));
      await system.wait(500);
      await respond(...earlier);
      for (const node of nodes) system.network.block(process.name, node);
      await system.wait(60_000);
      await respond('2', '3', '4');
      system.network.heal();
      for (const node of nodes.slice(0, -1)) system.network.block(process.name, node);
      await system.wait(30_000);
      await respond('5');
      assert.deepEqual(
        events.filter((event) => /^(gap|\d)/.test(event)),
        [...earlier, gap, '5'],
      );
    });
  }
}
