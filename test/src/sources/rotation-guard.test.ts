import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { SourceStateFile } from '../../../dispatcher/dist/daemon/source-state-file.js';
import { RotationGuard, type Sharing } from '../../../dispatcher/dist/sources/process/rotation-guard.js';
import { SealedRecord } from '../../../dispatcher/dist/sources/process/sealed-record.js';
import { repository } from '../support/command.js';

/** A runner whose newest token has a number of rotations. */
function runnerOf(rotations: number, record = new SealedRecord('rotations', 'configured')) {
  const sharing = { membership: 'member' as Sharing['membership'], share: async () => true, store: async () => {} };
  const guard = new RotationGuard(sharing);
  const spend = (request = async (): Promise<unknown> => ++rotations) => guard.spend(record, () => rotations, request);
  return { sharing, guard, record, spend };
}

test('a refresh token is not used unless the cluster has its announcement', async () => {
  const { sharing, record, spend } = runnerOf(3);
  sharing.share = async () => false;
  await assert.rejects(spend(), /cannot reach NATS/);
  const { version } = record.current;
  sharing.membership = 'alone';
  await assert.rejects(spend(), /cannot reach NATS/);
  assert.equal(record.current.version, version);
  assert.equal(await runnerOf(3, record).spend(), 4);
});

test('a successor waits for an announced token, but not after a failed request', async () => {
  const { record, spend } = runnerOf(3);
  await assert.rejects(
    spend(() => Promise.reject(new Error('status 503'))),
    /503/,
  );
  assert.equal(await runnerOf(3, record).spend(), 4);
  await assert.rejects(spend(), /has not shared its successor/);
  assert.equal(await runnerOf(4, record).spend(), 5);
});

test('a token that the server does not replace is used without NATS', async () => {
  const { sharing, spend } = runnerOf(0);
  await spend(async () => 'first');
  sharing.membership = 'alone';
  assert.equal(await spend(async () => 'second'), 'second');
});

test('an announcement that was saved in format 1 holds until the source is resumed', async () => {
  const { guard, record, spend } = runnerOf(3);
  const [saved] = new SourceStateFile(
    join(repository, 'test/fixtures/source-state-1-rotation'),
    true,
    silentLog,
  ).read();
  record.adopt(saved!);
  await assert.rejects(spend(), /trunkline resume-source/);
  guard.resumed = saved!.version + 1;
  assert.equal(await spend(), 4);
});
