import { AmqpSetup } from '../lib/amqp-setup.mjs';
import { interleave } from '../lib/rounds.mjs';

const systems = ['trunkline', 'rabbitmq'];
const SIZE = 100;
const MESSAGES = 1_000_000;
const CONNECTIONS = 2000;

const against = (atLeast) => [{ against: 'rabbitmq', atLeast }];

const shapes = [
  { name: 'amqp-raw', title: 'end to end, raw client', kind: 'raw', durable: false, targets: against(8) },
  {
    name: 'amqp-raw-durable',
    title: 'end to end, raw client, durable',
    kind: 'raw',
    durable: true,
    targets: against(8),
  },
  { name: 'amqp-lib', title: 'end to end, amqplib', kind: 'amqplib', durable: false, targets: against(2.5) },
  {
    name: 'amqp-lib-durable',
    title: 'end to end, amqplib, durable',
    kind: 'amqplib',
    durable: true,
    targets: against(3),
  },
  {
    name: 'amqp-fan-out',
    title: 'fan-out to 10 durable queues, raw client',
    kind: 'raw',
    durable: true,
    queues: 10,
    targets: against(5),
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
          byRow[name] = await setup.endToEnd({ ...shape, size: SIZE, ms });
        }
        return byRow;
      },
    });
    return shapes.map(({ name, title, targets }) => {
      const own = Object.entries(results).map(([system, rounds]) => [system, rounds.map((round) => round[name])]);
      const row = { name, title, unit: 'messages/s', value: 'rate', better: 'more', targets };
      return { ...row, results: Object.fromEntries(own) };
    });
  },
};

const backlog = (durable) => (setup) => setup.backlog({ count: MESSAGES, durable, size: SIZE });
const queued = `${MESSAGES.toLocaleString('en')} messages queued`;
const memoryCases = [
  { name: 'amqp-backlog', title: `${queued} in memory`, unit: 'MB', atMost: 150, measure: backlog(false) },
  { name: 'amqp-backlog-disk', title: `${queued} on disk`, unit: 'MB', atMost: 50, measure: backlog(true) },
  {
    name: 'amqp-connections',
    title: `memory per connection, ${CONNECTIONS.toLocaleString('en')} connections`,
    unit: 'kB',
    atMost: 20,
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
        const measured = memoryCases.map(({ measure }) => bench.attempt(system, () => AmqpSetup.with(system, measure)));
        for (const [index, size] of (await Promise.all(measured)).entries()) {
          if (size !== undefined) results[index][system.name].push({ size });
        }
      }
    }
    return memoryCases.map(({ name, title, unit, atMost }, index) => {
      return { name, title, unit, value: 'size', better: 'less', results: results[index], targets: [{ atMost }] };
    });
  },
};

export default [flow, memory];
