import { median } from './rounds.mjs';

/** A ratio this close to 1 counts as level. */
const LEVEL = 0.03;

/**
 * Computes the medians and ratios of a result row, and lists the peers that are ahead. For a rate, `cpuUs` has each
 * system's CPU time per message, from the field of the results that `row.cpu` names (default: `cpuUs`; `none` omits it).
 * @param isPeer Whether a name in the results is another product or build, as opposed to a baseline.
 */
export function evaluate(row, isPeer) {
  const medians = mediansOf(row, row.value);
  const cpuUs = row.unit.endsWith('/s') ? mediansOf(row, row.cpu ?? 'cpuUs') : {};
  const ratios = {};
  for (const system of Object.keys(row.results)) if (system !== 'trunkline') ratios[system] = ratio(row, system);
  const isBehind = (value) => (row.better === 'more' ? value < 1 - LEVEL : value > 1 + LEVEL);
  const ahead = Object.keys(ratios).filter((system) => isPeer(system) && isBehind(ratios[system]));
  return { medians, cpuUs, ratios, ahead };
}

function mediansOf({ results }, field) {
  const valuesOf = (rounds) => rounds.map((each) => each?.[field]).filter((value) => value !== undefined);
  return Object.fromEntries(Object.entries(results).map(([system, rounds]) => [system, median(valuesOf(rounds))]));
}

/**
 * Returns the median ratio of Trunkline to another system. Comparing within each round cancels noise that affects both
 * systems.
 */
function ratio({ results, value }, other) {
  const own = results.trunkline ?? [];
  const theirs = results[other] ?? [];
  const pairs = own.map((each, index) => each?.[value] / theirs[index]?.[value]);
  return median(pairs.filter(Number.isFinite));
}

/** Returns the systems of a throughput or latency row that were measured but delivered no message in any round. */
export function systemsWithoutMessages({ results }) {
  const isEmpty = ({ rate, delivered }) => rate === 0 || delivered === 0;
  return Object.keys(results).filter((system) => {
    const rounds = results[system].filter(Boolean);
    return rounds.length > 0 && rounds.every(isEmpty);
  });
}

/** Formats an evaluated row as two lines: the ratios, then the absolute values. */
export function rowText(row) {
  const values = Object.keys(row.medians).map((system) => valueText(system, row));
  const ratios = ratioTexts(row, (text) => `${text} (ahead)`).join('   ');
  return `${`${row.title.padEnd(52)} ${ratios}`.trimEnd()}\n    ${row.unit}: ${values.join(' · ')}`;
}

/** @param mark Marks the text of a peer that is ahead. */
export function ratioTexts({ ratios, ahead }, mark) {
  return Object.entries(ratios)
    .filter(([, value]) => Number.isFinite(value))
    .map(([system, value]) => [system, `${short(value)}× ${system}`])
    .map(([system, text]) => (ahead.includes(system) ? mark(text) : text));
}

/** Formats a system's median, followed by its CPU time per message if that was measured. */
export function valueText(system, { unit, medians, cpuUs = {} }) {
  const cpu = Number.isFinite(cpuUs[system]) ? ` (${short(cpuUs[system])} µs CPU)` : '';
  return `${system} ${amount(medians[system], unit)}${cpu}`;
}

export function short(value) {
  if (value === undefined || !Number.isFinite(value)) return '–';
  return value >= 100
    ? value.toFixed(0)
    : value
        .toPrecision(3)
        .replace(/(\.\d*?)0+$/, '$1')
        .replace(/\.$/, '');
}

export function amount(value, unit = '') {
  if (value === undefined || !Number.isFinite(value)) return '–';
  if (unit.endsWith('/s') && value >= 1e6) return `${(value / 1e6).toFixed(2)} M`;
  if (unit.endsWith('/s') && value >= 1e4) return `${(value / 1e3).toFixed(0)} k`;
  return Math.abs(value) >= 100 ? Math.round(value).toLocaleString('en') : short(value);
}

/** Lists the rows in which a peer is ahead. */
export function summary(rows) {
  const lines = rows.flatMap(({ title, ahead, ratios, better }) =>
    ahead.map((system) => `  ${title.trim()}: ${short(ratios[system])}× ${system} (${better} is better)`),
  );
  return lines.length === 0 ? 'No peer is ahead in these rows.' : ['A peer is ahead:', ...lines].join('\n');
}
