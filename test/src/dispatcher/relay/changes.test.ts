// An edge is the only holder of a feed's earlier changes once the central stream has closed with the link.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, standalone } from '../../support/topologies.js';

for (const [name, atEdge] of Object.entries({ inherits: {}, 'sets its own': { loadWait: '5s' } })) {
  test(`an edge that ${name} loadWait keeps the rows of a feed of changes through an outage of its link`, async () => {
    const { system, provide, advance } = await standalone({ keep: 'lastPerKey', loadWait: '0s' });
    await system.start(EDGE, [{ code: CODE, ...atEdge, providers: [relayTo(CENTRE)] }]);
    const requests = await provide();
    const client = new Client(system.dial(EDGE));
    const table = client.table(CODE);
    let gaps = 0;
    client.subscribe(CODE, {}, () => {}).on('gap', () => gaps++);
    await advance(1000);
    for (const key of ['a', 'b']) requests.at(-1)!.respond(1, { key });
    await advance(1000);
    for (const outage of [1, 2]) {
      system.network.cut(CENTRE);
      await advance(2000);
      system.network.restore(CENTRE);
      await advance(20_000);
      assert.deepEqual([table.status, [...table.keys()], gaps], ['live', ['a', 'b'], outage]);
    }
    requests.at(-1)!.respond(undefined, { key: 'a', removed: true });
    await advance(1000);
    assert.deepEqual([table.status, [...table.keys()]], ['live', ['b']]);
  });
}
