import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { SeededRandom } from '../../support/memory-link.js';
import { CENTRE, CODE, standalone } from '../../support/topologies.js';

/** One request may take half of it, which is one run. */
const CONCURRENCY = 2;
const variants = [
  {},
  { retry: true },
  { cache: '2s', linger: '1m' },
  { sendHandler: 'roundRobin' },
  { failoverAfter: '1s' },
  { keep: { ring: 3 } },
];

for (const [seed, options] of variants.entries()) {
  test(`random events keep one run per request within the limit, and leak nothing, with ${JSON.stringify(options)}`, async () => {
    const service = { serves: 'calls', deadline: '8s', concurrency: CONCURRENCY, ...options };
    const { system, client, advance } = await standalone(service);
    const random = new SeededRandom(seed + 1);
    const below = (limit: number) => Math.floor(random.next() * limit);
    const pick = <T>(items: readonly T[]) => items[below(items.length)];
    let runs: Subscription[] = [];
    let answers = 0;
    const start = () => {
      const provider = new Provider();
      provider.attach(system.dial(CENTRE));
      provider.provide(CODE, (run) => {
        runs.push(run);
        return new Promise<void>((resolve) => run.signal.addEventListener('abort', () => resolve()));
      });
      return provider;
    };
    const providers = [start(), start()];
    const caller = client();
    const frequent = [
      () =>
        caller.request(CODE, { params: { id: below(12) }, timeoutMs: 1 + below(4000) }).then(() => answers++, String),
      () => below(3) === 0 && pick(runs)?.respond('done', { final: true }),
    ];
    const rare = [
      () => pick(runs)?.live(),
      () => pick(runs)?.stale('outage'),
      () => pick(runs)?.respond('progress'),
      () => pick(runs)?.end({ code: 'REFUSED', message: 'later', retryable: true }),
      () => providers.splice(below(2), 1, start())[0]![below(2) === 0 ? 'close' : 'stop'](),
      () => system.reload(CENTRE, [{ code: CODE, ...service, name: `name${below(9)}` }]),
    ];
    for (let step = 0; step < 3000; step++) {
      void pick<() => unknown>(below(5) === 0 ? rare : frequent)!();
      await advance(1 + below(300));
      runs = runs.filter(({ over }) => !over);
      assert.equal(new Set(runs.map(({ params }) => JSON.stringify(params))).size, runs.length, `step ${step}`);
      assert.ok(
        providers.every(({ subscriptions }) => subscriptions <= CONCURRENCY),
        `step ${step}`,
      );
    }
    await advance(45_000);
    const { registry, peers } = system.dispatchers.get(CENTRE)!;
    const counts = [...peers.values()].flatMap(({ provider }) =>
      provider ? [provider.pacer.declaredRuns + provider.pacer.unanswered] : [],
    );
    assert.deepEqual([registry.streamCount, counts, system.errors.get(CENTRE)], [0, [0, 0], []]);
    assert.ok(answers > 100, `${answers} answers`);
  });
}
