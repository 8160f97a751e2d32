import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { trunkline } from '../support/command.js';
import { quiet } from '../support/in-process-daemon.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test(
  'invalidate reaches every node, and fails only for a member that does not confirm',
  requires('nats-server'),
  async (t) => {
    await using system = await ProcessCluster.start({
      cluster: { home: 'b' },
      more: { services: [{ code: 41, cache: '1h', deadline: '1h' }] },
    });
    const [a, b, c] = [system.node('a'), system.node('b'), system.node('c')];
    let version = 'old';
    for (const { address } of [a, b, c]) {
      const provider = await connect(address, quiet);
      t.after(() => provider.close());
      provider.provide(41, () => version);
    }
    const client = await a.client();
    const answers = async () => {
      const all = await Promise.all(Array.from({ length: 30 }, (_, params) => client.request(41, { params })));
      return [...new Set(all.map((message) => message.text()))];
    };
    const cachedAt = async (node?: string) => {
      const { items } = await a.query<{ items: { cachedAnswers: number }[] }>({
        show: 'services',
        where: 'from == 41',
        node,
      });
      return items[0]!.cachedAnswers;
    };
    const isCachedElsewhere = async () => (await answers()).length > 0 && (await cachedAt('b')) > 0;
    await until(isCachedElsewhere, 'another node owns some of the requests', LIMIT);
    const run = async () => {
      const command = trunkline(t, ['invalidate', '41', '--json', '--timeout', '1m', '--dispatcher', a.address]);
      return { exit: await command.exited, ...JSON.parse(command.out || '{}'), error: command.err };
    };
    version = 'new';
    const invalidated = await cachedAt();
    assert.deepEqual(await run(), { exit: 0, invalidated, missing: [], error: '' });
    assert.deepEqual(await answers(), ['new']);
    await assert.rejects(a.query({ do: 'invalidate', code: 999 }), { code: 'UNKNOWN_SERVICE' });

    process.kill(c.dispatcher.pid, 'SIGSTOP');
    const { exit, error } = await run();
    assert.equal(exit, 1);
    assert.match(error, /DISCONNECTED: node c has not answered/);

    await c.dispatcher.kill();
    await system.settled(['a', 'b']);
    const after = await run();
    assert.deepEqual([after.exit, after.missing, after.error], [0, [], '']);
  },
);
