// Collects the metrics that a scrape declares. Its output would not do, because it omits those without samples.
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { Metrics } from '../../dispatcher/dist/http/metrics.js';
import { MetricsText } from '../../dispatcher/dist/http/metrics-text.js';
import { queryMetrics } from '../../dispatcher/dist/http/query-metrics.js';
import { Daemon } from '../../dispatcher/dist/index.js';

const configuration = {
  dataDirectory: 'data',
  amqp: { address: '127.0.0.1:0' },
  services: [{ code: 1, serves: 'commands', deadline: '1s' }],
};

/** The parts that only a cluster node with replicated queues and a source has. A real one would need NATS. */
const node = { node: 'a', self: true, state: 'self', replica: { state: 'home', warnings: [] } };
const optionalParts = {
  cluster: { self: 'a', nodes: () => [node] },
  homes: { listed: ['a'], others: new Set() },
  nodeServices: { senders: { logState: { bytes: 0 }, stateOf: () => ({ bytes: 0, count: 0 }) } },
  sourceRunners: { coverage: [{ name: 'a', codes: [] }], hasSource: () => false },
};

/** Returns the `name`, `type` and `help` of every metric, ordered by name. */
export async function collectMetrics() {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'trunkline-metrics-'));
  await using daemon = await Daemon.start({ configuration, directory: directory.path });
  const context = new Proxy(daemon.dispatcher, { get: (real, key) => optionalParts[key] ?? real[key] });
  const { mock: add } = mock.method(MetricsText.prototype, 'add');
  try {
    await new Metrics(context, { values: [] }).render();
  } finally {
    add.restore();
  }
  const declared = [
    ...add.calls.map((call) => call.arguments),
    // A scrape declares these only after a query has run.
    ...queryMetrics.map(([name, type, , help]) => [`trunkline_${name}`, type, help]),
  ];
  const metrics = new Map(declared.map(([name, type, help]) => [name, { name, type, help }]));
  return [...metrics.keys()].sort().map((name) => metrics.get(name));
}
