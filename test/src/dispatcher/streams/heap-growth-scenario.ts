import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { nothing } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

/** Subscribes and unsubscribes `cycles` times with unique params, and asserts that the heap does not grow. */
export async function assertFlatHeap(cycles: number): Promise<void> {
  const system = await MemorySystem.start([{ code: 100 }]);
  system.server.runtime.tap = () => {};
  const provider = system.provider();
  provider.provide(100, () => () => {});
  const client = system.client();
  let next = 0;
  const cycle = async (count: number) => {
    for (let done = 0; done < count; done += 500) {
      const handles = Array.from({ length: 500 }, () => client.subscribe(100, { params: { number: next++ } }));
      await system.settle();
      for (const handle of handles) void handle.unsubscribe();
      await system.settle();
    }
  };
  await cycle(5000);
  collect();
  const before = process.memoryUsage().heapUsed;
  await cycle(cycles);
  collect();
  const grown = process.memoryUsage().heapUsed - before;
  // Allow 50 bytes per cycle. A leak of 100 bytes per cycle would amount to 10 MB after 100,000 cycles.
  assert.ok(grown < Math.max(1e6, cycles * 50), `the heap grew by ${grown} bytes`);
  assert.deepEqual(client.counts, { subscriptions: 0, lines: 0, calls: 0, sends: 0 });
  assert.equal(provider.subscriptions, 0);
  assert.deepEqual(system.server.leftovers(), nothing);
}
