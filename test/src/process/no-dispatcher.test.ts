import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { type Log, silentLog } from '@trunkline/proto/internal';
import { connect as provide } from '@trunkline/publisher';
import { connect as subscribe } from '@trunkline/subscriber';
import { until } from '../support/wait.js';

/** Returns a loopback address with no listener, by binding a free port and releasing it. */
async function unusedAddress(): Promise<string> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as { port: number };
  await new Promise((resolve) => server.close(resolve));
  return `tcp://127.0.0.1:${port}`;
}

function logTo(lines: string[]): Log {
  return { ...silentLog, warn: (_fields, message) => lines.push(message) };
}

for (const [name, connect] of [
  ['subscriber', subscribe],
  ['publisher', provide],
] as const) {
  test(`the ${name} SDK reports a missing dispatcher and stops connecting after timeoutMs`, async () => {
    const address = await unusedAddress();
    const missing = `no dispatcher at ${address} (ECONNREFUSED)`;
    const lines: string[] = [];
    const reported: string[] = [];
    await Promise.all([
      assert.rejects(connect(address, { timeoutMs: 1500, log: logTo(lines) }), {
        code: 'TIMEOUT',
        message: `${missing} within 1500 ms`,
      }),
      assert.rejects(
        connect(address, { timeoutMs: 1500, onWaiting: ({ code, message }) => reported.push(code, message) }),
        {
          code: 'TIMEOUT',
        },
      ),
    ]);
    assert.deepEqual(lines, [`${missing} yet; still trying`]);
    assert.deepEqual(reported, ['DISCONNECTED', `${missing} yet; still trying`]);
  });
}

test('connect retries indefinitely by default and rejects a timeout of 0', async () => {
  const address = await unusedAddress();
  await assert.rejects(subscribe(address, { timeoutMs: 0 }), { code: 'OPTION_INVALID' });
  const giveUp = new AbortController();
  const lines: string[] = [];
  const connecting = assert.rejects(subscribe(address, { signal: giveUp.signal, log: logTo(lines) }), {
    code: 'ABORTED',
  });
  await until(() => lines.length === 1, 'the warning is logged');
  giveUp.abort();
  await connecting;
});
