// Lets a heap of 28 MiB grow by 1 MiB in each of 12 periods, and prints the number of forced full collections.
import { constants, type NodeGCPerformanceDetail, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { collectAll, collectGarbageEarly, collectYoung } from '../../../../proto/dist/transports/collect-young.js';

const MIB = 1024 * 1024;
const mebibyte = () => new Array(MIB / 8).fill(0.5);

let now = 0;
performance.now = () => now;
collectGarbageEarly();
collectAll();
const held = Array.from({ length: 28 - Math.round(process.memoryUsage().heapUsed / MIB) }, mebibyte);
collectAll();
await nextTurn();

let collections = 0;
new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    const { kind, flags } = (entry as unknown as { detail: NodeGCPerformanceDetail }).detail;
    const isForced = (flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED) !== 0;
    if (isForced && kind === constants.NODE_PERFORMANCE_GC_MAJOR) collections++;
  }
}).observe({ entryTypes: ['gc'] });
for (let period = 0; period < 12; period++) {
  now += 2000;
  held.push(mebibyte());
  collectYoung(new Uint8Array(9 * MIB).length);
  await nextTurn();
}
process.once('beforeExit', () => console.log(collections));
