import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const HOUR = 3_600_000;

/** Shifts `Date.now` by the given number of ms until the test ends. */
function dateJumps(t: TestContext, by: number): void {
  const { now } = Date;
  Date.now = () => now() + by;
  t.after(() => {
    Date.now = now;
  });
}

for (const by of [HOUR, -HOUR]) {
  test(`a system date jump of ${by} ms does not affect resends, request timeouts, probes or linger`, async (t) => {
    const service = { code: 100, resendAfter: '300ms', resendCap: '300ms', probeAfter: '300ms', linger: '200ms' };
    const local = await InProcessDaemon.start(t, [service], { session: { heartbeat: '500ms' } });
    const provider = await connectProvider(local.address, { ...quiet, limits: { heartbeat: 500 } });
    const answers: (() => void)[] = [];
    provider.provide(
      100,
      () =>
        new Promise<() => void>((resolve) => {
          answers.push(() => resolve(() => {}));
        }),
    );
    const client = await connect(local.address, { ...quiet, limits: { heartbeat: 500 } });
    const { counters } = local.dispatcher.core;
    const began = performance.now();
    const subscription = client.subscribe(100);
    const timeout = client.request(100, { params: 1, timeoutMs: 400 }).catch(({ code }) => [code, performance.now()]);
    await until(() => local.dispatcher.registry.streamCount === 2, 'both requests are pending');
    dateJumps(t, by);
    await until(() => counters.resends >= 1, 'the request is resent');
    assert.ok(performance.now() - began >= 295, 'the resend is not early');
    const [code, at] = (await timeout) as [string, number];
    assert.equal(code, 'TIMEOUT');
    assert.ok(at - began >= 395);
    for (const answer of answers) answer();
    await until(() => subscription.state === 'live', 'the subscription is live');
    const probes = counters.probes;
    await until(() => counters.probes > probes, 'the idle stream is probed');
    assert.deepEqual([client.state, provider.state], ['connected', 'connected']);
    await subscription.unsubscribe();
    await until(() => provider.subscriptions === 0, 'the linger ends');
    await Promise.all([client.close(), provider.close()]);
  });
}
