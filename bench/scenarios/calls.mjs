import { cpuOf } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { interleave, pick } from '../lib/rounds.mjs';
import trunkline, { STORM } from '../systems/trunkline.mjs';

const IN_FLIGHT = [1, 64];
const WINDOW = { count: 3, warmMs: 2000, ms: 1000 };
const QUICK_WINDOW = { count: 3, warmMs: 1000, ms: 300 };

async function open({ name: system, service }) {
  const processes =
    service === undefined
      ? await ProcessGroup.open(system)
      : new ProcessGroup(trunkline, await trunkline.start({ services: [{ code: STORM, ...service }] }));
  const [provider, caller] = [processes.worker('caller'), processes.worker('caller')];
  for (const worker of [provider, caller])
    await worker.call('open', { system, url: processes.url, serves: service?.serves });
  await provider.call('answer');
  const pids = [processes.server.pid, provider.pid, caller.pid];
  return { caller, pids, close: () => processes.close() };
}

/** Measures the rate of calls at each number in flight, and returns one row for each. */
async function rateRows(bench, start, name, title) {
  const { count, warmMs, ms } = bench.quick ? QUICK_WINDOW : WINDOW;
  const results = await interleave({ ...bench, rounds: bench.rounds * count }, start, {
    async measure({ caller, pids }, window) {
      const byRow = {};
      for (const inFlight of IN_FLIGHT) {
        if (window === 0) await caller.call('measure', { inFlight, ms: warmMs });
        const { value, seconds } = await cpuOf(pids, () => caller.call('measure', { inFlight, ms }));
        byRow[inFlight] = { rate: value.rate, cpuUs: (seconds * 1e6) / value.count };
      }
      return byRow;
    },
  });
  return IN_FLIGHT.map((inFlight) => ({
    name: `${name}-${inFlight}`,
    title: `${title}, ${inFlight} in flight`,
    unit: 'requests/s',
    value: 'rate',
    better: 'more',
    results: pick(results, inFlight),
  }));
}

const requests = {
  name: 'request',
  title: 'request and reply',
  systems: ['trunkline', 'nats'],
  quick: ['trunkline', 'nats'],
  run: (bench) => rateRows(bench, open, 'request', 'request and reply'),
};

const KINDS = [
  { name: 'trunkline', service: { serves: 'commands', deadline: '20s' } },
  { name: 'declared', service: { serves: 'calls', deadline: '20s' } },
  { name: 'undeclared', service: {} },
];

/** Each kind has its own dispatcher, so that the calls do not pay for collecting the kept outcomes. */
const commands = {
  name: 'command',
  title: 'a command, compared with calls',
  systems: ['trunkline'],
  quick: [],
  async run(bench) {
    const { count, warmMs, ms } = bench.quick ? QUICK_WINDOW : WINDOW;
    const kinds = { ...bench, systems: KINDS, rounds: bench.rounds * count };
    const results = await interleave(kinds, ({ service }) => open({ name: 'trunkline', service }), {
      async measure({ caller, pids: [dispatcher] }, window) {
        const byRow = {};
        for (const inFlight of IN_FLIGHT) {
          if (window === 0) await caller.call('measure', { inFlight, ms: 2 * warmMs });
          const { value, seconds } = await cpuOf([dispatcher], () => caller.call('measure', { inFlight, ms }));
          byRow[inFlight] = { cpuUs: (seconds * 1e6) / value.count };
        }
        return byRow;
      },
    });
    return IN_FLIGHT.map((inFlight) => ({
      name: `command-${inFlight}`,
      title: `a command, ${inFlight} in flight`,
      unit: 'µs of dispatcher CPU per request',
      value: 'cpuUs',
      better: 'less',
      results: pick(results, inFlight),
    }));
  },
};

/** The plain variant has the same data and options, but checks nothing at the dispatcher or in its clients. */
const contracts = {
  name: 'contract',
  title: 'a call through a contract, compared with a plain one',
  systems: ['trunkline'],
  quick: [],
  async run(bench) {
    const variants = { ...bench, systems: [{ name: 'trunkline' }, { name: 'plain' }] };
    return rateRows(variants, ({ name }) => openVariant(name === 'plain'), 'contract', 'a call through a contract');
  },
};

async function openVariant(isPlain) {
  const { contractFile } = await import('../lib/echo-contract.mjs');
  const options = isPlain
    ? { services: [{ code: STORM, serves: 'calls', deadline: '20s' }] }
    : { services: [], contracts: [contractFile(STORM)] };
  const processes = new ProcessGroup(trunkline, await trunkline.start(options));
  const [provider, caller] = [processes.worker('contract-caller'), processes.worker('contract-caller')];
  await provider.call('answer', { url: processes.url, code: STORM, isPlain });
  await caller.call('open', { url: processes.url, code: STORM, isPlain });
  return { caller, pids: [processes.server.pid, provider.pid, caller.pid], close: () => processes.close() };
}

export default [requests, commands, contracts];
