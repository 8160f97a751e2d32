import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { SERVICE } from './shop.js';

const REPEATING = { retry: true, failoverAfter: '1s', cache: '1s', keep: 'last', sendHandler: 'all', upstream: 'one' };

for (const [name, value] of Object.entries({ ...REPEATING, record: 2, push: true })) {
  test(`commands cannot have the option ${name}`, () => {
    const services = [
      { ...SERVICE, [name]: value },
      { code: 2, kind: 'queue', storage: 'memory' },
    ];
    assert.throws(() => configure(services), new RegExp(`remove "${name}"`));
  });
}

test('commands ignore the inherited values of those options', () => {
  assert.deepEqual(configure([SERVICE], { defaults: REPEATING }).services, configure([SERVICE]).services);
});

test('commands need a deadline and providers of their own, and only they have maxWait', () => {
  assert.throws(() => configure([{ ...SERVICE, deadline: '0s' }]), /add "deadline"/);
  assert.throws(
    () => configure([SERVICE], { defaults: { providers: [relayTo('tcp://127.0.0.1:7410')] } }),
    /relays do not forward/,
  );
  assert.throws(() => configure([{ ...SERVICE, serves: 'calls', maxWait: '1s' }]), /only to commands/);
});

test('only commands can be idempotent, and the default leaves no trace for the fingerprint', () => {
  assert.throws(() => configure([{ ...SERVICE, serves: 'calls', idempotent: true }]), /only to commands/);
  for (const service of [SERVICE, { ...SERVICE, idempotent: false }])
    assert.equal('idempotent' in configure([service]).services[0]!, false);
});
