import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber';

test("a test double can list a client's methods from the own members of its prototype", () => {
  const own = Object.getOwnPropertyNames(Client.prototype);
  const released = ['answered', 'close', 'consume', 'counts', 'request', 'run', 'send', 'state', 'subscribe', 'table'];
  assert.deepEqual(own.sort(), [...released, 'constructor'].sort());
  assert.equal(Client.prototype.constructor, Client);
});
