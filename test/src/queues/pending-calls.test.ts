import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { MAX_UNCONFIRMED, type Provider } from '@trunkline/publisher/core';
import type { Client, QueueMessage } from '@trunkline/subscriber/core';
import { assertExits } from '../support/exiting-script.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { FRONT } from '../support/memory-system.js';
import { items, QUEUE, startQueueSystem, stored } from '../support/queue-clients.js';

interface Calls {
  readonly client: Client;
  readonly provider: Provider;
  readonly held: QueueMessage[];
  follow(call: Promise<unknown>): void;
}

// The test runner fails a test on any unhandled rejection.
const moments: Record<string, (calls: Calls) => void> = {
  publish: ({ provider, follow }) => {
    follow(provider.publish(QUEUE, 'x', { timeoutMs: 2000 }));
    follow(provider.publishMany(QUEUE, [{ body: 'y' }, { body: 'z' }], { timeoutMs: 2000 }));
    follow(provider.drained());
  },
  ack: ({ held, follow }) => {
    for (const [index, message] of held.splice(0, 3).entries()) {
      follow([() => message.ack(), () => message.nack(), () => message.extend()][index]!());
    }
  },
  consume: ({ client, follow }) => follow(client.consume(QUEUE, { group: 'other' }, () => {}).accepted()),
  'queue administration': ({ client, follow }) => {
    follow(client.queues.list());
    follow(client.queues.purge(QUEUE));
  },
  close: ({ client, provider, held, follow }) => {
    follow(provider.publish(QUEUE, 'x'));
    for (const message of held.splice(0)) follow(message.ack());
    follow(client.close());
    follow(provider.close());
  },
};

for (const [moment, begin] of Object.entries(moments)) {
  test(`every pending call settles exactly once after a network failure during ${moment}`, async () => {
    const system = await startQueueSystem({ ackTimeout: '1h' });
    let begun = 0;
    let ended = 0;
    const follow = (call: Promise<unknown>) => {
      begun++;
      call.then(
        () => ended++,
        (error: TrunklineError) => {
          ended++;
          assert.match(error.code, /^(DISCONNECTED|TIMEOUT|CLOSED|NOT_HELD)$/);
        },
      );
    };
    for (let round = 0; round < 20; round++) {
      const client = system.client();
      const provider = system.provider();
      await items(system, provider, 3);
      const held: QueueMessage[] = [];
      client.consume(QUEUE, { group: `g${round}`, ack: 'manual' }, (message) => void held.push(message));
      // Without a listener, errors would go to the log, which is silent in this test.
      client.on('error', () => {});
      await stored(system);
      begin({ client, provider, held, follow });
      if (round % 2 === 0) await system.settle();
      system.server.network.cut(FRONT);
      if (round % 3 === 0) await system.advance(100);
      system.server.network.restore(FRONT);
      await system.advance(10_000);
      await Promise.all([client.close(), provider.close()]);
      await stored(system);
      assert.equal(ended, begun, `round ${round}`);
    }
    assert.ok(begun >= 20);
    assert.equal(system.server.sessions.length, 0);
  });
}

test('unconfirmed publishes and unacknowledged messages do not keep the process alive after close', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: QUEUE, kind: 'queue', storage: 'memory' }]);
  await assertExits(
    `const provider = await connectProvider(address);
     await provider.publishMany(${QUEUE}, [{ body: 'a' }, { body: 'b' }, { body: 'c' }]);
     const client = await connect(address);
     const loop = client.consume(${QUEUE}, { group: 'g' });
     const held = [];
     client.consume(${QUEUE}, { group: 'h', ack: 'manual' }, (message) => void held.push(message));
     for await (const message of loop) break;
     while (held.length < 3) await pause(5);
     const calls = Promise.allSettled([held[0].ack(), provider.publish(${QUEUE}, 'd'), client.queues.list()]);
     await Promise.all([client.close(), provider.close()]);
     await calls;`,
    local.address,
  );
  // Without a dispatcher, these publishes would otherwise wait for their five-minute timeout.
  await assertExits(
    `const provider = new Provider();
     provider.attach(openConnection('tcp://127.0.0.1:1', { attemptMs: 10 }));
     const calls = [];
     for (let index = 0; index < ${MAX_UNCONFIRMED} + 10; index++) calls.push(provider.publish(${QUEUE}, 'x'));
     calls.push(provider.publishMany(${QUEUE}, [{ body: 'y' }]), provider.drained());
     const settled = Promise.allSettled(calls);
     await provider.close();
     const codes = new Set((await settled).map(({ reason }) => reason?.code));
     if (![...codes].every((code) => ['LIMIT_EXCEEDED', 'DISCONNECTED', 'CLOSED'].includes(code))) throw new Error([...codes]);`,
    '',
  );
});
