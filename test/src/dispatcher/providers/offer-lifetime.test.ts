import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('offers end with the session, and offers from a static provider are not registered', async () => {
  const address = 'tcp://127.0.0.1:7501';
  const made = await MemoryDispatcher.start([{ ...service, providers: [address] }]);
  const provider = new Provider();
  provider.provide(100, () => {});
  await made.network.listen(address, provider.host(made.runtime.context()));
  await made.settle();
  const { offers } = made.owner.registry;
  assert.equal(offers.of(100).length, 0);
  const dialled = await made.provider(100);
  assert.equal(offers.of(100).length, 1);
  dialled.session.close();
  made.network.cut(address);
  await made.settle();
  assert.equal(offers.of(100).length, 0);
  await provider.close();
});
