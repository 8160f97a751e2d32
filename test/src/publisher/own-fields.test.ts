import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { CENTRE, CODE, standalone } from '../support/topologies.js';

test("a program's own fields do not disturb a provider or its connection", async () => {
  const { system, advance } = await standalone({});
  const provider = new Provider();
  Object.assign(provider, { stopping: false });
  const connection = system.dial(CENTRE);
  Object.assign(connection, { secrets: {} });
  provider.attach(connection);
  provider.provide(CODE, () => 'answer');
  const [answer] = await Promise.all([new Client(system.dial(CENTRE)).request(CODE), advance(1000)]);
  assert.equal(answer.text(), 'answer');
  await Promise.all([provider.stop(), advance(1000)]);
  assert.equal(provider.state, 'closed');
});
