import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { FRONT, MemorySystem } from '../support/memory-system.js';

test('logging a provider or its connection does not show the result of its token function', async () => {
  const system = await MemorySystem.start([{ code: 1 }]);
  const { runtime, providerNetwork: transport } = system.server;
  const token = () => 'top-secret';
  const connection = new Connection({
    context: runtime.context(),
    transport,
    addresses: [FRONT],
    log: silentLog,
    token,
  });
  const provider = new Provider();
  provider.attach(connection);
  await system.settle();
  assert.equal(provider.state, 'connected');
  for (const logged of [provider, connection]) assert.doesNotMatch(inspect(logged), /top-secret/);
});
