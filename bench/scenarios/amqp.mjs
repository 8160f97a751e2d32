import { AmqpSetup } from '../lib/amqp-setup.mjs';
import { turn } from '../lib/builds.mjs';
import { interleave, pick } from '../lib/rounds.mjs';
import { StreamSetup } from '../lib/stream-setup.mjs';
import live from '../systems/trunkline.mjs';

const systems = ['trunkline', 'rabbitmq'];
const SIZE = 100;
const MESSAGES = 1_000_000;
const CONNECTIONS = 2000;

const RATE_ROW = { unit: 'messages/s', value: 'rate', better: 'more' };

const shapes = [
  { name: 'amqp-raw', title: 'end to end, raw client', kind: 'raw', durable: false },
  {
    name: 'amqp-raw-durable',
    title: 'end to end, raw client, durable',
    kind: 'raw',
    durable: true,
  },
  { name: 'amqp-lib', title: 'end to end, amqplib', kind: 'amqplib', durable: false },
  {
    name: 'amqp-lib-durable',
    title: 'end to end, amqplib, durable',
    kind: 'amqplib',
    durable: true,
  },
  {
    name: 'amqp-fan-out',
    title: 'fan-out to 10 durable queues, raw client',
    kind: 'raw',
    durable: true,
    queues: 10,
  },
];

const flow = {
  name: 'amqp-flow',
  title: shapes.map(({ title }) => title).join('; '),
  group: 'amqp',
  systems,
  quick: systems,
  async run(bench) {
    const [warmMs, ms] = bench.quick ? [800, 1500] : [2000, 4000];
    const results = await interleave(bench, (system) => AmqpSetup.open(system), {
      async measure(setup, round) {
        const byRow = {};
        for (const { name, ...shape } of shapes) {
          // Warm up, because new processes are slow until the JIT compiler has run.
          if (round === 0) await setup.endToEnd({ ...shape, size: SIZE, ms: warmMs });
          await turn();
          byRow[name] = await setup.endToEnd({ ...shape, size: SIZE, ms });
        }
        return byRow;
      },
    });
    return shapes.map(({ name, title }) => ({ name, title, ...RATE_ROW, results: pick(results, name) }));
  },
};

/**
 * Measures AMQP throughput without live traffic, beside a saturated live stream on the same dispatcher, and beside one on
 * another dispatcher. The last case isolates the effect of CPU contention.
 */
const beside = {
  name: 'amqp-beside-live',
  title: 'end to end, raw client, beside a saturated live stream',
  group: 'amqp',
  systems: ['trunkline'],
  quick: ['trunkline'],
  async run(bench) {
    const results = { trunkline: [], without: [], elsewhere: [] };
    const setups = [await AmqpSetup.open(bench.systems[0])];
    try {
      const [amqp] = setups;
      const shape = { senders: 1, receivers: 1, size: SIZE };
      setups.unshift(await StreamSetup.open({ ...live, start: async () => amqp.liveServer }, shape));
      setups.unshift(await StreamSetup.open(live, shape));
      const [other, own] = setups;
      const measure = () => amqp.endToEnd({ kind: 'raw', durable: false, size: SIZE, ms: bench.quick ? 1000 : 3000 });
      await own.busy(measure);
      for (let round = 0; round < bench.rounds; round++) {
        await turn();
        results.without.push(await measure());
        results.trunkline.push(await own.busy(measure));
        results.elsewhere.push(await other.busy(measure));
      }
    } finally {
      for (const setup of setups) await setup.close();
    }
    return [{ name: beside.name, title: beside.title, ...RATE_ROW, results }];
  },
};

const backlog = (durable) => (setup) => setup.backlog({ count: MESSAGES, durable, size: SIZE });
const queued = `${MESSAGES.toLocaleString('en')} messages queued`;
const memoryCases = [
  { name: 'amqp-backlog', title: `${queued} in memory`, unit: 'MB', measure: backlog(false) },
  { name: 'amqp-backlog-disk', title: `${queued} on disk`, unit: 'MB', measure: backlog(true) },
  {
    name: 'amqp-connections',
    title: `memory per connection, ${CONNECTIONS.toLocaleString('en')} connections`,
    unit: 'kB',
    measure: (setup) => setup.openIdleConnections({ count: CONNECTIONS }),
  },
];

/**
 * Measures broker memory. Each case uses a new process, because a broker retains memory from earlier load. `--quick`
 * measures only Trunkline, because RabbitMQ needs half a minute to accept the messages.
 */
const memory = {
  name: 'amqp-memory',
  title: memoryCases.map(({ title }) => title).join('; '),
  group: 'amqp',
  systems,
  quick: ['trunkline'],
  async run(bench) {
    const results = memoryCases.map(() => Object.fromEntries(bench.systems.map(({ name }) => [name, []])));
    for (const system of bench.systems) {
      // Memory usage varies little, so two rounds are enough.
      for (let round = 0; round < Math.min(2, bench.rounds); round++) {
        await turn();
        const measured = memoryCases.map(({ measure }) => bench.attempt(system, () => AmqpSetup.with(system, measure)));
        for (const [index, size] of (await Promise.all(measured)).entries()) {
          if (size !== undefined) results[index][system.name].push({ size });
        }
      }
    }
    return memoryCases.map(({ name, title, unit }, index) => {
      return { name, title, unit, value: 'size', better: 'less', results: results[index] };
    });
  },
};

export default [flow, beside, memory];
