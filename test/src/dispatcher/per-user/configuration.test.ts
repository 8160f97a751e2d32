import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';

const providers = [relayTo('tcp://127.0.0.1:7500')];
const queue = { code: 2, kind: 'queue', storage: 'memory' };

for (const [what, options, message, more] of [
  ['a recording', { record: 2 }, /would mix the responses of all users/],
  ['a relay', { providers }, /a relay cannot subscribe for a user/],
  ['a relay from the defaults', {}, /a relay cannot subscribe for a user/, { defaults: { providers } }],
  ['a schema with the user', { params: { properties: { user: {} } } }, /remove it from the schema/],
  ['a schema that requires the user', { params: { required: ['user'] } }, /remove it from the schema/],
  ['params that are no object', { params: { type: 'string' } }, /must be an object/],
  ["the user as a command's argument", { source: { command: ['cat', '{user}'] } }, /read it from TRUNKLINE_PARAMS/],
] as const) {
  test(`a per-user service cannot have ${what}`, () => {
    assert.throws(() => configure([{ code: 1, perUser: true, ...options }, queue], more), message);
  });
}

test('"perUser" applies neither to queues nor to the defaults', () => {
  assert.throws(() => configure([{ ...queue, perUser: true }]), /applies only to live services/);
  assert.throws(() => configure([], { defaults: { perUser: true } }), /perUser/);
});

test('"perUser": false leaves the definition, and with it the hash of a cluster, unchanged', () => {
  assert.deepEqual(configure([{ code: 1, perUser: false }]).services, configure([{ code: 1 }]).services);
});
