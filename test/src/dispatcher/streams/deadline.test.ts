import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher/core';
import { CODE, observe, topologies } from '../../support/topologies.js';

function hang(run: Subscription, accepts: boolean): Promise<never> {
  if (accepts) run.live();
  return new Promise(() => {});
}

for (const [where, start] of topologies) {
  for (const accepts of [false, true]) {
    const which = accepts ? 'an accepted' : 'an unanswered';

    test(`the deadline fails ${which} call, which only the option retry repeats, ${where}`, async () => {
      for (const retry of [false, true]) {
        const { provide, client, advance } = await start({ deadline: '2s', retry });
        const runs: Subscription[] = await provide((run) => (runs.length === 1 ? hang(run, accepts) : 'done'));
        let outcome = '';
        client()
          .request(CODE)
          .then(
            (message) => {
              outcome = message.text();
            },
            (error) => {
              outcome = error.message;
            },
          );
        await advance(4000);
        assert.match(outcome, retry ? /done/ : /not answered within the deadline of 2 s/);
        assert.deepEqual([runs.length, runs[0]!.over], [retry ? 2 : 1, true]);
      }
    });

    test(`the deadline moves ${which} load to another provider ${where}`, async () => {
      const { provide, client, advance } = await start({ deadline: '2s', keep: 'lastPerKey' });
      const hung = await provide((run) => hang(run, accepts));
      const working = await provide((run) => void run.respond(1, { key: 'a' }));
      const seen = observe(client().subscribe(CODE));
      await advance(10_000);
      assert.deepEqual([seen.at(-1), hung.length, working.length], ['1', 1, 1]);
    });
  }

  test(`the deadline does not end a quiet subscription ${where}`, async () => {
    const { provide, client, advance } = await start({ deadline: '2s' });
    await provide();
    const seen = observe(client().subscribe(CODE));
    await advance(10_000);
    assert.deepEqual(seen, ['live']);
  });
}
