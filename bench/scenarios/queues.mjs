import { turn } from '../lib/builds.mjs';
import { QueueSetup } from '../lib/queue-setup.mjs';
import { interleave, interleaveCold, pick } from '../lib/rounds.mjs';
import { StreamSetup } from '../lib/stream-setup.mjs';
import live from '../systems/trunkline.mjs';

const consumed = ['trunkline', 'redis-stream', 'rabbitmq-quorum', 'rabbitmq-classic', 'jetstream'];
const all = [...consumed, 'redis-raw', 'jetstream-raw'];

/** Creates a scenario that runs one kind of measurement for each shape. Each shape becomes one result row. */
function scenario({ name, systems, shapes, measure }) {
  return {
    name,
    title: shapes.map(({ title }) => title).join('; '),
    group: 'queues',
    systems,
    quick: systems,
    async run(bench) {
      const results = await interleave(bench, (system) => QueueSetup.open(system), {
        async measure(setup) {
          const byRow = {};
          for (const shape of shapes) {
            await turn();
            byRow[shape.name] = await measure(setup, shape, bench.quick);
          }
          return byRow;
        },
      });
      return shapes.map((shape) => row(shape, results));
    },
  };
}

function row({ name, title, ...shape }, results) {
  return { name, title, unit: 'messages/s', value: 'rate', better: 'more', ...shape, results: pick(results, name) };
}

const single = scenario({
  name: 'queue-few',
  systems: ['trunkline', 'redis-stream'],
  shapes: [1, 16].map((inFlight) => ({
    name: `queue-publish-${inFlight}`,
    title: `durable publish, ${inFlight} in flight, 100 B`,
    inFlight,
    size: 100,
  })),
  measure: (setup, { inFlight, size }, quick) =>
    setup.publish({ inFlight, size, warmMs: quick ? 500 : 1000, ms: quick ? 1000 : 3000 }),
});

const publish = scenario({
  name: 'queue-publish',
  systems: all,
  shapes: [
    {
      name: 'queue-publish-2048',
      title: 'durable publish, 2,048 in flight, 100 B',
      inFlight: 2048,
      size: 100,
    },
    {
      name: 'queue-publish-256',
      title: 'durable publish, 256 in flight, 100 B',
      inFlight: 256,
      size: 100,
    },
    {
      name: 'queue-publish-2048-1k',
      title: 'durable publish, 2,048 in flight, 1 KiB',
      inFlight: 2048,
      size: 1024,
    },
    { name: 'queue-publish-256-1k', title: 'durable publish, 256 in flight, 1 KiB', inFlight: 256, size: 1024 },
  ],
  measure: (setup, { inFlight, size }, quick) =>
    setup.publish({ inFlight, size, warmMs: quick ? 500 : 1000, ms: quick ? 1000 : 3000 }),
});

/** Measures durable publishing during the first seconds of new processes. */
const coldPublish = {
  name: 'cold-queue-publish-256',
  title: 'durable publish, 256 in flight, 100 B, cold',
  group: 'queues',
  systems: ['trunkline', 'redis-stream', 'redis-raw'],
  quick: [],
  async run(bench) {
    const { name, title } = coldPublish;
    const shape = { inFlight: 256, size: 100 };
    const results = await interleaveCold(bench, QueueSetup.open, {
      measure: async (setup) => ({
        [name]: await setup.publish({ ...shape, warmMs: 0, ms: bench.quick ? 300 : 2000 }),
      }),
    });
    return [row({ name, title, ...shape }, results)];
  },
};

const groups = scenario({
  name: 'queue-groups',
  systems: consumed,
  shapes: [
    {
      name: 'queue-group-1',
      title: 'publish → consume → ack, 1 group, 100 B',
      groups: 1,
      size: 100,
    },
    {
      name: 'queue-group-1-1k',
      title: 'publish → consume → ack, 1 group, 1 KiB',
      groups: 1,
      size: 1024,
    },
    { name: 'queue-group-3', title: 'publish → consume → ack, 3 groups, 100 B', groups: 3, size: 100 },
    { name: 'queue-group-3-1k', title: 'publish → consume → ack, 3 groups, 1 KiB', groups: 3, size: 1024 },
  ],
  measure: (setup, shape, quick) =>
    setup.groups({ groups: shape.groups, size: shape.size, inFlight: 2048, ms: quick ? 1000 : 3000 }),
});

const drain = scenario({
  name: 'queue-drain',
  systems: consumed,
  shapes: [{ name: 'queue-drain', title: 'draining a backlog, 1 group, 100 B', size: 100 }],
  measure: (setup, { size }, quick) => setup.drain({ count: quick ? 100_000 : 1_000_000, size, inFlight: 2048 }),
});

const WAITING = 1_000_000;

/** Checks that delayed messages use storage but do not reduce throughput. */
const waiting = {
  name: 'queue-waiting',
  title: 'publish → consume → ack with a million delayed messages',
  group: 'queues',
  systems: ['trunkline'],
  quick: ['trunkline'],
  async run(bench) {
    const [system] = bench.systems;
    if (system === undefined) return [];
    const setup = await QueueSetup.open(system);
    try {
      const shape = { count: WAITING, size: 100, inFlight: 2048, rounds: bench.rounds, ms: bench.quick ? 1000 : 3000 };
      const rounds = await setup.waiting(shape);
      return [
        {
          name: 'queue-waiting',
          title: `publish → consume → ack, 1 group, ${WAITING.toLocaleString('en')} delayed messages`,
          unit: 'messages/s',
          value: 'rate',
          better: 'more',
          results: { trunkline: rounds.map(({ full }) => full), empty: rounds.map(({ empty }) => empty) },
        },
      ];
    } finally {
      await setup.close();
    }
  },
};

const LIVE_RATE = 20_000;

/**
 * Measures live fan-out latency with an idle queue, with a saturated queue on the same dispatcher, and with a saturated
 * queue on another dispatcher. The last case isolates the effect of CPU contention.
 */
const beside = {
  name: 'queue-live',
  title: 'live 1 → 8 with a durable queue at full speed',
  group: 'queues',
  systems: ['trunkline'],
  quick: ['trunkline'],
  async run(bench) {
    const [system] = bench.systems;
    if (system === undefined) return [];
    const results = { trunkline: [], without: [], elsewhere: [] };
    const setups = [];
    try {
      for (let count = 0; count < 2; count++) setups.push(await QueueSetup.open(system));
      const [own, other] = setups;
      const { url, pid } = own;
      const server = { url, pid, stop: async () => {} };
      const shape = { senders: 1, receivers: 8, size: 100, stamps: true };
      const setup = await StreamSetup.open({ ...live, start: async () => server }, shape);
      setups.push(setup);
      const times = bench.quick ? { warmMs: 200, ms: 1500 } : { warmMs: 500, ms: 5000 };
      const measure = () => setup.latency({ rate: LIVE_RATE, ...times });
      const load = { size: 100, inFlight: 2048 };
      await measure();
      for (let round = 0; round < bench.rounds; round++) {
        await turn();
        results.without.push(await measure());
        results.trunkline.push(await own.busy(load, measure));
        results.elsewhere.push(await other.busy(load, measure));
      }
    } finally {
      for (const setup of setups.reverse()) await setup.close();
    }
    return ['p50', 'p99'].map((value) => ({
      name: `queue-live-${value}`,
      title: `live 1 → 8, ${LIVE_RATE.toLocaleString('en')} msg/s under queue load, ${value}`,
      unit: 'µs',
      value,
      better: 'less',
      results,
    }));
  },
};

export default [single, publish, coldPublish, groups, drain, waiting, beside];
