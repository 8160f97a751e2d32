// A copy becomes an ordinary store only if no confirmed message can be missing from it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterDefinition } from '@trunkline/dispatcher/internal';
import { silentLog } from '@trunkline/proto/internal';
import { checkDeparture } from '../../../dispatcher/dist/replication/departure.js';
import { encodeJson, Kind, type Position, START } from '../../../dispatcher/dist/replication/entry.js';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';
import { LogWriter } from '../../../dispatcher/dist/replication/log-writer.js';
import { TestMember } from '../cluster/fixtures.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const standby = {
  state: 'standby',
  handicap: '',
  room: 0,
  ...{ run: 'r', log: 'l', error: '', importing: false, warnings: [] },
  ...{ claim: 0, position: 1, lag: 0, logBytes: 0, maxLogBytes: 0 },
} as const;

test('a node that names itself in cluster.home compares its copy with the log', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  const cluster = {
    name: 'test',
    node: 'a',
    servers: [nats.url],
    replicas: 1,
    lease: 60_000,
  } as never as ClusterDefinition;
  const check = (position: Position, more = {}) =>
    checkDeparture({ ...cluster, ...more }, encodeJson(position), silentLog);
  await using unlisted = new TestMember(nats, 'c');
  await until(() => unlisted.complete > 0, 'the leases are loaded');
  await unlisted.write();
  const log = new JetStreamLog(unlisted.connection, cluster, silentLog);
  const writer = new LogWriter({ log, pause: async () => {}, now: () => 0 }, START, 0);
  const claim = (node: string) => writer.append(Kind.CLAIM, encodeJson({ log: 'l', node, run: 'r', importing: false }));

  await t.test('a deleted log is no obstacle', () => check({ ...START, log: 'l', sequence: 5 }));

  await log.create();
  await claim('a');
  const { position } = writer;

  await t.test('a running standby is an obstacle, but the lease of a killed one is not', async () => {
    {
      await using b = new TestMember(nats, 'b');
      await until(() => b.complete > 0, 'the leases are loaded');
      await b.write({ replica: standby });
      await assert.rejects(check(position, { lease: 4000 }), {
        code: 'CONFIG_INVALID',
        message: /still replicate the queues \(b: standby\).*"Moving the store out".*without the "cluster" section/,
      });
    }
    await check(position);
  });

  await t.test('a later claim is no obstacle, but a later commit is, also after it was trimmed', async () => {
    await claim('b');
    await check(position);
    await writer.append(Kind.COMMIT, Uint8Array.of(0));
    await assert.rejects(check(position), /newer entries than the copy, which ends at entry 1/);
    await log.purgeBefore(0);
    await assert.rejects(check(position), /newer entries/);
    await check(writer.position);
  });

  await t.test('without NATS, only a store that was never moved in may leave', async () => {
    await nats.kill();
    await assert.rejects(check(writer.position, { lease: 100 }), {
      code: 'DISCONNECTED',
      message: /when NATS is reachable.*without the "cluster" section/,
    });
    await check({ ...START, log: 'l', importing: true });
  });
});
