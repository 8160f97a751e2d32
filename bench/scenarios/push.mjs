import { PushSetup } from '../lib/push-setup.mjs';
import { interleaveCold, pick } from '../lib/rounds.mjs';

const USERS = 1000;
/** Numbers of events per user. */
const WARM_EVENTS = 20;
const EVENTS = 100;
const QUICK_EVENTS = 30;
const MODES = { single: 'one event per post', batch: 'batches of 1,000 events' };

async function measure(setup, count) {
  const result = {};
  for (const mode of Object.keys(MODES)) {
    await setup.deliver(mode, WARM_EVENTS);
    const cpuUs = ((await setup.deliver(mode, count)) * 1e6) / (count * USERS);
    result[mode] = { rate: 1e6 / cpuUs, cpuUs };
  }
  return result;
}

const scenario = {
  name: 'push',
  title: 'HTTP posts to 1,000 users with one page each',
  systems: ['trunkline', 'nchan'],
  quick: [],
  async run(bench) {
    const count = bench.quick ? QUICK_EVENTS : EVENTS;
    const open = (system) => PushSetup.open(system, USERS);
    const results = await interleaveCold(bench, open, { measure: (setup) => measure(setup, count) });
    return Object.entries(MODES).map(([mode, title]) => ({
      name: `push-${mode}`,
      title: `Push to 1,000 users, ${title}, per CPU second`,
      unit: 'events/s',
      value: 'rate',
      better: 'more',
      results: pick(results, mode),
    }));
  },
};

export default [scenario];
