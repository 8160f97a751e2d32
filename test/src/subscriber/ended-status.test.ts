import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { Client, Subscription } from '@trunkline/subscriber/core';
import { MemorySystem } from '../support/memory-system.js';
import { CODE, standalone, topologies } from '../support/topologies.js';

/** Records only what a program with a `status` listener and a handler sees. */
function listen(subscription: Subscription): string[] {
  const seen: string[] = [];
  subscription.on('status', ({ state, reason }) => seen.push(state === 'ended' ? `ended: ${reason}` : state));
  subscription.on('message', (message) => seen.push(message.text()));
  subscription.on('error', () => {});
  return seen;
}

interface Parts {
  readonly request: Request;
  readonly client: Client;
  readonly subscription: Subscription;
  readonly controller: AbortController;
}

const endings: Record<string, (parts: Parts) => unknown> = {
  'the stream completes': ({ request }) => request.end(),
  'the provider fails': ({ request }) => request.end({ code: 'REFUSED', message: 'no such symbol' }),
  'the subscription is closed': ({ subscription }) => subscription.close(),
  'the client is closed': ({ client }) => client.close(),
  'the signal is aborted': ({ controller }) => controller.abort(),
};

for (const [where, start] of topologies) {
  test(`a status listener hears each end once, with its reason, ${where}`, async () => {
    const topology = await start({ keep: 'last' });
    const requests = await topology.provide((request) => void request.respond('a'));
    for (const [ending, end] of Object.entries(endings)) {
      const client = topology.client();
      const controller = new AbortController();
      const subscription = client.subscribe(CODE, { params: { ending }, signal: controller.signal });
      const seen = listen(subscription);
      let reason = '';
      subscription.on('end', ({ message, code }) => (reason = message || code));
      await topology.advance(1000);
      void end({ request: requests.at(-1)!, client, subscription, controller });
      await topology.advance(1000);
      await subscription.close();
      assert.deepEqual(seen, ['live', 'a', `ended: ${reason}`], ending);
    }
  });
}

test('a status listener hears a refusal', async () => {
  const { client, advance } = await standalone({});
  const seen = listen(client().subscribe(CODE + 1));
  await advance(100);
  assert.equal(seen.length, 1);
  assert.match(seen[0]!, /^ended: .*8/);
});

test('the status "ended" waits for a slow handler', async () => {
  const system = await MemorySystem.start([{ code: 1 }]);
  system.provider().provide(1, (request) => {
    for (const body of ['a', 'b']) request.respond(body);
    request.end();
  });
  const seen: string[] = [];
  const subscription = system.client().subscribe(1, {}, async (message) => {
    await system.sleep(10);
    seen.push(message.text());
  });
  subscription.on('status', ({ state }) => seen.push(state));
  await system.advance(100);
  assert.deepEqual(seen, ['live', 'a', 'b', 'ended']);
});

test('a table does not report the end of a subscription that it replaces', async () => {
  const { provide, client, advance } = await standalone({ keep: 'lastPerKey' });
  const requests = await provide((request) => {
    request.respond('1', { key: 'a' });
    request.loaded();
  });
  const table = client().table(CODE);
  const seen: string[] = [];
  table.on('status', (status, reason) => seen.push(status === 'ended' ? reason : status));
  await advance(100);
  requests[0]!.end({ code: 'REFUSED', message: 'try later', retryable: true });
  await advance(10_000);
  await table.close();
  await advance(0);
  assert.deepEqual([...new Set(seen)], ['live', 'stale', 'the table was closed']);
  assert.deepEqual(seen.slice(-2), ['live', 'the table was closed']);
});
