import { Cast } from '../lib/cast.mjs';
import { now } from '../lib/clock.mjs';
import { startCluster } from '../lib/cluster.mjs';
import { Field } from '../lib/field.mjs';
import { interleave } from '../lib/rounds.mjs';
import trunkline, { STORM } from '../systems/trunkline.mjs';

const SHAPE = { senders: 1, receivers: 1, size: 100 };

/** The provider is at one node and the subscriber at another one, or both are at a dispatcher that is alone. */
const ways = [
  { name: 'trunkline', start: () => startCluster(2, { direct: true }) },
  { name: 'one node', start: () => trunkline.start() },
  { name: 'by NATS', start: () => startCluster(2, { direct: false }) },
];

const across = {
  name: 'nodes-across',
  title: 'from one node to another, 1 → 1, 100 B',
  async run(bench) {
    const window = bench.quick ? { warmMs: 500, ms: 1000 } : { warmMs: 1500, ms: 4000 };
    const open = ({ start }) => Field.open({ ...trunkline, start }, SHAPE);
    const results = await interleave({ ...bench, systems: ways }, open, {
      measure: (field) => field.throughput(window),
    });
    const { name, title } = across;
    return [
      {
        name,
        title,
        unit: 'deliveries/s',
        value: 'rate',
        better: 'more',
        results,
        targets: [{ against: 'one node', atLeast: 0.6 }],
      },
      {
        name: `${name}-cpu`,
        title: '   processor time of all processes for each',
        unit: 'µs',
        value: 'cpuUs',
        better: 'less',
        results,
        targets: [{ against: 'one node', atMost: 2 }],
      },
    ];
  },
};

/** Kills one of three nodes: how long until each stream that it owned has a message again, at another one? */
async function kill(count) {
  const cluster = await startCluster(3, { direct: true });
  const cast = new Cast(trunkline, cluster);
  try {
    const [first, victim] = cluster.nodes;
    const provider = await cast.provider({ url: cluster.url.split(' '), codes: [STORM], answers: true });
    const subscriber = await cast.subscriber({ url: first.url });
    await cluster.settled();
    await subscriber.call('subscribeFlowing', { code: STORM, first: 0, count });
    await cluster.settled();
    const { items } = await subscriber.call('show', { view: 'nodes' });
    const moved = items.find(({ address }) => address === victim.url).upstreams;
    await subscriber.call('expectFlow', { count: moved });
    const begin = now();
    await victim.stop('SIGKILL');
    const ms = ((await subscriber.call('flowed')) - begin) / 1e6;
    return { ms, moved, doubled: (await provider.call('counts')).doubled };
  } finally {
    await cast.close();
  }
}

/** @param count streams of the node that is killed; the cluster has three times as many */
function takeOver(count, targets) {
  const name = `nodes-kill-${count}`;
  const title = `${count.toLocaleString('en')} streams of a killed owner flow again`;
  return {
    name,
    title,
    async run(bench) {
      const results = { trunkline: [] };
      for (let round = 0; round < bench.rounds; round++) results.trunkline.push(await kill(3 * count));
      const doubled = results.trunkline.reduce((sum, round) => sum + round.doubled, 0);
      return [
        { name, title, unit: 'ms', value: 'ms', better: 'less', results, targets },
        {
          name: `${name}-doubled`,
          title: '   asked twice at a time, in all rounds',
          unit: 'requests',
          value: 'doubled',
          better: 'less',
          results: { trunkline: [{ doubled }] },
          targets: [{ atMost: 0 }],
        },
      ];
    },
  };
}

const common = { group: 'nodes', systems: ['trunkline'], quick: ['trunkline'] };

export default [
  { ...common, ...across },
  { ...common, ...takeOver(30_000, [{ atMost: 3000 }]) },
  { ...common, ...takeOver(100_000, []), quick: [] },
];
