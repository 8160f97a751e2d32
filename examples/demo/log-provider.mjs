// Provides service 2101, which follows a log file. The params are {"path": …}, and only files inside the given
// directories are served. main.mjs starts this provider. To run it manually:
//   node examples/demo/log-provider.mjs tcp://127.0.0.1:7400 /var/log

import { connect, TrunklineError } from '@trunkline/publisher';
import { followLines, openInside } from './tail.mjs';

const [address, ...folders] = process.argv.slice(2);
const provider = await connect(address, { name: 'demo logs' });

provider.provide(2101, async (subscription) => {
  const path = subscription.params?.path;
  if (typeof path !== 'string') throw new TrunklineError('REFUSED', 'params must be {"path": "FILE"}');
  const open = () => openInside(path, folders);
  // Throwing from the handler rejects the request.
  const first = await open().catch((error) => {
    throw new TrunklineError('REFUSED', error.message);
  });
  // The request is accepted when this handler returns. The lines are sent asynchronously.
  send(subscription, followLines(first, open, subscription.signal));
});

/** Sends one response per line. Under backpressure, reading pauses, so no line is dropped. */
async function send(subscription, lines) {
  try {
    for await (const line of lines) {
      const { body, options } = responseOf(line);
      while (!subscription.respond(body, options)) await subscription.drained();
    }
  } catch (error) {
    // Usually the error just means that the subscription has ended, and then `end` does nothing.
    subscription.end({ code: 'HANDLER_FAILED', message: error.message });
  }
}

/** Converts a line to a response. JSON log lines get a `level` attribute, for filters such as `attrs.level >= 40`. */
function responseOf(line) {
  try {
    const fields = JSON.parse(line.toString());
    const attrs = typeof fields.level === 'number' ? { level: fields.level } : {};
    return { body: line, options: { json: true, attrs } };
  } catch {
    return { body: line };
  }
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => provider.close());
