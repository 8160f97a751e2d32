import { residentBytes } from '../lib/machine.mjs';
import { PageSetup } from '../lib/page-setup.mjs';
import { interleaveCold } from '../lib/rounds.mjs';

const CLIENTS = 5000;
const QUICK_CLIENTS = 1000;
const UPDATE = { size: 100, everyMs: 1000 };
const WARM_UPDATES = 3;
/** The measurement lasts as long as one pause of a client's heartbeats, so that it includes their average cost. */
const UPDATES = 22;
/**
 * Updates before the memory is read. V8 shrinks its young generation up to 25 s after the burst of connections, and
 * returns those 12 MiB 8 s later, so an earlier reading would depend on the timing of one garbage collection.
 */
const SETTLE_UPDATES = 15;

/** Measures the server's memory per client and its CPU time per delivered update. */
async function measure(setup, count) {
  const before = residentBytes(setup.pid);
  await setup.connect(count);
  await setup.deliver({ ...UPDATE, count: WARM_UPDATES });
  const cpuUs = ((await setup.deliver({ ...UPDATE, count: UPDATES })) * 1e6) / (UPDATES * count);
  await setup.deliver({ ...UPDATE, count: SETTLE_UPDATES });
  return { kibibytes: (residentBytes(setup.pid) - before) / count / 1024, rate: 1e6 / cpuUs, cpuUs };
}

const scenario = {
  name: 'pages',
  title: '5,000 WebSocket clients with one update per second',
  systems: ['trunkline', 'nchan'],
  quick: [],
  async run(bench) {
    const count = bench.quick ? QUICK_CLIENTS : CLIENTS;
    const open = (system) => PageSetup.open(system, 'ws');
    const results = await interleaveCold(bench, open, { measure: (setup) => measure(setup, count) });
    const title = `${count.toLocaleString('en')} WebSocket clients`;
    const memory = { name: 'pages-memory', title: `${title}, memory per client`, unit: 'KiB', value: 'kibibytes' };
    const updates = {
      name: 'pages-updates',
      title: `${title}, updates per CPU second`,
      unit: 'events/s',
      value: 'rate',
    };
    return [
      { ...memory, better: 'less', results },
      { ...updates, better: 'more', results },
    ];
  },
};

export default [scenario];
