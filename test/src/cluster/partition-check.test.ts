import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { PartitionCheck } from '../../../dispatcher/dist/cluster/nats/partition-check.js';

/** Runs a check on two fake connections. As in NATS, a message that reaches no subscriber gets an empty reply. */
function start(t: TestContext) {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const state = { isPartitioned: false, isConnected: true, checks: 0, moves: 0 };
  const subjectOf = (node: string, kind: string) => `${node}.${kind}`;
  const [ofLeases, ofData] = [new Map<string, () => void>(), new Map<string, () => void>()];
  const leases = {
    node: 'a',
    subjectOf,
    receive: (kind: string, receiver: () => void) => ofLeases.set(subjectOf('a', kind), receiver),
    publish(subject: string, _: Uint8Array, reply: string) {
      state.checks++;
      if (state.isPartitioned || !ofData.has(subject)) ofLeases.get(reply)!();
    },
  };
  const data = {
    get client() {
      return state.isConnected ? {} : undefined;
    },
    receive: (kind: string, receiver: () => void) => ofData.set(subjectOf('a', kind), receiver),
    changeServer: () => state.moves++,
  };
  const check = new PartitionCheck(leases as unknown as NatsConnection, data as unknown as NatsConnection);
  t.after(() => check.close());
  const pass = (seconds: number, isPartitioned: boolean) => {
    state.isPartitioned = isPartitioned;
    t.mock.timers.tick(seconds * 1000);
    return state.moves;
  };
  return { check, state, pass };
}

test('the data connection moves after three failed checks in a row, and again while the partition lasts', (t) => {
  const { pass } = start(t);
  assert.equal(pass(10, false), 0);
  assert.equal(pass(3, true), 0);
  assert.equal(pass(1, true), 1);
  assert.equal(pass(4, true), 2);
  assert.equal(pass(10, false), 2);
});

test('a successful check resets the count of failures', (t) => {
  const { pass } = start(t);
  for (let round = 0; round < 5; round++) {
    pass(2, true);
    assert.equal(pass(1, false), 0);
  }
});

test('no check is sent while the data connection is down, or after closing', (t) => {
  const { check, state, pass } = start(t);
  state.isConnected = false;
  pass(10, true);
  state.isConnected = true;
  check.close();
  pass(10, true);
  assert.deepEqual([state.checks, state.moves], [0, 0]);
});
