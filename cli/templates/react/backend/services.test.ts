import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'trunkline/contract/subscriber';
import contract from '../contract.ts';
import { startDispatcher } from '../dev/dispatcher.ts';
import { openDatabase } from './database.ts';
import { serve } from './services.ts';

test('an order is shipped, and only the members of its team see it', { timeout: 60_000 }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'orders-'));
  const { daemon, backendToken, tokenFor } = await startDispatcher(directory);
  const backend = await serve(daemon.address, backendToken, openDatabase(directory));
  const ada = await connect(daemon.address, { token: await tokenFor('ada') });
  const bob = await connect(daemon.address, { token: await tokenFor('bob') });
  t.after(async () => {
    await Promise.all([ada.close(), bob.close(), backend.stop()]);
    await daemon.stop();
    rmSync(directory, { recursive: true });
  });

  const team = (await ada.command(contract.createTeam, { params: { name: 'Office' } })).json();
  await ada.command(contract.addMember, { params: { team, name: 'bob' } });
  await bob.command(contract.place, { params: { team, item: 'boots' } });
  for await (const notification of bob.subscribe(contract.inbox)) {
    assert.equal(notification.json().text, 'Shipped: boots');
    break;
  }

  const orders = ada.table(contract.orders, { team });
  await orders.ready();
  assert.deepEqual([...orders.values()], [{ id: 1, item: 'boots', user: 'bob', status: 'shipped' }]);

  await ada.command(contract.removeMember, { params: { team, name: 'bob' } });
  await assert.rejects(bob.table(contract.orders, { team }).ready(), { code: 'FORBIDDEN' });
  await assert.rejects(bob.command(contract.addMember, { params: { team, name: 'bob' } }), { code: 'FORBIDDEN' });
});
