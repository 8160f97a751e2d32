import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

test('a token is fetched anew for each session, and a fetch that fails is tried again', async (t) => {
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
  [...local.dispatcher.host.all()][0]!.lost('given up');
  await until(() => client.state === 'disconnected', 'the client knows');
  await until(() => client.state === 'connected', 'it is back with the third');
  assert.equal(asked, 3);
});

test('what is missing says why there is no token; a function may also give one at once', async (t) => {
  const local = await InProcessDaemon.start(t, [], { tokens: ['right'] });
  const failing: (() => never)[] = [
    () => {
      throw new Error('no key');
    },
    (() => 7) as () => never,
  ];
  for (const [index, reason] of ['no key', 'the function gave no text'].entries()) {
    await assert.rejects(connect(local.address, { ...quiet, token: failing[index]!, timeoutMs: 200 }), {
      code: 'TIMEOUT',
      message: new RegExp(`there is no token for it: ${reason}`),
    });
  }
  await (await connect(local.address, { ...quiet, token: () => 'right' })).close();
  const never = connect(local.address, { ...quiet, token: () => new Promise<string>(() => {}), timeoutMs: 200 });
  await assert.rejects(never, { code: 'TIMEOUT' });
});
