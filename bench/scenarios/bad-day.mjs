// Queues whose messages fail, wait, expire or are dropped.
import { loadAmqpSystem } from '../lib/amqp-system.mjs';
import { withDeadline } from '../lib/deadline.mjs';
import { treeCpuSeconds } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { interleaveCold, pick } from '../lib/rounds.mjs';
import ordered from '../queue-systems/trunkline-ordered.mjs';

/** Time after which an unfinished step fails the run. */
const LIMIT_MS = 120_000;

const JOBS = { systems: ['trunkline', 'bullmq'], role: 'job-backlog', start: (system) => system.start() };
const AMQP = {
  systems: ['trunkline', 'rabbitmq-quorum', 'rabbitmq-classic'],
  role: 'amqp-backlog',
  // Trunkline's queue adapter has no AMQP listener.
  start: async (system) => ((await loadAmqpSystem(system.name)) ?? system).start(),
};

const retryAfter = (delayMs) => ({ attempts: 4, delayMs, jitter: 0.25 });
const FULL_RETRY = retryAfter(1500);
/** Trunkline's default backoff. */
const DEFAULT_RETRY = { attempts: 4, delayMs: 5000, jitter: 0.2 };

const CPU_ROWS = [{ suffix: '', label: 'server CPU time', unit: 'µs', value: 'cpuUs', better: 'less' }];
const TENANT_ROWS = [
  { suffix: '-rate', label: 'healthy jobs', unit: 'jobs/s', value: 'healthyRate', better: 'more', cpu: 'none' },
  { suffix: '-p50', label: 'their median delay', unit: 'ms', value: 'p50', better: 'less' },
  { suffix: '-p99', label: 'their p99 delay', unit: 'ms', value: 'p99', better: 'less' },
];

/** An unordered queue has no blocked key, because it would run all jobs of that key. */
function blockedKey(keys, count) {
  const loadOf = (blocked, jobs) => ({ blocked, count: jobs, keys });
  return {
    name: `bad-blocked-key-${keys}`,
    title: `a backlog of ${keys} keys behind a blocked key`,
    systems: ['trunkline', 'trunkline-ordered'],
    role: 'tenant-jobs',
    start: (system) => system.startWithBacklogs?.(2) ?? system.start(),
    adapt: (load, system) => (system.name === 'trunkline' ? { ...load, blocked: 0 } : load),
    prepare: 'storeBehindBlockedKey',
    measured: 'drain',
    loads: {
      full: loadOf(200_000, count),
      quick: loadOf(200_000, count / 4),
      warm: loadOf(1000, count / 2),
      smoke: loadOf(10, 50),
    },
  };
}

/** The small backlog is drained this many times, because one takes too little CPU time to measure. */
const SMALL_REPEATS = 10;
const importOf = (count) => ({ count, keys: 50, size: 1000, limitMs: 5 * LIMIT_MS });
/** These rows run an ordered queue under the name `trunkline`, which is the system that `--against` compares. */
const IMPORT = {
  systems: ['trunkline'],
  adapter: ordered.name,
  role: 'tenant-jobs',
  start: () => ordered.startWithBacklogs(SMALL_REPEATS + 2),
};

/** `prepare` and `measured` are functions of the role. Each receives one of the `loads`, which `adapt` may change for a system. */
export const workloads = [
  {
    ...JOBS,
    name: 'bad-failing',
    title: '5% of a batch keeps failing',
    prepare: 'createQueue',
    measured: 'failing',
    loads: {
      full: { count: 60_000, size: 500, retry: FULL_RETRY },
      quick: { count: 15_000, size: 2000, retry: retryAfter(400) },
      warm: { count: 5000, size: 500, retry: retryAfter(50) },
      smoke: { count: 100, size: 500, retry: retryAfter(10) },
    },
  },
  {
    ...JOBS,
    name: 'bad-delayed',
    title: 'randomly delayed jobs',
    prepare: 'createQueue',
    measured: 'delayed',
    loads: {
      full: { count: 60_000, size: 500, delayMs: 7000 },
      quick: { count: 15_000, size: 2000, delayMs: 2000 },
      warm: { count: 5000, size: 500, delayMs: 400 },
      smoke: { count: 100, size: 500, delayMs: 20 },
    },
  },
  {
    name: 'bad-tenant',
    title: 'one tenant fails slowly',
    systems: ['trunkline', 'trunkline-ordered', 'bullmq'],
    role: 'tenant-jobs',
    // One queue is for the warm-up, and one for the measurement.
    start: (system) => system.startWithBacklogs?.(2, DEFAULT_RETRY) ?? system.start(),
    prepare: 'createQueue',
    measured: 'besideFailingTenant',
    rows: TENANT_ROWS,
    loads: {
      full: { count: 3000, rate: 200, failing: 1000, failMs: 250, retry: DEFAULT_RETRY },
      quick: { count: 2000, rate: 200, failing: 1000, failMs: 250, retry: DEFAULT_RETRY },
      warm: { count: 1000, rate: 1000, failing: 200, failMs: 10, retry: DEFAULT_RETRY },
      smoke: { count: 20, rate: 200, failing: 5, failMs: 10, retry: DEFAULT_RETRY },
    },
  },
  blockedKey(1000, 200_000),
  blockedKey(100, 100_000),
  blockedKey(10, 20_000),
  {
    ...IMPORT,
    name: 'bad-import-publish',
    title: '50 keys publish in batches',
    prepare: 'createQueue',
    measured: 'importBatches',
    rows: [{ suffix: '', label: 'confirmed jobs', unit: 'jobs/s', value: 'jobRate', better: 'more' }],
    loads: { full: importOf(500_000), quick: importOf(200_000), warm: importOf(20_000), smoke: importOf(100) },
  },
  {
    ...IMPORT,
    name: 'bad-import-drain',
    title: 'the batches of 50 keys, drained',
    prepare: 'storeBatches',
    measured: 'drain',
    baseline: { name: 'a backlog of 5,000', load: importOf(5000), repeats: SMALL_REPEATS },
    loads: { full: importOf(500_000), quick: importOf(50_000), warm: importOf(20_000), smoke: importOf(100) },
  },
  {
    ...AMQP,
    name: 'bad-wait-queue',
    title: 'AMQP wait queue',
    prepare: 'createWaitQueue',
    measured: 'flowThroughWaitQueue',
    loads: {
      full: { count: 14_000, size: 3000, rate: 1000, ttlMs: 10_000 },
      quick: { count: 3500, size: 12_000, rate: 1000, ttlMs: 2500 },
      warm: { count: 1500, size: 3000, rate: 1000, ttlMs: 200 },
      smoke: { count: 50, size: 3000, rate: 1000, ttlMs: 20 },
    },
  },
  {
    ...AMQP,
    name: 'bad-full-queue',
    title: 'publishes to a full AMQP queue',
    prepare: 'createFullQueue',
    measured: 'publishToFullQueue',
    loads: {
      full: { count: 4000, size: 1000, maxLength: 30_000 },
      quick: { count: 1000, size: 1000, maxLength: 30_000 },
      warm: { count: 1000, size: 1000, maxLength: 1000 },
      smoke: { count: 10, size: 1000, maxLength: 50 },
    },
  },
];

/** Starts a server and a client process. `measure` runs a load on new queues, and throws unless it completes. */
export async function openWorkload({ name, role, adapter, start, adapt, prepare, measured }, system) {
  const processes = new ProcessGroup(system, await start(system));
  const { pid, url } = processes.server;
  const client = processes.worker(role);
  const setUp = (step, args) =>
    withDeadline(client.call(step, args), args.limitMs ?? LIMIT_MS, () => `${name}: ${step}`);
  try {
    await setUp('open', { system: adapter ?? system.name, url, queueType: system.queueType });
  } catch (error) {
    await processes.close();
    throw error;
  }
  return {
    async measure(given) {
      const load = { limitMs: LIMIT_MS, ...(adapt?.(given, system) ?? given) };
      await setUp(prepare, load);
      const [before, begin] = [treeCpuSeconds(pid), performance.now()];
      const counts = await client.call(measured, load);
      const serverCpu = treeCpuSeconds(pid) - before;
      const seconds = (performance.now() - begin) / 1000;
      const { count } = load;
      return { cpuUs: (serverCpu * 1e6) / count, jobRate: count / seconds, serverCpu, seconds, count, ...counts };
    },
    close: () => processes.close(),
  };
}

/** Returns the mean CPU time per job of a small load, with which the same server's full load is compared. */
async function measureBaseline(setup, { load, repeats }) {
  let cpuUs = 0;
  for (let left = repeats; left > 0; left--) cpuUs += (await setup.measure(load)).cpuUs / repeats;
  return { cpuUs };
}

function scenario(workload) {
  const { name, title, systems, loads, baseline, rows = CPU_ROWS } = workload;
  return {
    name,
    title: `${title}, ${rows[0].label}`,
    group: 'bad-day',
    systems,
    quick: systems,
    async run(bench) {
      const results = await interleaveCold(bench, (system) => openWorkload(workload, system), {
        async measure(setup) {
          await setup.measure(loads.warm);
          const small = baseline && (await measureBaseline(setup, baseline));
          return { ...(await setup.measure(bench.quick ? loads.quick : loads.full)), small };
        },
      });
      if (baseline !== undefined) results[baseline.name] = pick(results, 'small').trunkline;
      return rows.map(({ suffix, label, ...row }) => ({
        name: name + suffix,
        title: `${title}, ${label}`,
        ...row,
        results,
      }));
    },
  };
}

export default workloads.map(scenario);
