// Provides this host's system metrics as services 2001 to 2005. main.mjs starts this provider. To run it manually:
//   node examples/demo/metrics-provider.mjs tcp://127.0.0.1:7400

import { setTimeout as sleep } from 'node:timers/promises';
import { connect, response, TrunklineError } from '@trunkline/publisher';
import { tableSamplers, valueSamplers } from './metrics.mjs';

const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 60_000;

/**
 * Validates the sampling interval.
 * @throws TrunklineError REFUSED, which rejects the request. All waiting subscribers receive the error message.
 */
function intervalOf(params) {
  const interval = params?.intervalMs;
  if (Number.isInteger(interval) && interval >= MIN_INTERVAL_MS && interval <= MAX_INTERVAL_MS) return interval;
  throw new TrunklineError('REFUSED', `params must be {"intervalMs": ${MIN_INTERVAL_MS}..${MAX_INTERVAL_MS}}`);
}

const provider = await connect(process.argv[2] ?? 'tcp://127.0.0.1:7400', { name: 'demo metrics' });

// A handler is called once per distinct interval, and its signal aborts when the last subscriber leaves.
for (const [code, createSampler] of tableSamplers) {
  provider.provideTable(code, async ({ params, signal, replace }) => {
    const interval = intervalOf(params);
    const sample = createSampler();
    while (!signal.aborted) {
      const keys = new Map(sample().map(({ key, ...values }) => [values, key]));
      // Only rows that differ are sent. The time makes each sample differ, so that charts keep moving on an idle host.
      await replace(keys.keys(), (values) => ({ key: keys.get(values), attrs: { ...values, time: Date.now() } }));
      await sleep(interval, undefined, { signal });
    }
  });
}

for (const [code, createSampler] of valueSamplers) {
  provider.provide(code, async function* ({ params, signal }) {
    const interval = intervalOf(params);
    const sample = createSampler();
    while (!signal.aborted) {
      for (const values of sample()) yield response(values, { attrs: values });
      await sleep(interval, undefined, { signal });
    }
  });
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => provider.close());
