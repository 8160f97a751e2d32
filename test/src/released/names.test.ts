import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Session } from '@trunkline/proto';

test('a session answers to the released name of lastReceived', () => {
  const session: Session = Object.assign(Object.create(Session.prototype), { lastReceived: 1234 });
  assert.equal(session.lastHeard, 1234);
});
