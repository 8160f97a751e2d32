// The semantics that the simulator's log assumes, checked against a real NATS server.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { ClusterDefinition } from '@trunkline/dispatcher/internal';
import { silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';
import { LogRejection, type TopicFilter } from '../../../dispatcher/dist/replication/log.js';
import { repository } from '../support/command.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const MIB = 1024 * 1024;

async function checkLog(t: TestContext, url: string, domain?: string): Promise<void> {
  const connection = new NatsConnection({ servers: [url] }, 'test', 'a', silentLog);
  const logWith = (more: Partial<ClusterDefinition>) =>
    new JetStreamLog(
      connection,
      { name: 'test', replicas: 1, lease: 100_000, domain, ...more } as ClusterDefinition,
      silentLog,
    );
  const log = logWith({});
  const found = async (sequence: number, filter: TopicFilter) => (await log.from(sequence, filter))?.sequence;
  const entry = Uint8Array.of(1);
  const api = domain === undefined ? '$JS.API' : `$JS.${domain}.API`;
  try {
    await until(
      () =>
        log.state().then(
          () => true,
          () => false,
        ),
      'JetStream answers',
    );

    await t.test(
      'a configured size that NATS cannot reserve is an error, and the default size is reduced',
      async () => {
        await assert.rejects(
          logWith({ maxLogBytes: 1024 * MIB }).create(),
          /cannot create a stream of 1073741824 bytes/,
        );
        assert.equal(await log.state(), undefined);
        await log.create();
        await log.create();
        assert.equal((await log.state())!.maxBytes, 64 * MIB);
      },
    );

    await t.test('an append succeeds only at the end of the log, also with the largest entry', async () => {
      assert.equal(await log.append(0, 'entry', new Uint8Array(log.maxEntry)), true);
      for (const after of [0, 2]) assert.equal(await log.append(after, 'entry', entry), false);
      assert.equal((await log.from(1, 'all'))!.bytes.length, log.maxEntry);
    });

    await t.test('the largest entry fits into the Base64 reply of the leader', async () => {
      const request = JSON.stringify({ seq: 1 });
      const subject = `${api}.STREAM.MSG.GET.trunkline_test_log`;
      const reply = await connection.client!.request(subject, request, { timeout: 60_000 });
      assert.ok(reply.data.length > log.maxEntry && reply.data.length <= connection.maxPayload);
    });

    await t.test('reads and purges select entries by topic', async () => {
      for (const [index, topic] of (['base.1', 'entry', 'base.3', 'seal', 'base.5', 'entry'] as const).entries())
        assert.equal(await log.append(index + 1, topic, entry), true);
      const reads = [found(2, 'all'), found(2, 'chain'), found(4, 'chain'), found(1, 'base.3'), found(8, 'all')];
      assert.deepEqual([await Promise.all(reads), (await log.newestSeal())!.sequence], [[2, 3, 5, 4, undefined], 5]);
      const several = async (from: number) => (await log.several(from, 'chain')).map(({ sequence }) => sequence);
      const isOld = /^2\.(9|10)\./.test(connection.client!.info!.version);
      assert.deepEqual([await several(2), await several(8)], [isOld ? [] : [3, 5, 7], []]);
      await log.purgeBase(5);
      await log.purgeBefore(3);
      const { first, last, entries } = (await log.state())!;
      assert.deepEqual([first, last, entries, await found(1, 'all'), await found(6, 'all')], [3, 7, 4, 3, 7]);
    });

    await t.test('a larger configured size is applied, and a failure to apply it is reported', async () => {
      const [larger, tooLarge] = [logWith({ maxLogBytes: 80 * MIB }), logWith({ maxLogBytes: 1024 * MIB })];
      await until(async () => (await larger.state())!.maxBytes === 80 * MIB, 'the limit is raised');
      const isReported = async () =>
        /cannot be raised to 1073741824 bytes/.test((await tooLarge.state())!.warnings.join());
      await until(isReported, 'the failure is reported');
    });

    await t.test('a lowered message size is a rejection, and reduces the largest entry', async () => {
      const ask = async (verb: string, body = '') =>
        (await connection.client!.request(`${api}.STREAM.${verb}.trunkline_test_log`, body, { timeout: 60_000 })).json<{
          config: object;
        }>();
      await ask('UPDATE', JSON.stringify({ ...(await ask('INFO')).config, max_msg_size: 4096 }));
      await assert.rejects(log.append(7, 'entry', new Uint8Array(8192)), LogRejection);
      await log.state();
      assert.equal(await log.append(7, 'entry', new Uint8Array(log.maxEntry)), true);
    });

    await t.test('a purged log keeps its length', async () => {
      await log.purgeBefore(0);
      const { first, last, entries } = (await log.state())!;
      assert.deepEqual([first, last, entries, await found(8, 'all')], [9, 8, 0, undefined]);
    });
  } finally {
    await connection.close();
  }
}

const manual = readFileSync(join(repository, 'docs/cluster.md'), 'utf8');
const [authorization] = /^authorization \{$.*?^\}$/ms.exec(manual)!;

for (const { name, requirement, host } of NATS_RELEASES) {
  test(`${name}: the log with the documented permissions and a small max_payload`, requires(requirement), async (t) => {
    const settings = [
      'max_payload: 65536',
      'NODE_PASSWORD: one',
      'SHOP_PASSWORD: two',
      authorization.replaceAll('prod', 'test'),
    ];
    await using nats = await NatsServer.start(settings.join('\n'), undefined, host);
    await checkLog(t, nats.url.replace('//', '//trunkline:one@'));
    assert.doesNotMatch(nats.log, /violation/i);
  });

  test(`${name}: a denied append is a rejection`, requires(requirement), async () => {
    const user = '{ user: u, password: p, permissions: { publish: { deny: ["trunkline.test.*.chain.*"] } } }';
    await using nats = await NatsServer.start(`authorization { users = [${user}] }`, undefined, host);
    const connection = new NatsConnection({ servers: [nats.url.replace('//', '//u:p@')] }, 'test', 'a', silentLog);
    const log = new JetStreamLog(connection, { name: 'test', lease: 100_000 } as ClusterDefinition, silentLog);
    try {
      await until(() => connection.client !== undefined, 'NATS is connected');
      await assert.rejects(log.append(0, 'entry', Uint8Array.of(1)), LogRejection);
    } finally {
      await connection.close();
    }
  });

  test(
    `${name}: the log in another domain, in an account that requires and limits max_bytes`,
    requires(requirement),
    async (t) => {
      const leaves = `127.0.0.1:${await freePort()}`;
      const account =
        'A { jetstream: { max_file: 90MB, max_bytes_required: true, disk_max_stream_bytes: 85MB }, users: [{ user: u, password: p }] }';
      await using _hub = await NatsServer.start(
        `accounts { ${account} }\nleafnodes { listen: "${leaves}" }`,
        undefined,
        host,
        'hub',
      );
      const remote = `leafnodes { remotes: [{ url: "nats-leaf://u:p@${leaves}" }] }`;
      await using leaf = await NatsServer.start(remote, undefined, host, 'leaf');
      await checkLog(t, leaf.url, 'hub');
    },
  );
}
