import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEAD } from '../support/memory-queue-system.js';
import type { MemorySystem } from '../support/memory-system.js';
import { items, member, QUEUE, startQueueSystem } from '../support/queue-clients.js';

/** Lets time pass, and then runs the overdue timers before any input is read. */
function stall({ server: { runtime } }: MemorySystem, ms: number): void {
  runtime.time += ms;
  runtime.timers.advance();
}

async function start() {
  const system = await startQueueSystem({ ackTimeout: '500ms', maxDeliveries: 1, deadLetter: DEAD });
  const { got, kill } = await member(system, { concurrency: 2 });
  await items(system, system.provider(), 2);
  const depths = () => [QUEUE, DEAD].map((code) => system.server.owner.queues.find(code)!.depth);
  return { system, got, kill, depths };
}

test('a stall of the dispatcher fails only the job that was not acknowledged', async () => {
  const { system, got, depths } = await start();
  void got[0]!.ack();
  stall(system, 1000);
  await system.advance(1000);
  assert.deepEqual(depths(), [0, 1]);
});

test('a consumer that gives up its session during a stall of the dispatcher fails no job', async () => {
  const { system, kill, depths } = await start();
  stall(system, 10_000);
  kill();
  await system.advance(1000);
  assert.deepEqual(depths(), [2, 0]);
});

test('jobs still time out if every timer of the dispatcher is late', async () => {
  const { system, depths } = await start();
  for (let round = 0; round < 10; round++) {
    stall(system, 300);
    await system.settle();
  }
  assert.deepEqual(depths(), [0, 2]);
});

test('last attempts that a stall interrupts are not crash suspects, and run together again', async () => {
  const options = { maxDeliveries: 3, deadLetter: DEAD, retry: 'immediate' } as const;
  const system = await startQueueSystem(options, [{ code: 4003, kind: 'queue' }]);
  const provider = system.provider();
  void provider.publish(4003, 'report');
  await items(system, provider, 2);
  const work = async () => {
    const client = system.client();
    let running = 0;
    client.consume(4003, { group: 'g' }, () => new Promise(() => running++));
    client.consume(QUEUE, { group: 'g', concurrency: 2 }, (message) =>
      message.deliveries < 3 ? message.nack() : new Promise<void>(() => running++),
    );
    await system.advance(5000);
    assert.equal(running, 3);
    return client;
  };
  const interrupted = await work();
  stall(system, 10_000);
  system.kill(interrupted.connection);
  await system.advance(1000);
  const { crashSuspects } = system.server.owner.queues.find(QUEUE)!.groups.get('g')!;
  assert.deepEqual([...crashSuspects.rolesIn([{ first: 1, last: 2 }])], []);
  await work();
});
