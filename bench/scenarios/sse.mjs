import { cpuSeconds, residentBytes } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { freePort } from '../lib/processes.mjs';
import trunkline from '../systems/trunkline.mjs';

const CODE = 1;
const CLIENTS = 10_000;
const QUICK_CLIENTS = 1000;
/** Events arrive one at a time, so any batching is done by the dispatcher. */
const EVENTS = { count: 500, size: 100, everyMs: 10 };
/** Number of events that are each delivered before the next is sent, so that every event needs its own write. */
const SINGLE_EVENTS = 30;

/** Measures the dispatcher's memory per client and its CPU time per event. */
async function measure(count) {
  const port = await freePort();
  const processes = new ProcessGroup(trunkline, await trunkline.start({ http: `127.0.0.1:${port}` }));
  try {
    const { pid } = processes.server;
    const provider = await processes.provider({ codes: [CODE] });
    const clients = processes.worker('sse-clients');
    const before = residentBytes(pid);
    await clients.call('open', { port, code: CODE, count });
    const begin = cpuSeconds(pid);
    const total = count * EVENTS.count;
    await Promise.all([provider.call('tick', EVENTS), clients.call('received', { total })]);
    const middle = cpuSeconds(pid);
    const kibibytes = (residentBytes(pid) - before) / count / 1024;
    for (let sent = 1; sent <= SINGLE_EVENTS; sent++) {
      await provider.call('tick', { ...EVENTS, count: 1 });
      await clients.call('received', { total: total + sent * count });
    }
    return { kibibytes, rate: total / (middle - begin), single: (SINGLE_EVENTS * count) / (cpuSeconds(pid) - middle) };
  } finally {
    await processes.close();
  }
}

const scenario = {
  name: 'sse',
  title: '10,000 clients of Server-Sent Events',
  systems: ['trunkline'],
  quick: [],
  async run(bench) {
    const count = bench.quick ? QUICK_CLIENTS : CLIENTS;
    const results = { trunkline: [] };
    for (let round = 0; round < bench.rounds; round++) results.trunkline.push(await measure(count));
    const title = `${count.toLocaleString('en')} SSE clients`;
    const memory = { name: 'sse-memory', title: `${title}, memory per client`, unit: 'KiB', value: 'kibibytes' };
    const events = { name: 'sse-events', title: `${title}, events per CPU second`, unit: 'events/s', value: 'rate' };
    return [
      // With few clients, the fixed growth of the heap outweighs the memory of the clients.
      { ...memory, better: 'less', results, targets: bench.quick ? [] : [{ atMost: 60 }] },
      { ...events, better: 'more', results, targets: bench.quick ? [] : [{ atLeast: 150_000 }] },
      { ...events, name: 'sse-single', title: `${title}, one write per event`, value: 'single', results, targets: [] },
    ];
  },
};

export default [scenario];
