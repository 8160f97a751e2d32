// Prints a benchmark result as a Markdown table: `node bench/table.mjs RESULT.json`.
import { readFileSync } from 'node:fs';
import { checkText, short, valueText } from './lib/report.mjs';

export function table({ rows }) {
  const lines = ['| Scenario | Trunkline relative to peers | Measured |', '|---|---|---|'];
  for (const row of rows) lines.push(`| ${row.title} | ${against(row)} | ${measured(row)} |`);
  return lines.join('\n');
}

function against(row) {
  const checked = new Set(row.checks.map((check) => check.against));
  const checks = row.checks.map((check) => checkText(check, row).replace('NOT OK', '**missed**'));
  const others = Object.entries(row.ratios).filter(([system, value]) => !checked.has(system) && value != null);
  return [...checks, ...others.map(([system, value]) => `${short(value)}× ${system}`)].join(' · ');
}

function measured(row) {
  const systems = Object.keys(row.medians).filter((system) => row.medians[system] != null);
  return `${row.unit}: ${systems.map((system) => valueText(system, row)).join(' · ')}`;
}

const [input] = process.argv.slice(2);
if (input === undefined) {
  console.error('Usage: node bench/table.mjs RESULT.json');
  process.exitCode = 2;
} else {
  console.log(table(JSON.parse(readFileSync(input, 'utf8'))));
}
