import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { FRONT } from '../support/memory-system.js';
import { startTenants } from './tenants.js';

test('a consumer with a role filter that passes a last attempt does not stop the others', async () => {
  const access = {
    roles: { us: { consume: 'all', filter: 'tag == "us"' }, all: { consume: 'all', groups: 'all', publish: 'all' } },
    tokens: [{ name: 'us', role: 'us', sha256: createHash('sha256').update('us').digest('hex') }],
    anonymous: 'all',
  };
  const { publish, worker, system } = await startTenants({ maxDeliveries: 2 }, { access });
  const { runtime, network: transport } = system.server;
  const all = await worker({ window: 2 });
  await publish('1 2');
  const terms = { context: runtime.context(), transport, addresses: [FRONT], log: silentLog, token: 'us' };
  const us = await worker({}, new Client(new Connection(terms)));
  await publish('3');
  await publish('4', { tag: 'us' });
  await us.nack('4');
  await all.ack('1');
  await system.advance(1000);
  assert.equal(all.started(), '1 2 3');
});
