import { setTimeout as pause } from 'node:timers/promises';
import { childrenOf, cpuOf } from '../lib/machine.mjs';
import { Worker } from '../lib/processes.mjs';
import { interleave } from '../lib/rounds.mjs';
import queueSystem from '../queue-systems/trunkline.mjs';

const CODE = 1;
/**
 * The warm-up has windows like the measurement. V8 shrinks the young generation of a process that idles through one long
 * warm-up of the others, which then collects garbage more often.
 */
const WINDOW = { count: 3, warm: 2, ms: 2000 };
const QUICK_WINDOW = { count: 3, warm: 4, ms: 500 };
const service = {
  code: CODE,
  params: { properties: { topic: { type: 'string' } }, required: ['topic'] },
  source: { name: 'feed', topic: '{topic}', messages: { topic: '/stream', body: '/data' } },
};

async function open({ name }) {
  const [feed, reader] = [new Worker('feed'), new Worker('feed')];
  const url = await feed.call('serve');
  const stopWorkers = () => Promise.all([feed.stop(), reader.stop()]);
  if (name === 'ws') {
    await reader.call('readPlain', { url });
    return { feed, reader, pids: [reader.pid], close: stopWorkers };
  }
  const server = await queueSystem.start({ sources: { feed: { websocket: url } }, services: [service] });
  await reader.call('subscribe', { url: server.url, code: CODE });
  return { feed, reader, pids: [server.pid, ...childrenOf(server.pid)], close: () => stopWorkers().then(server.stop) };
}

/** Lets the feed send for `ms`, and returns the number of messages that have arrived. */
async function flow({ feed, reader }, ms) {
  const before = await reader.call('count');
  await feed.call('send', { on: true });
  await pause(ms);
  await feed.call('send', { on: false });
  await pause(50);
  return (await reader.call('count')) - before;
}

const scenario = {
  name: 'feed',
  title: 'WebSocket source',
  systems: ['trunkline'],
  quick: [],
  async run(bench) {
    const { count, warm, ms } = bench.quick ? QUICK_WINDOW : WINDOW;
    const systems = [...bench.systems, { name: 'ws', title: 'plain ws client' }];
    const windows = await interleave({ ...bench, systems, rounds: warm + bench.rounds * count }, open, {
      async measure(setup) {
        const { value: delivered, seconds } = await cpuOf(setup.pids, () => flow(setup, ms));
        return { delivered, cpuUs: (seconds * 1e6) / delivered };
      },
    });
    const results = Object.fromEntries(Object.entries(windows).map(([name, all]) => [name, all.slice(warm)]));
    const title = 'WebSocket source, CPU time per message';
    return [{ name: 'feed', title, unit: 'µs', value: 'cpuUs', better: 'less', results }];
  },
};

export default [scenario];
