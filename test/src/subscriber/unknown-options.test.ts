import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Log, silentLog } from '@trunkline/proto/internal';
import { openConnection } from '@trunkline/proto/internal/connect';
import { bind } from '@trunkline/publisher';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemorySystem } from '../support/memory-system.js';

function logTo(lines: string[]): Log {
  return {
    ...silentLog,
    warn: (fields, message) => lines.push(`${(fields as { method: string }).method}: ${message}`),
  };
}

test('warns once about each unknown option and suggests the closest known one', async () => {
  const system = await MemorySystem.start([{ code: 1 }]);
  const lines: string[] = [];
  const log = logTo(lines);
  const client = new Client(system.dial(), { log });
  const misspelt = { fitler: 'key == "a"', params: 1 };
  for (let index = 0; index < 3; index++) client.subscribe(1, misspelt).on('waiting', () => {});
  client.consume(1, { group: null, windwo: 7 } as { group: null }).on('end', () => {});
  void client.request(1, { timeout: 5 } as object).catch(() => {});
  const provider = new Provider({ log });
  provider.attach(system.dial({}, system.server.providerNetwork));
  for (let index = 0; index < 3; index++) {
    void provider.publish(1, 'a', { kye: 'a', somethingElse: 1 } as object).catch(() => {});
  }
  const connection = openConnection('tcp://127.0.0.1:1', { tokne: 'a', log } as object);
  const bound = await bind('tcp://127.0.0.1:0', { maxSession: 3, log } as object);
  assert.deepEqual(lines, [
    'subscribe: unknown option fitler; did you mean filter?',
    'consume: unknown option windwo; did you mean window?',
    'request: unknown option timeout; did you mean timeoutMs?',
    'publish: unknown option kye; did you mean key?',
    'publish: unknown option somethingElse',
    'connect: unknown option tokne; did you mean token?',
    'bind: unknown option maxSession; did you mean maxSessions?',
  ]);
  await Promise.all([connection.close(), bound.close(), client.close(), provider.close()]);
});

test("logs to the application's console when no logger is given", async (t) => {
  const warn = t.mock.method(console, 'warn', () => {});
  const connection = openConnection('tcp://127.0.0.1:1', { tokn: 'a' } as object);
  await connection.close();
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /^trunkline: unknown option tokn; did you mean token\?/);
});
