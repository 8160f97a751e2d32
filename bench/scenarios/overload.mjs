import { ProcessGroup } from '../lib/process-group.mjs';
import { interleaveCold, pick } from '../lib/rounds.mjs';

const SERVICE = { places: 64, workMs: 400 };
const CAPACITY = (1000 * SERVICE.places) / SERVICE.workMs;
const CALLERS = { timeoutMs: 2000, attempts: 3 };
/** The offered loads in percent of the capacity, in order. The last shows the recovery. */
const STEPS = [60, 90, 150, 200, 300, 60];
const QUICK_STEPS = [300, 60];
const SETTLE_MS = 8000;
const MEASURE_MS = 4000;
const MAX_ROUNDS = 3;

const rateOf = (percent) => (CAPACITY * percent) / 100;

async function open({ name: system }) {
  const processes = await ProcessGroup.open(system);
  const [provider, caller] = [processes.worker('overload'), processes.worker('overload')];
  for (const worker of [provider, caller]) await worker.call('open', { system, url: processes.url });
  await provider.call('answer', SERVICE);
  return { caller, close: () => processes.close() };
}

const overload = {
  name: 'overload',
  title: 'answered calls against offered load',
  systems: ['trunkline', 'nats'],
  quick: [],
  async run(bench) {
    const steps = bench.quick ? QUICK_STEPS : STEPS;
    const results = await interleaveCold({ ...bench, rounds: Math.min(bench.rounds, MAX_ROUNDS) }, open, {
      async measure({ caller }) {
        const byStep = [];
        for (const rate of steps.map(rateOf)) {
          await caller.call('offer', { ...CALLERS, rate, ms: SETTLE_MS });
          byStep.push({ answered: await caller.call('offer', { ...CALLERS, rate, ms: MEASURE_MS }) });
        }
        return byStep;
      },
    });
    return steps.map((percent, index) => ({
      ...(index === steps.length - 1
        ? { name: 'overload-after', title: `slow calls, back at ${percent}% of the capacity` }
        : {
            name: `overload-${percent}`,
            title: `slow calls at ${percent}% of the capacity`,
            offered: rateOf(percent),
            capacity: CAPACITY,
          }),
      unit: 'answers/s',
      value: 'answered',
      better: 'more',
      results: pick(results, index),
    }));
  },
};

export default [overload];
