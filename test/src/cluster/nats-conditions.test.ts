// Membership recovers from changes to the lease bucket and works on restricted NATS accounts, with each NATS release.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { type JetStreamManager, jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { TestMember } from './fixtures.js';

const BUCKET = 'KV_trunkline_test';
const LIMIT = 30_000;

async function manage<T>(server: NatsServer, action: (manager: JetStreamManager) => Promise<T>): Promise<T> {
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  try {
    return await action(await jetstreamManager(client));
  } finally {
    await client.close();
  }
}

/** Writes the member's lease, repeating failed writes, and waits until the member has seen it. */
async function renew(member: TestMember): Promise<void> {
  let revision = 0;
  const write = async () => {
    revision = await member.write().catch(() => 0);
    return revision > 0;
  };
  await until(() => member.complete > 0, 'the leases are loaded', LIMIT);
  await until(write, 'the lease is written', LIMIT);
  await until(() => member.leases.get(member.node)?.revision === revision, 'the lease is reported', LIMIT);
}

test('a write may take longer than a second if the lease allows it', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a', { lease: 120_000 });
  await renew(a);
  server.freeze(true);
  const written = a.write();
  await pause(1200);
  server.freeze(false);
  assert.equal(await written, 2);
});

for (const { name, requirement, host } of NATS_RELEASES) {
  const needs = requires(requirement);
  const start = (more = '') => NatsServer.start(more, undefined, host);

  for (const [what, filter] of Object.entries({
    bucket: undefined,
    key: { filter: '$KV.trunkline_test.requires-trunkline-2.a' },
  })) {
    test(`${name}: reloads the leases after their ${what} was purged`, needs, async () => {
      await using server = await start();
      await using a = new TestMember(server, 'a');
      await using b = new TestMember(server, 'b');
      await renew(a);
      await renew(b);
      await manage(server, ({ streams }) => streams.purge(BUCKET, filter));
      await renew(a);
      assert.equal(a.resets, 1);
      assert.equal(a.leases.has('b'), what === 'key');
    });
  }

  test(`${name}: notices a restored bucket that has passed the known revision again`, needs, async () => {
    await using server = await start();
    await using proxy = await FaultyProxy.start(server.url);
    await using a = new TestMember(server, 'a');
    await using b = new TestMember(proxy.address.replace('tcp:', 'nats:'), 'b');
    await renew(b);
    await renew(a);
    const restore = server.saveStore();
    await renew(a);
    await until(() => b.leases.get('a')?.revision === 3, 'the last change before the restore is reported');
    proxy.sever(true);
    await restore();
    await until(() => a.resets === 1 && a.complete === 2, 'the first node has reloaded the leases', LIMIT);
    for (let count = 0; count < 3; count++) await renew(a);
    proxy.sever(false);
    await until(() => b.resets === 1 && b.complete === 2, 'the second node has reloaded the leases', LIMIT);
    assert.deepEqual(b.leases, a.leases);
  });

  test(`${name}: writes a lease again after its delete marker was discarded`, needs, async () => {
    await using server = await start();
    await using a = new TestMember(server, 'a');
    await renew(a);
    await a.members.remove('a', 1);
    await until(() => !a.leases.has('a'), 'the removal is reported');
    await manage(server, ({ streams }) => streams.purge(BUCKET));
    await renew(a);
  });

  test(`${name}: a new process finds out that the bucket was deleted under running nodes`, needs, async () => {
    await using server = await start();
    await using a = new TestMember(server, 'a');
    await renew(a);
    await manage(server, ({ streams }) => streams.delete(BUCKET));
    await using b = new TestMember(server, 'b');
    await until(() => b.complete === 1, 'the leases are loaded', LIMIT);
    assert.deepEqual([a.hasLostLeases, b.hasLostLeases], [false, true]);
  });

  test(`${name}: uses the bucket although it cannot have the configured replicas`, needs, async () => {
    await using server = await start();
    await using a = new TestMember(server, 'a', { replicas: 3 });
    await renew(a);
    await using b = new TestMember(server, 'b', { replicas: 3 });
    await renew(b);
  });

  test(`${name}: works in an account that requires a size limit for streams`, needs, async () => {
    const account = 'jetstream: { max_file: 10MB, max_bytes_required: true }, users: [{ user: u, password: p }]';
    await using server = await start(`accounts { A { ${account} } }`);
    await using a = new TestMember(server.url.replace('//', '//u:p@'), 'a');
    await renew(a);
  });

  test(`${name}: reaches a JetStream domain through a leaf node`, needs, async () => {
    const leaves = `127.0.0.1:${await freePort()}`;
    await using hub = await NatsServer.start(`leafnodes { listen: "${leaves}" }`, undefined, host, 'hub');
    const remote = `leafnodes { remotes: [{ url: "nats-leaf://${leaves}" }] }`;
    await using leaf = await NatsServer.start(remote, undefined, host, 'leaf');
    await using a = new TestMember(leaf, 'a', { domain: 'hub' });
    await using b = new TestMember(hub, 'b', { domain: 'hub' });
    await renew(a);
    await renew(b);
    await until(() => a.leases.has('b') && b.leases.has('a'), 'both nodes see both leases');
  });
}
