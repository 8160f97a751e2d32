import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';

const NO_STREAM = { error: { err_code: 10059, description: 'stream not found' } };

/** Opens the log on a server of the given version, and returns whether that has created it. */
async function creates(version: string, replicas: number, info: object = NO_STREAM): Promise<boolean> {
  let isCreated = false;
  const request = async (subject: string) => {
    isCreated ||= subject.includes('.CREATE.');
    return { json: () => (subject.includes('.INFO.') ? info : {}) };
  };
  const connection = { client: { request, info: { version } } };
  await new JetStreamLog(connection as never, { name: 'test', lease: 5000, replicas } as never, silentLog).create();
  return isCreated;
}

test('a log with several replicas is not created on NATS before 2.12', async () => {
  for (const version of ['2.9.10', '2.11.8'])
    await assert.rejects(creates(version, 3), /no log is created, because NATS .* upgrade to 2\.12 or later/);
  assert.equal(await creates('2.12.0', 3), true);
  assert.equal(await creates('2.9.10', 1), true);
});

test('an existing log opens on NATS before 2.12', async () => {
  const info = { config: { num_replicas: 3, max_bytes: 1 }, state: { last_seq: 7 }, cluster: { leader: 'n1' } };
  assert.equal(await creates('2.9.10', 3, info), false);
});
