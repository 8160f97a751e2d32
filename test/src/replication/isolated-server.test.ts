// A NATS server that is cut off from its peers still answers some requests. The log must move to another server anyway.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { errors } from '@nats-io/transport-node';
import { silentLog } from '@trunkline/proto/internal';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';
import { LogRejection, LogUnavailable } from '../../../dispatcher/dist/replication/log.js';

const LEASE = 5000;
const info = (leader: string) => ({
  config: { num_replicas: 3, max_bytes: 1 },
  state: { first_seq: 1, last_seq: 7, messages: 7, bytes: 1 },
  cluster: { leader, replicas: [] },
});

/** Runs `attempt` for two leases on a server with the given replies, and returns the number of server changes. */
async function serverChanges(
  context: TestContext,
  replies: { readonly info: object; readonly append?: () => object },
  attempt: (log: JetStreamLog, round: number) => Promise<unknown>[],
): Promise<number> {
  let [now, changes] = [0, 0];
  context.mock.method(performance, 'now', () => now);
  const request = async (subject: string) => {
    const reply = subject.includes('.INFO.') ? replies.info : replies.append!();
    return { json: () => reply };
  };
  const connection = { client: { request }, changeServer: () => changes++ };
  const log = new JetStreamLog(connection as never, { name: 'test', lease: LEASE, replicas: 3 } as never, silentLog);
  for (let round = 0; now < 2 * LEASE; now += 250) await Promise.allSettled(attempt(log, round++));
  return changes;
}

const bytes = new Uint8Array(1);
const stuckAppends = {
  'get no answer': () => assert.fail('no responders'),
  'conflict with an entry that is never committed': () => ({ error: { err_code: 10164, description: 'wrong' } }),
};

for (const [problem, append] of Object.entries(stuckAppends)) {
  test(`changes the server if appends ${problem}, although the server reports the stream's state`, async (context) => {
    const attempt = (log: JetStreamLog) => [log.append(7, 'entry', bytes), log.state()];
    assert.equal(await serverChanges(context, { info: info('n1'), append }, attempt), 1);
  });
}

test('changes the server if it keeps reporting that the stream has no leader', async (context) => {
  assert.equal(await serverChanges(context, { info: info('') }, (log) => [log.state()]), 1);
});

test('keeps the server while appends succeed', async (context) => {
  let seq = 0;
  const attempt = (log: JetStreamLog, round: number) => [log.append(round, 'entry', bytes), log.state()];
  assert.equal(await serverChanges(context, { info: info('n1'), append: () => ({ seq: ++seq }) }, attempt), 0);
});

const logOn = (request: (subject: string) => Promise<object>) =>
  new JetStreamLog({ client: { request } } as never, { name: 'test', lease: LEASE } as never, silentLog);

test('an offline or overloaded stream is unavailable, and does not reject the entry', async () => {
  for (const err_code of [10118, 10167]) {
    const log = logOn(async () => ({ json: () => ({ error: { err_code, description: '' } }) }));
    const isTemporary = (error: unknown) => error instanceof LogUnavailable && !(error instanceof LogRejection);
    await assert.rejects(log.append(7, 'entry', bytes), isTemporary);
  }
});

test('reads return to the replicas if the reply of the leader does not arrive', async () => {
  let isPaused = true;
  const log = logOn(async (subject) => {
    if (isPaused || !subject.includes('.DIRECT.')) throw new errors.TimeoutError();
    return { headers: new Map([['Nats-Sequence', '7']]), data: bytes };
  });
  await assert.rejects(log.from(7, 'all'), LogUnavailable);
  isPaused = false;
  assert.equal((await log.from(7, 'all'))?.sequence, 7);
});
