// Draws a benchmark result as an SVG chart: `node bench/chart.mjs RESULT.json CHART.svg`.
import { readFileSync, writeFileSync } from 'node:fs';
import { amount } from './lib/report.mjs';

const WIDTH = 860;
const LABEL_WIDTH = 140;
const VALUE_WIDTH = 90;
const BAR = 14;
const GAP = 3;
const GROUP_GAP = 16;
const TITLE = 22;
const PLOT_HEIGHT = 200;

const colors = {
  trunkline: '#0b6e4f',
  handler: '#9ccbb9',
  views: '#6fb59c',
  limit: '#9aa5b1',
  nats: '#3a78c2',
  'nats-c': '#1f4e86',
  redis: '#c0392b',
  mosquitto: '#8e5aa8',
  rabbitmq: '#e67e22',
  'redis-stream': '#c0392b',
  bullmq: '#c0392b',
  'redis-raw': '#e0938a',
  'rabbitmq-quorum': '#e67e22',
  'rabbitmq-classic': '#f0b27a',
  jetstream: '#3a78c2',
  'jetstream-raw': '#97b9de',
};
/** Color of bars that show a test condition instead of a system, such as latency with and without queue load. */
const OTHER = '#9aa5b1';

/** Chart sections by unit. Each row has its own scale, because the rows differ by orders of magnitude. */
const sections = [
  { title: 'Calls per second (longer is better)', includes: (row) => row.unit === 'requests/s' },
  {
    title: 'Durable queues, messages per second (longer is better)',
    includes: (row) => row.unit === 'messages/s',
  },
  { title: 'Deliveries per second (longer is better)', includes: (row) => row.unit === 'deliveries/s' },
  {
    title: 'Latency, median and 99th percentile, µs (shorter is better, logarithmic)',
    includes: (row) => row.unit === 'µs' && /^(latency|cold-latency|queue-live)/.test(row.name),
    logarithmic: true,
  },
  {
    title: 'A bad day, server CPU time per job, µs (shorter is better)',
    includes: (row) => row.name.startsWith('bad-'),
  },
];

export function chart({ rows, machine, date }) {
  const parts = [];
  let y = 10;
  const put = (part) => parts.push(part);
  for (const section of sections) {
    const chosen = rows.filter(section.includes);
    if (chosen.length === 0) continue;
    y += TITLE;
    put(text(0, y, section.title, 'font-weight="bold" font-size="15"'));
    for (const row of chosen) y = drawRow(put, row, y + GROUP_GAP, section.logarithmic === true);
    y += GROUP_GAP;
  }
  const loads = rows.filter(({ offered }) => offered !== undefined);
  if (loads.length > 0) y = drawLoads(put, loads, y + TITLE);
  y += TITLE;
  put(text(0, y, `${machine.cpu}, ${machine.cores} cores, Node ${machine.node}, ${date.slice(0, 10)}`, 'fill="#667"'));
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="-10 0 ${WIDTH + 20} ${y + 14}" font-family="sans-serif" font-size="12"><title>Trunkline and its peers: throughput and latency</title>
<rect x="-10" width="${WIDTH + 20}" height="${y + 14}" fill="#fff"/>
${parts.join('\n')}
</svg>
`;
}

function drawRow(put, { title, unit, medians }, top, logarithmic) {
  let y = top + BAR;
  put(text(0, y, title, 'font-weight="bold"'));
  y += GAP * 2;
  const entries = Object.entries(medians).filter(([, value]) => value > 0);
  const largest = Math.max(...entries.map(([, value]) => value));
  for (const [system, value] of entries) {
    const share = logarithmic ? Math.log10(1 + value) / Math.log10(1 + largest) : value / largest;
    const width = Math.max(1, share * (WIDTH - LABEL_WIDTH - VALUE_WIDTH));
    put(text(LABEL_WIDTH - 8, y + BAR - 3, system, 'text-anchor="end"'));
    put(
      `<rect x="${LABEL_WIDTH}" y="${y}" width="${width.toFixed(1)}" height="${BAR}" fill="${colors[system] ?? OTHER}"/>`,
    );
    put(text(LABEL_WIDTH + width + 6, y + BAR - 3, amount(value, unit)));
    y += BAR + GAP;
  }
  return y;
}

/** Draws the answered calls against the offered load, as one line per system. */
function drawLoads(put, rows, top) {
  put(text(0, top, 'Answered calls per second (higher is better)', 'font-weight="bold" font-size="15"'));
  const { capacity, offered: most, medians: last } = rows.at(-1);
  const xOf = (rate) => Math.round(VALUE_WIDTH + (rate / most) * (WIDTH - 2 * VALUE_WIDTH));
  const yOf = (rate) => Math.round(top + 1.5 * TITLE + (1 - rate / capacity) * PLOT_HEIGHT);
  for (const rate of [0, capacity / 2, capacity]) {
    put(`<path d="M${xOf(0)} ${yOf(rate)}H${xOf(most)}" stroke="#d5dae0"/>`);
    put(text(xOf(0) - 8, yOf(rate) + 4, rate === capacity ? `capacity ${rate}` : `${rate}`, 'text-anchor="end"'));
  }
  for (const { offered } of rows) put(text(xOf(offered), yOf(0) + TITLE, `${offered}`, 'text-anchor="middle"'));
  put(text(WIDTH / 2, yOf(0) + 2 * TITLE, 'Offered calls per second, not counting retries', 'text-anchor="middle"'));
  for (const system of Object.keys(last)) {
    const color = colors[system] ?? OTHER;
    const points = rows.map(({ offered, medians }) => [xOf(offered), yOf(medians[system])]);
    put(`<polyline points="${points.join(' ')}" fill="none" stroke="${color}" stroke-width="2"/>`);
    for (const [x, y] of points) put(`<circle cx="${x}" cy="${y}" r="4" fill="${color}"/>`);
    put(text(xOf(most) + 10, yOf(last[system]) + 4, system, `fill="${color}" font-weight="bold"`));
  }
  return yOf(0) + 2 * TITLE;
}

function text(x, y, content, attributes = '') {
  const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
  return `<text x="${Math.round(x)}" y="${y}" ${attributes}>${escaped}</text>`;
}

const [input, output] = process.argv.slice(2);
if (input === undefined || output === undefined) {
  console.error('Usage: node bench/chart.mjs RESULT.json CHART.svg');
  process.exitCode = 2;
} else {
  writeFileSync(output, chart(JSON.parse(readFileSync(input, 'utf8'))));
}
