// The delivery mode and the overflow policy `latest` report the events that they replace.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, push } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const LATEST = { returnHandlers: ['latest', 'broadcast'], latestRate: 1 };

for (const [where, start] of topologies) {
  for (const [options, gaps] of [
    [{}, ['gap 0 skipped']],
    [{ keep: 'last' }, []],
  ] as const) {
    test(`return: latest has ${gaps.length} gaps with ${JSON.stringify(options)} ${where}`, async () => {
      const { provide, client, advance } = await start({ ...options, ...LATEST }, LATEST);
      const runs = await provide();
      const seen = observe(client().subscribe(CODE));
      await advance(500);
      const call = client().request(CODE, { timeoutMs: 60_000 });
      // The call gets the run that follows the subscriber's.
      for (const index of [0, 1]) {
        for (const burst of ['ab', 'cde']) {
          await advance(3000);
          for (const text of burst) runs[index]!.respond(text);
        }
        runs[index]!.end();
        await advance(500);
      }
      assert.deepEqual(seen, ['live', 'a', 'b', 'c', ...gaps, 'e', 'end COMPLETED']);
      assert.equal((await call)?.text(), 'e');
    });
  }
}

test('return: latest reports replaced pushes', async () => {
  const { system, client, advance } = await standalone({ ...LATEST, push: true, params: { type: 'object' } });
  const pusher = new Provider();
  pusher.attach(dial(system, CENTRE));
  const seen = observe(client().subscribe(CODE, { params: {} }));
  await advance(500);
  for (const text of 'abc') void push(pusher, CODE, text, { params: {} });
  await advance(2000);
  assert.deepEqual(seen, ['live', 'a', 'gap 0 skipped', 'c']);
});

for (const at of ['a subscriber', 'an edge'] as const) {
  test(`overflow: latest puts a gap at each hole in the events of ${at}`, async () => {
    const { system, provide, advance } = await standalone({ overflow: ['latest'] });
    const runs = await provide();
    if (at === 'an edge') await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    const seen = observe(new Client(dial(system, at === 'an edge' ? EDGE : CENTRE)).subscribe(CODE));
    await advance(500);
    const link = system.network.links(CENTRE).at(-1)!;
    let sent = 0;
    for (let round = 0; round < 2; round++) {
      for (const end of [link, link.peer!]) end.pause();
      for (let index = 0; index < 600; index++) {
        sent++;
        runs[0]!.respond(String(sent).padEnd(40_000), { key: sent % 50 === 0 ? `rare ${sent}` : `${sent % 3}` });
        await advance(1);
      }
      for (const end of [link, link.peer!]) end.resume();
      await advance(1000);
    }
    const lines = seen.filter((line) => line !== 'live').map((line) => line.trim());
    const numbers = lines.filter((line) => !line.startsWith('gap')).map(Number);
    const expected = numbers.flatMap((n, index) => (n === (numbers[index - 1] ?? 0) + 1 ? [`${n}`] : ['gap', `${n}`]));
    assert.deepEqual(
      lines.map((line) => line.split(' ')[0]),
      expected,
    );
    assert.ok(numbers.length < sent && numbers.at(-1) === sent, `${numbers.length} of ${sent}`);
  });
}
