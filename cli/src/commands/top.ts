import type { Overview } from '@trunkline/dispatcher/internal';
import { openConnection } from '@trunkline/proto/internal/connect';
import { Client } from '@trunkline/subscriber/core';
import { addressesOf, connectOptions, isRefusal } from '../client.js';
import type { ViewRow } from '../columns.js';
import { type Command, checkChoice, type Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { table as tableLines } from '../table.js';
import { columnsOf, endedLines, endedProblems, type TopTable, tables } from '../top/tables.js';
import { Top } from '../top/top.js';
import { adminOptions, adminRequest, nodeOf, withClient } from './admin.js';

const views = tables.map(({ view }) => view);
const DEFAULT_LIMIT = 20;

export const top: Command = {
  name: 'top',
  summary: 'show a live view of problems and traffic',
  operands: `[${views.join('|')}]`,
  count: { min: 0, max: 1 },
  options: {
    sort: { value: 'NAME', help: 'sort by this field of the --json output; use -NAME for descending order' },
    find: { value: 'TEXT', help: 'show only rows that contain this text or match a filter such as "lost > 0"' },
    limit: { value: 'N', help: 'number of rows in non-interactive output (default: 20)' },
    every: { value: 'DURATION', help: 'refresh interval (default: 1s)' },
    once: { help: 'print one table and exit (the default without a terminal)' },
    ...adminOptions,
    json: { help: 'print the overview and the rows once, as JSON' },
  },
  details: `Sorting covers all rows, not only the visible ones.

Keys:
  1-6    select a table              space  toggle between rates and totals
  s      sort by the next column     enter  show the details of a row
  r      reverse the sort order      k      kick (close) the selected session
  /      search or filter            q      quit

Exit codes: 3 request rejected, 4 timeout.`,
  async run(input) {
    const view = input.operands[0] ?? 'services';
    checkChoice('the table', views, view);
    const table = tables.find((each) => each.view === view)!;
    const isTerminal = process.stdout.isTTY === true && process.stdin.isTTY === true && process.env.TERM !== 'dumb';
    if (!isTerminal || input.flag('once') || input.flag('json')) return printOnce(input, table);
    return watch(input, table);
  },
};

function printOnce(input: Input, table: TopTable): Promise<number> {
  return withClient(input, 'top', async (client) => {
    const overview = (await adminRequest(client, input, { show: 'overview' })) as unknown as Overview;
    const limit = input.integer('limit', 1, 10_000) ?? DEFAULT_LIMIT;
    const [sort, find] = [input.text('sort') ?? table.sort, input.text('find') ?? ''];
    const { items, total } = await adminRequest(client, input, { show: table.view, sort, find, limit });
    const rows = items as readonly ViewRow[];
    if (input.flag('json')) {
      stdout.json(toJson({ overview, [table.view]: rows, total }));
      return Exit.OK;
    }
    stdout.line(overview.sentence);
    for (const { text, advice, severity = 'warning' } of overview.items) {
      stdout.line(`! ${severity}: ${text}`);
      stdout.line(`  ${advice}`);
    }
    const { items: ended } = await adminRequest(client, input, endedProblems);
    for (const line of endedLines(ended as readonly ViewRow[], overview.date)) stdout.line(line);
    stdout.line('');
    const columns = columnsOf(table, rows);
    const titles = columns.map(({ shortTitle }) => shortTitle);
    const cells = rows.map((row) => columns.map(({ shortValue }) => shortValue(row)));
    for (const line of tableLines(titles, cells)) stdout.line(line);
    return Exit.OK;
  });
}

async function watch(input: Input, table: TopTable): Promise<number> {
  // Create the client directly, because `openClient` would print connection errors over the full-screen display.
  const client = new Client(openConnection(addressesOf(input), connectOptions(input, 'top')));
  client.on('waiting', () => {});
  let end: (failure?: Failure) => void = () => {};
  const ended = new Promise<Failure | undefined>((resolve) => {
    end = resolve;
  });
  client.on('error', ({ code, message }) => {
    if (isRefusal(code) || client.state === 'closed') end(new Failure(Exit.FAILED, `${code}: ${message}`));
  });
  const options = {
    table,
    sort: input.text('sort'),
    find: input.text('find') ?? '',
    every: input.text('every') ?? '1s',
    ...nodeOf(input),
  };
  const shown = new Top(client, options, () => end());
  const off = onSignal(() => end());
  stdout.whenClosed(() => end());
  process.stdin.once('end', () => end());
  let failure: Failure | undefined;
  try {
    shown.open();
    failure = await ended;
  } finally {
    await shown.close();
    await client.close();
    off();
  }
  if (failure !== undefined) throw failure;
  return Exit.OK;
}
