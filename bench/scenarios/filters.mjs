import { setTimeout as pause } from 'node:timers/promises';
import { turn } from '../lib/builds.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';

const CODE = 1;
const COUNT = 10_000;
const SIZE = 100;

const byKey = (n) => `key == "k${n}"`;
const byRange = (n) => `attrs.n >= ${n} && attrs.n < ${n + 1}`;
const each = (filter) => Array.from({ length: COUNT }, (_, n) => filter(n));

/** Filter sets to compare. Each response matches one subscription, or two in the case `half`. */
const cases = {
  one: { keys: 1, filters: [byKey(0)] },
  keys: { keys: COUNT, filters: each(byKey) },
  half: { keys: COUNT, filters: [...each(byKey).slice(0, COUNT / 2), ...each(byRange).slice(COUNT / 2)] },
  ranges: { keys: COUNT, filters: each(byRange) },
};

async function measureCase({ keys, filters }, { warmMs, ms }) {
  return ProcessGroup.with('trunkline', async (processes) => {
    const provider = await processes.provider({ codes: [CODE] });
    const subscriber = await processes.subscriber();
    await subscriber.call('subscribeFilters', { code: CODE, filters });
    await provider.call('floodKeys', { keys, size: SIZE });
    await pause(warmMs);
    const rate = await subscriber.call('measure', { ms });
    await provider.call('stop');
    return rate;
  });
}

/**
 * Compares a subscriber that has 10,000 differently filtered subscriptions on one stream with a subscriber that has one
 * filter.
 */
const scenario = {
  name: 'filters',
  title: '10,000 filters on one stream',
  systems: ['trunkline'],
  quick: ['trunkline'],
  async run(bench) {
    const times = bench.quick ? { warmMs: 700, ms: 1000 } : { warmMs: 1500, ms: 4000 };
    const names = bench.quick ? ['one', 'keys'] : Object.keys(cases);
    const rounds = [];
    for (let round = 0; round < bench.rounds; round++) {
      const result = {};
      for (const name of names) {
        await turn();
        const rate = await measureCase(cases[name], times);
        result[`${name}Us`] = 1e6 / rate;
      }
      rounds.push(result);
    }
    const results = { trunkline: rounds.map((round) => ({ ...round, ratio: round.keysUs / round.oneUs })) };
    const row = (name, title, value, unit) => ({
      name: `filters-${name}`,
      title,
      unit,
      value,
      better: 'less',
      results,
    });
    const rows = [
      row('ratio', '10,000 key filters vs. 1, time per delivery', 'ratio', '×'),
      row('one', '1 filter, time per delivery', 'oneUs', 'µs'),
      row('keys', '10,000 key filters, time per delivery', 'keysUs', 'µs'),
    ];
    if (bench.quick) return rows;
    return [
      ...rows,
      row('half', '5,000 key and 5,000 range filters, time per delivery', 'halfUs', 'µs'),
      row('ranges', '10,000 range filters (not indexed), time per delivery', 'rangesUs', 'µs'),
    ];
  },
};

export default [scenario];
