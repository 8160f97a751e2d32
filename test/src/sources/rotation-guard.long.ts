import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { SealedRecord } from '../../../dispatcher/dist/sources/process/sealed-record.js';
import { TestMember } from '../cluster/fixtures.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { observe } from './harness.js';
import { Rotation, startMockAuthority } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

for (const moment of ['before', 'during']) {
  test(`a partition ${moment} a token request does not revoke the grant`, requires('nats-server'), async (t) => {
    await using nats = await NatsServer.start();
    await using proxy = await FaultyProxy.start(nats.url.replace('nats:', 'tcp:'));
    let onRequest = () => {};
    const authority = await startMockAuthority(t, async () => onRequest());
    const rotation = await Rotation.start(t, authority);
    const a = await rotation.prepare('a', { url: proxy.address.replace('tcp:', 'nats:') } as never);
    const b = await rotation.prepare('b', nats);
    await rotation.run(a);
    await rotation.works('a');
    await rotation.run(b);
    const seen = observe(await (moment === 'before' ? a : b).client({ limits: {} }), 2);
    await until(() => seen.texts.length > 0, 'the stream is live', PATIENCE);
    if (moment === 'before') proxy.sever(true);
    else onRequest = () => proxy.sever(true);
    const { accepts } = authority;
    const expired = `access-token-${authority.issued.length}`;
    authority.accepts = (token) => token !== expired && accepts(token);
    const reason = moment === 'before' ? /cannot reach NATS/ : /has not shared its successor/;
    await until(() => reason.test(seen.reasons.join()) || authority.rejected > 0, 'a node holds back', PATIENCE);
    onRequest = () => {};
    proxy.sever(false);
    await rotation.works('b');
  });
}

test('a saved token stays in a lease bucket that other records fill', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  const authority = await startMockAuthority(t);
  const rotation = await Rotation.start(t, authority);
  await rotation.run(await rotation.prepare('a', nats));
  await rotation.works('a');
  await using other = new TestMember(nats, 'other');
  await until(() => other.complete > 0, 'the bucket is open', PATIENCE);
  const client = await connect({ servers: nats.url });
  t.after(() => client.close());
  const { streams } = await jetstreamManager(client);
  const subject = `$KV.trunkline_test.saved.${new SealedRecord('tokens', authority.issued[0]!).id}`;
  const revision = async () => (await streams.getMessage('KV_trunkline_test', { last_by_subj: subject }))!.seq;
  const first = await revision();
  for (const id of 'abcd') {
    const before = await revision();
    for (let version = 1; version <= 60; version++)
      await other.members.records.put({ id, version, data: 'x'.repeat(24_000) });
    await until(async () => (await revision()) > before, 'the token is written again', PATIENCE);
  }
  assert.ok((await streams.info('KV_trunkline_test')).state.first_seq > first);
});
