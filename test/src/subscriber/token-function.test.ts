import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

test('calls the token function for each session and retries when it fails', async (t) => {
  const local = await InProcessDaemon.start(t, [], { tokens: ['1', '3'] });
  let asked = 0;
  const token = async () => {
    asked++;
    if (asked === 2) throw new Error('the site is away');
    return String(asked);
  };
  const client = await connect(local.address, { ...quiet, token });
  t.after(() => client.close());
  assert.equal(asked, 1);
  // The client is disconnected only for a random backoff delay, which can be shorter than a polling interval.
  const states: string[] = [];
  client.on('state', (state) => void states.push(state));
  [...local.dispatcher.host.all()][0]!.lost('given up');
  await until(() => states.includes('connected'), 'the client has reconnected with the third token');
  assert.deepEqual([states, asked], [['disconnected', 'connected'], 3]);
});

test('the connect timeout reports why the token function failed, and the function may be synchronous', async (t) => {
  const local = await InProcessDaemon.start(t, [], { tokens: ['right'] });
  const failing: (() => never)[] = [
    () => {
      throw new Error('no key');
    },
    (() => 7) as () => never,
  ];
  for (const [index, reason] of ['no key', 'the token function did not return a valid string'].entries()) {
    await assert.rejects(connect(local.address, { ...quiet, token: failing[index]!, timeoutMs: 200 }), {
      code: 'TIMEOUT',
      message: new RegExp(`cannot obtain a token: ${reason}`),
    });
  }
  await (await connect(local.address, { ...quiet, token: () => 'right' })).close();
  const never = connect(local.address, { ...quiet, token: () => new Promise<string>(() => {}), timeoutMs: 200 });
  await assert.rejects(never, { code: 'TIMEOUT' });
});
