import { interleave, interleaveCold } from '../lib/rounds.mjs';
import { StreamSetup } from '../lib/stream-setup.mjs';

const WINDOW = { warmMs: 1500, ms: 4000 };
/**
 * A quick run warms up once and then interleaves short windows, so that a pause of the virtual machine affects only one
 * window.
 */
const QUICK = { count: 3, warmMs: 150, ms: 300, firstMs: 500 };

/** The first seconds of new processes, without a warm-up. */
const COLD = { ms: 2000, quickMs: 1000 };

const peers = ['limit', 'nats', 'nats-c', 'redis', 'mosquitto', 'rabbitmq'];

const RATE_ROW = { unit: 'deliveries/s', value: 'rate', better: 'more' };

/** Creates a scenario that measures deliveries per second with senders at full speed. */
export function throughput({ name, title, quick = [], more = [], systems = peers, ...shape }) {
  return {
    name,
    title,
    systems: ['trunkline', ...more, ...systems],
    /** Systems to measure in a quick run. An empty list excludes the scenario from quick runs. */
    quick,
    async run(bench) {
      const { quick } = bench;
      const windows = quick ? { ...bench, rounds: bench.rounds * QUICK.count } : bench;
      const results = await interleave(windows, (system) => StreamSetup.open(system, shape), {
        async measure(setup, window) {
          if (!quick) return setup.throughput(WINDOW);
          if (window === 0) await setup.throughput({ warmMs: 0, ms: QUICK.firstMs });
          return setup.throughput(QUICK);
        },
      });
      return [{ name, title, ...RATE_ROW, bytes: shape.size, results }];
    },
  };
}

const all = ['trunkline', 'limit', 'nats', 'nats-c'];
const withoutLimit = ['trunkline', 'nats'];
/** Creates the warm and the cold scenario of a main row. */
function warmAndCold(options) {
  const { senders, receivers, size } = options;
  const name = `cold-${options.name}`;
  const title = `${options.title}, cold`;
  const cold = {
    name,
    title,
    systems: all,
    quick: [],
    async run(bench) {
      const results = await interleaveCold(bench, (system) => StreamSetup.open(system, { senders, receivers, size }), {
        measure: (setup) => setup.throughput({ warmMs: 0, ms: bench.quick ? COLD.quickMs : COLD.ms }),
      });
      return [{ name, title, ...RATE_ROW, bytes: size, results }];
    },
  };
  return [throughput(options), cold];
}

/**
 * Creates a throughput scenario whose receivers use WebSocket. The row reports `trunkline-ws` under the name
 * `trunkline`.
 */
function webSocket(options) {
  const scenario = throughput(options);
  return {
    ...scenario,
    systems: ['trunkline-ws', 'nats-ws'],
    async run(bench) {
      const rows = await scenario.run(bench);
      return rows.map(({ results: { 'trunkline-ws': trunkline = [], ...others }, ...row }) => ({
        ...row,
        results: { trunkline, ...others },
      }));
    },
  };
}

export default [
  throughput({ name: 'pair-16', title: '1 → 1, 16 B', senders: 1, receivers: 1, size: 16 }),
  ...warmAndCold({
    name: 'pair-100',
    title: '1 → 1, 100 B',
    senders: 1,
    receivers: 1,
    size: 100,
    more: ['views', 'handler'],
    quick: all,
  }),
  ...warmAndCold({ name: 'pair-1k', title: '1 → 1, 1 KiB', senders: 1, receivers: 1, size: 1024 }),
  ...warmAndCold({
    name: 'pair-16k',
    title: '1 → 1, 16 KiB',
    senders: 1,
    receivers: 1,
    size: 16 * 1024,
    quick: [...withoutLimit, 'nats-c'],
  }),
  ...warmAndCold({
    name: 'fan-8',
    title: '1 → 8, 100 B',
    senders: 1,
    receivers: 8,
    size: 100,
    more: ['views'],
    quick: all,
  }),
  throughput({
    name: 'fan-64',
    title: '1 → 64, 100 B',
    senders: 1,
    receivers: 64,
    size: 100,
    quick: withoutLimit,
  }),
  webSocket({
    name: 'ws-pair-128',
    title: 'WebSocket, 1 → 1, 128 B',
    senders: 1,
    receivers: 1,
    size: 128,
  }),
  webSocket({
    name: 'ws-pair-16k',
    title: 'WebSocket, 1 → 1, 16 KiB',
    senders: 1,
    receivers: 1,
    size: 16_384,
  }),
  webSocket({
    name: 'ws-fan-128',
    title: 'WebSocket, 1 → 8, 128 B',
    senders: 1,
    receivers: 8,
    size: 128,
  }),
  webSocket({
    name: 'ws-fan-16k',
    title: 'WebSocket, 1 → 8, 16 KiB',
    senders: 1,
    receivers: 8,
    size: 16_384,
  }),
  throughput({ name: 'many-8', title: '8 → 8, 100 B', senders: 8, receivers: 8, size: 100 }),
];
