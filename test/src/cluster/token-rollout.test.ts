import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReplicatedCluster } from '../replication/replicated-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test('a provider on all nodes outlasts a node that lacks its token', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({ cluster: { home: 'a' } });
  const [a, b] = await Promise.all([system.start('a'), system.configure('b')]);
  const token = 'a-token-that-is-long-enough-for-the-check';
  const lines: string[] = [];
  const record = (_fields: object, message: string) => void lines.push(message);
  const log = { debug() {}, error: record, info: record, warn: record };
  const provider = await a.publisher({ everywhere: true, token, log }, [a.address, b.address]);
  b.write({ ...b.configuration, tokens: [`other-${token}`] });
  await b.startDispatcher();
  await until(
    () => provider.state === 'closed' || lines.some((line) => /retrying at this node/.test(line)),
    'b rejects',
    30_000,
  );
  assert.notEqual(provider.state, 'closed');
  b.write({ ...b.configuration, tokens: [token] });
  b.dispatcher.signal('SIGHUP');
  await until(() => lines.filter((line) => line === 'connected').length === 2, 'b accepts the provider', 30_000);
});
