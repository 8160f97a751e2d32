/*
 * The survey measures the CPU time of features on realistic bodies, each at two sizes and beside a baseline. Each file
 * in survey/ exports a list of cases:
 *
 *   name, title        In the title, N stands for the size.
 *   baseline           What the feature is compared with.
 *   unit               What the CPU time is divided by.
 *   sizes              The small and the large input.
 *   open(size, stack)  Returns the functions `trunkline` and `baseline`, which each do the work once and return its
 *                      CPU time per unit in µs. `stack` is an AsyncDisposableStack for whatever must be closed.
 */
import { short } from '../lib/report.mjs';
import { median, rotated } from '../lib/rounds.mjs';

const AREAS = ['data', 'bodies', 'queries', 'teams', 'commands', 'queues', 'python'];
const WARM_UP_ROUNDS = 2;

async function measure({ open }, size, { rounds, quick }) {
  await using stack = new AsyncDisposableStack();
  const sides = await open(size, stack);
  const results = { trunkline: [], baseline: [] };
  for (let round = quick ? 0 : -WARM_UP_ROUNDS; round < rounds; round++) {
    for (const side of rotated(Object.keys(results), Math.abs(round))) {
      const cpuUs = await sides[side]();
      if (round >= 0) results[side].push({ cpuUs });
    }
  }
  return results;
}

async function rowsOf(survey, bench) {
  const rows = [];
  const costOf = ({ results }) => median(results.trunkline.map(({ cpuUs }) => cpuUs));
  for (const size of bench.quick ? survey.sizes.slice(0, 1) : survey.sizes) {
    const results = await measure(survey, size, bench);
    const growth = rows.length === 0 ? '' : `; ${short(costOf({ results }) / costOf(rows[0]))}× the small input`;
    rows.push({
      name: `survey-${survey.name}-${size}`,
      title: survey.title.replace(/\bN\b/, size.toLocaleString('en')),
      unit: `µs of CPU per ${survey.unit} (baseline: ${survey.baseline}${growth})`,
      value: 'cpuUs',
      better: 'less',
      results,
    });
  }
  return rows;
}

const areas = await Promise.all(AREAS.map((name) => import(`../survey/${name}.mjs`)));

export default areas
  .flatMap((area) => area.default)
  .map((survey) => ({
    name: `survey-${survey.name}`,
    title: survey.title,
    group: 'survey',
    systems: ['trunkline'],
    quick: ['trunkline'],
    run: (bench) => rowsOf(survey, bench),
  }));
