// Provides this host's system metrics as services 2001 to 2005. main.mjs starts this provider. To run it manually:
//   node examples/demo/metrics-provider.mjs tcp://127.0.0.1:7400

import { connect, TrunklineError } from '@trunkline/publisher';
import { samplers } from './metrics.mjs';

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

for (const [code, createSampler] of samplers) {
  // The handler is called once per distinct interval, regardless of the number of subscribers.
  provider.provide(code, (subscription) => {
    const interval = intervalOf(subscription.params);
    const sample = createSampler();
    const send = () => {
      try {
        for (const { key, ...values } of sample()) subscription.respond(values, { key, attrs: values });
      } catch (error) {
        subscription.end({ code: 'HANDLER_FAILED', message: error.message });
      }
    };
    send();
    // The first sample has every key. Without this call, a table of a host without disks would wait for `loadWait`.
    subscription.loaded();
    const timer = setInterval(send, interval);
    // The returned function runs when the last subscriber leaves.
    return () => clearInterval(timer);
  });
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => provider.close());
