import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { QUEUE, settled } from '../support/memory-queue-system.js';
import { FRONT } from '../support/memory-system.js';
import { startTenants } from './tenants.js';

const actions: Record<string, (client: Client) => Promise<unknown>> = {
  purge: ({ queues }) => queues.purge(QUEUE),
  remove: ({ queues }) => queues.remove(QUEUE, 1),
  redeliver: ({ queues }) => queues.redeliver(QUEUE, 'g'),
  delete: ({ queues }) => queues.delete(QUEUE),
  deleteGroup: ({ queues }) => queues.deleteGroup(QUEUE, 'g'),
  'a purge of the command line or console': (client) => client.request(0, { params: { do: 'purge', code: QUEUE } }),
};

for (const [name, act] of Object.entries(actions)) {
  test(`${name} is not resent after a reconnect, but waits for a connection`, async () => {
    const { system, admin, publish } = await startTenants();
    await publish('1 2');
    const interrupted = assert.rejects(act(admin), { code: 'DISCONNECTED' });
    const list = admin.queues.list();
    system.server.network.cut(FRONT);
    await system.advance(1000);
    const unsent = admin.queues.remove(QUEUE, 2);
    await system.advance(1000);
    system.server.network.restore(FRONT);
    await system.advance(10_000);
    await interrupted;
    assert.equal((await list)[0]!.code, QUEUE);
    assert.equal(await unsent, true);
    assert.equal((await settled(system, admin.queues.list()))[0]!.messages, 1);
  });
}
