import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { silentLog } from '@trunkline/proto/internal';
import { command } from '@trunkline/subscriber';
import { CLAIM_LIFETIME, UnwrittenClaimError } from '../../../dispatcher/dist/cluster/commands/own-claims.js';
import { NatsClaimStore } from '../../../dispatcher/dist/cluster/nats/claim-store.js';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { quiet } from '../support/in-process-daemon.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const BUCKET = 'KV_trunkline-keys_test';
const CLAIM = { node: 'a', token: 't1' };

test('one Idempotency-Key runs once in a cluster', requires('nats-server'), async (t) => {
  const orders = { code: 2, serves: 'commands' as const, deadline: '20s' as const };
  await using system = await ProcessCluster.start({
    nodes: ['a', 'b'],
    direct: true,
    more: { http: '127.0.0.1:0', services: [orders] },
  });
  const runs: unknown[] = [];
  for (const node of system.nodes.values())
    (await node.publisher(quiet)).provideCall(2, ({ execution }) => runs.push(execution));
  const order = async (node: string, key: string) => {
    const { http } = system.node(node).logs('HTTP port open')[0]!;
    const headers = { 'content-type': 'application/json', 'idempotency-key': key };
    const response = await fetch(`${http}/services/2/request`, { method: 'POST', headers, body: '{}' });
    return `${response.status} ${(await response.text()).trim()}`;
  };

  await t.test('every node has the first answer', async () => {
    assert.deepEqual(await Promise.all(['a', 'b', 'a', 'b'].map((node) => order(node, 'x'))), Array(4).fill('200 1'));
    assert.equal(await order('a', 'y'), '200 2');
  });

  await t.test('while NATS is down, only a supplied key is refused', async () => {
    await system.nats.kill();
    assert.match(await order('b', 'z'), /^503 .*no connection to NATS.*"retryable": ?true/s);
    assert.equal((await command(await system.node('b').client(), 2)).json(), 3);
    await system.nats.start();
    await until(async () => (await order('b', 'z')) === '200 4', 'the key is accepted', LIMIT);
  });

  await t.test('after a restart of NATS and a crash of the first node, the outcome is unknown', async () => {
    await system.node('a').dispatcher.kill();
    assert.match(await order('b', 'y'), /^502 .*OUTCOME_UNKNOWN/s);
    assert.equal(runs.length, 4);
  });
});

for (const { name, requirement, host } of NATS_RELEASES) {
  test(`${name}: the bucket of keys compares revisions, and discards no claim`, requires(requirement), async (t) => {
    await using server = await NatsServer.start('', undefined, host);
    const connection = new NatsConnection({ servers: [server.url] }, 'test', 'a', silentLog);
    const store = new NatsClaimStore(connection, { replicas: 1 }, silentLog);
    const client = await connect({ servers: server.url.slice('nats://'.length) });
    t.after(async () => {
      store.close();
      await Promise.all([connection.close(), client.close()]);
    });
    const { streams } = await jetstreamManager(client);
    const works = () =>
      store.read('1').then(
        () => true,
        () => false,
      );
    store.open();
    await until(works, 'the bucket is open');

    assert.equal(await store.read('1"ada"order-7'), undefined);
    assert.equal(await store.write('1"ada"order-7', CLAIM, 0), 1);
    assert.equal(await store.write('1"ada"order-7', { node: 'b', token: 't2' }, 0), undefined);
    assert.deepEqual(await store.read('1"ada"order-7'), { revision: 1, claim: CLAIM });
    assert.doesNotMatch((await streams.getMessage(BUCKET, { seq: 1 }))!.subject, /ada|order/);
    assert.equal(await store.write('1"ada"order-7', undefined, 1), 2);
    assert.deepEqual(await store.read('1"ada"order-7'), { revision: 2, claim: undefined });
    const { config, state } = await streams.info(BUCKET);
    assert.equal(config.max_age, CLAIM_LIFETIME * 1e6);
    // The longest names, token and revision, which this entry lacks.
    const largest = state.bytes + 2 * 32 + 24 + 16;
    assert.ok(largest * config.max_msgs < config.max_bytes, 'the size limit is never reached');

    await streams.update(BUCKET, { max_msgs: 10 });
    const fill = async () => {
      for (let id = 1; id < 100; id++) await store.write(`${id}`, CLAIM, 0);
    };
    await assert.rejects(fill, (error) => error instanceof UnwrittenClaimError && error.code === 'LIMIT_EXCEEDED');
    assert.deepEqual((await store.read('1'))?.claim, CLAIM);

    await streams.delete(BUCKET);
    await assert.rejects(store.write('1', CLAIM, 0), { code: 'DISCONNECTED', retryable: true });
    await until(works, 'the bucket has been created again');
    assert.equal(await store.write('1', CLAIM, 0), 1);
  });
}
