// A reader that needs every value or row gets a gap for those that a snapshot has replaced.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const overflow = ['dropOldest', 'disconnect', 'block'] as const;
const withoutStatus = (lines: string[]) =>
  lines.flatMap((line) => (line.startsWith('gap') ? 'gap' : /^\d$/.test(line) ? line : [])).join(' ');

for (const keep of ['last', 'lastPerKey']) {
  const key = keep === 'last' ? '' : 'k';

  for (const [where, start] of topologies) {
    test(`resuming across replaced responses of "${keep}" is a gap with disconnect and block ${where}`, async () => {
      const { provide, client, advance } = await start({ keep, overflow }, { overflow });
      const runs = await provide((run) => void run.respond(1, { key }));
      const first = client().subscribe(CODE, {}, () => {});
      await advance(1000);
      const resumed: string[] = [];
      for (const bodies of [[2], [3, 4]]) {
        const start = { after: first.sequence, epoch: first.epoch };
        for (const body of bodies) runs[0]!.respond(body, { key });
        await advance(1000);
        const seen = overflow.map((policy) => observe(client().subscribe(CODE, { overflow: policy, start })));
        await advance(1000);
        resumed.push(...seen.map(withoutStatus));
      }
      assert.deepEqual(resumed, ['2', '2', '2', '4', 'gap 4', 'gap 4']);
    });
  }

  test(`an edge that resumes across replaced responses of "${keep}" reports a gap with disconnect`, async () => {
    const { system, provide, nearClient, advance } = await standalone({ keep });
    await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    const [link] = system.network.links(CENTRE);
    const runs = await provide((run) => void run.respond(1, { key }));
    nearClient().subscribe(CODE, {}, () => {});
    const seen = overflow
      .slice(0, 2)
      .map((policy) => observe(new Client(dial(system, EDGE)).subscribe(CODE, { overflow: policy })));
    await advance(1000);
    link!.cut();
    for (const body of [2, 3]) runs[0]!.respond(body, { key });
    await advance(100);
    system.network.restore(CENTRE);
    await advance(10_000);
    assert.deepEqual(seen.map(withoutStatus), ['1 3', '1 gap 3']);
  });
}
