import type { Overview } from '@trunkline/dispatcher';
import { openConnection } from '@trunkline/proto/connect';
import { Client } from '@trunkline/subscriber/core';
import { addressesOf, connectOptions } from '../client.js';
import { type Command, checkChoice, type Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { table as tableLines } from '../table.js';
import { columnsOf, type TopTable, tables } from '../top/tables.js';
import { Top } from '../top/top.js';
import { adminOptions, ask, nodeOf, withClient } from './admin.js';

const views = tables.map(({ view }) => view);
const DEFAULT_LIMIT = 20;

export const top: Command = {
  name: 'top',
  summary: 'watch a dispatcher: what is wrong, and who is busy',
  operands: `[${views.join('|')}]`,
  count: { min: 0, max: 1 },
  options: {
    sort: { value: 'NAME', help: 'sort by a member of --json; -NAME: the greatest first' },
    find: { value: 'TEXT', help: 'only rows with this text, or that match a filter such as "lost > 0"' },
    limit: { value: 'N', help: 'rows without a terminal; default 20' },
    every: { value: 'DURATION', help: 'how often it looks; default 1s' },
    once: { help: 'print one table and end, as without a terminal' },
    ...adminOptions,
    json: { help: 'the overview and the rows, as JSON, once' },
  },
  details: `All rows are sorted, not only those on the screen. Keys: 1 to 5 choose the table, s what it is sorted by, r the other way round,
/ finds rows, space shows totals instead of rates, enter shows more of a row, k ends a session, q ends the command.
Exit codes: 3 refused, 4 no answer in time.`,
  async run(input) {
    const view = input.operands[0] ?? 'services';
    await checkChoice('the table', views, view);
    const table = tables.find((each) => each.view === view)!;
    const isTerminal = process.stdout.isTTY === true && process.stdin.isTTY === true && process.env.TERM !== 'dumb';
    if (!isTerminal || input.flag('once') || input.flag('json')) return printOnce(input, table);
    return watch(input, table);
  },
};

function printOnce(input: Input, table: TopTable): Promise<number> {
  return withClient(input, 'top', async (client) => {
    const overview = (await ask(client, input, { show: 'overview' })) as unknown as Overview;
    const limit = input.integer('limit', 1, 10_000) ?? DEFAULT_LIMIT;
    const [sort, find] = [input.text('sort') ?? table.sort, input.text('find') ?? ''];
    const { items, total } = await ask(client, input, { show: table.view, sort, find, limit });
    const rows = items as readonly Readonly<Record<string, unknown>>[];
    if (input.flag('json')) {
      stdout.line(toJson({ overview, [table.view]: rows, total }));
      return Exit.OK;
    }
    stdout.line(overview.sentence);
    for (const { text } of overview.items) stdout.line(`! ${text}`);
    stdout.line('');
    const columns = columnsOf(table, rows);
    const titles = columns.map(({ title }) => title);
    const cells = rows.map((row) => columns.map(({ value }) => value(row)));
    for (const line of tableLines(titles, cells)) stdout.line(line);
    return Exit.OK;
  });
}

async function watch(input: Input, table: TopTable): Promise<number> {
  // it says on the screen what the others say on standard error
  const client = new Client(openConnection(addressesOf(input), connectOptions(input, 'top')));
  client.on('waiting', () => {});
  let end: (failure?: Failure) => void = () => {};
  const ended = new Promise<Failure | undefined>((resolve) => {
    end = resolve;
  });
  client.on('error', ({ code, message }) => {
    if (code === 'HANDSHAKE_REFUSED' || client.state === 'closed') end(new Failure(Exit.FAILED, `${code}: ${message}`));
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
