import { median } from './rounds.mjs';

/**
 * Computes the medians and ratios of a result row and checks them against the row's targets. For a rate, `cpuUs` has
 * each system's CPU time per message, from the field of the results that `row.cpu` names (default: `cpuUs`).
 */
export function evaluate(row) {
  const medians = mediansOf(row, row.value);
  const cpuUs = row.unit.endsWith('/s') ? mediansOf(row, row.cpu ?? 'cpuUs') : {};
  const checks = row.targets.map((target) => {
    const actual = target.against === undefined ? medians.trunkline : ratio(row, target.against);
    return { ...target, actual, ok: actual === undefined ? undefined : meets(actual, target) };
  });
  const ratios = {};
  for (const system of Object.keys(row.results)) if (system !== 'trunkline') ratios[system] = ratio(row, system);
  return { medians, cpuUs, ratios, checks };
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

function meets(actual, { atLeast = Number.NEGATIVE_INFINITY, atMost = Number.POSITIVE_INFINITY }) {
  return actual >= atLeast && actual <= atMost;
}

/** Formats a result row as two lines: the ratios, then the absolute values. */
export function rowText(row, { medians, cpuUs, ratios, checks }) {
  const checked = new Set(checks.map(({ against }) => against));
  const parts = checks.map((check) => checkText(check, row));
  for (const [system, value] of Object.entries(ratios)) {
    if (!checked.has(system) && value !== undefined) parts.push(`${short(value)}× ${system}`);
  }
  const values = Object.keys(medians).map((system) => valueText(system, { unit: row.unit, medians, cpuUs }));
  return `${row.title.padEnd(44)} ${parts.join('   ')}\n    ${row.unit}: ${values.join(' · ')}`;
}

/** Formats a system's median, followed by its CPU time per message if that was measured. */
export function valueText(system, { unit, medians, cpuUs = {} }) {
  const cpu = Number.isFinite(cpuUs[system]) ? ` (${short(cpuUs[system])} µs CPU)` : '';
  return `${system} ${amount(medians[system], unit)}${cpu}`;
}

export function checkText({ against, atLeast, atMost, actual, ok }, { unit }) {
  const wanted = atLeast === undefined ? `≤ ${atMost}` : `≥ ${atLeast}`;
  const verdict = ok === undefined ? 'not measured' : ok ? 'ok' : 'NOT OK';
  const value = against === undefined ? amount(actual, unit) : `${short(actual)}× ${against}`;
  return `${value} (${wanted}: ${verdict})`;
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

export function summary(rows) {
  const checks = rows.flatMap((row) => row.checks.map((check) => ({ ...check, row })));
  const missed = checks.filter(({ ok }) => ok === false);
  const open = checks.filter(({ ok }) => ok === undefined);
  const lines = [`${checks.length - missed.length - open.length} of ${checks.length} targets met`];
  for (const { row, ...check } of missed) lines.push(`  not ok: ${row.title}: ${checkText(check, row)}`);
  for (const { row, against } of open)
    lines.push(`  not measured: ${row.title}${against ? ` against ${against}` : ''}`);
  return lines.join('\n');
}
