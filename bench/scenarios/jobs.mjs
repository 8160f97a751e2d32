import { cpuOf } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { interleave, pick } from '../lib/rounds.mjs';

const CONCURRENCIES = [1, 16];
const WINDOW = { count: 3, warmMs: 4000, ms: 1000 };
const QUICK_WINDOW = { count: 3, warmMs: 1000, ms: 300 };

export async function openJobs(system) {
  const processes = new ProcessGroup(system, await system.start());
  const application = processes.worker('job-application');
  await application.call('open', { system: system.name, url: processes.url });
  return { application, pids: [processes.server.pid, application.pid], close: () => processes.close() };
}

const jobs = {
  name: 'queue-jobs',
  title: 'jobs added and processed',
  group: 'queues',
  systems: ['trunkline', 'bullmq'],
  quick: ['trunkline', 'bullmq'],
  async run(bench) {
    const { count, warmMs, ms } = bench.quick ? QUICK_WINDOW : WINDOW;
    const results = await interleave({ ...bench, rounds: bench.rounds * count }, openJobs, {
      async measure({ application, pids }, window) {
        const byRow = {};
        for (const concurrency of CONCURRENCIES) {
          if (window === 0) await application.call('measure', { concurrency, ms: warmMs });
          const { value, seconds } = await cpuOf(pids, () => application.call('measure', { concurrency, ms }));
          byRow[concurrency] = { rate: value.rate, cpuUs: (seconds * 1e6) / value.count };
        }
        return byRow;
      },
    });
    return CONCURRENCIES.map((concurrency) => ({
      name: `queue-jobs-${concurrency}`,
      title: `jobs added and processed, ${concurrency} at a time`,
      unit: 'messages/s',
      value: 'rate',
      better: 'more',
      results: pick(results, concurrency),
    }));
  },
};

export default [jobs];
