// The order of entries within a load cannot be forced on a real server, so this test delivers them itself.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { writeLease } from '../../../dispatcher/dist/cluster/membership/lease-codec.js';
import { LEASE_KEY } from '../../../dispatcher/dist/cluster/nats/lease-bucket.js';
import { NatsLeaseStore } from '../../../dispatcher/dist/cluster/nats/lease-store.js';
import { leaseOf } from './fixtures.js';

test('reports the removal of a lease that the same load has reported', () => {
  const connection = { cluster: 'test', node: 'a', lease: 3000, receive() {}, guard: (action: () => void) => action() };
  const store = new NatsLeaseStore(connection as never, { replicas: 1 }, silentLog);
  const events: string[] = [];
  Reflect.set(store, 'events', {
    onLease: (node: string, revision: number, lease: unknown) => events.push(`${lease ? '' : '-'}${node}@${revision}`),
    onComplete: () => events.push('complete'),
  });
  Reflect.get(store, 'watch').begin('reader');
  const entries = ['-old', 'a', 'b', '-a'];
  for (const [index, entry] of entries.entries()) {
    const node = entry.replace('-', '');
    Reflect.get(store, 'received').call(store, {
      subject: Reflect.get(store, 'bucket').subjects + LEASE_KEY + node,
      reply: `$JS.ACK.bucket.reader.1.${index + 1}.${index + 1}.0.${entries.length - index - 1}`,
      data: node === entry ? Buffer.from(writeLease(leaseOf(node))) : new Uint8Array(),
      headers: new Set(node === entry ? [] : ['KV-Operation']),
    });
  }
  assert.deepEqual(events, ['a@2', 'b@3', '-a@4', 'complete']);
});
