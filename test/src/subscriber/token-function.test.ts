import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { ADDRESS, MemoryDispatcher } from '../support/memory-dispatcher.js';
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

test('a waiting connection reports why the token function failed, and the function may be synchronous', async () => {
  const { runtime, network } = await MemoryDispatcher.start([], { tokens: ['right'] });
  const outcomeOf = async (token: () => string | Promise<string>) => {
    const options = { context: runtime.context(), transport: network, addresses: [ADDRESS], log: silentLog, token };
    const connection = new Connection(options);
    await runtime.advance(200);
    const outcome = connection.session === undefined ? connection.missing : 'connected';
    void connection.close();
    return outcome;
  };
  assert.match(await outcomeOf(() => assert.fail('no key')), /cannot obtain a token: no key/);
  assert.match(await outcomeOf(() => 7 as never), /cannot obtain a token: the token function did not return a valid/);
  assert.match(await outcomeOf(() => new Promise(() => {})), /waiting for the token function to return/);
  assert.equal(await outcomeOf(() => 'right'), 'connected');
});
