import { counted } from '@trunkline/dispatcher/internal/words';
import { TrunklineError } from '@trunkline/proto';
import type { Client } from '@trunkline/subscriber/core';
import { connectionOptions, openClient, refusalOf } from '../client.js';
import { clusterColumns, columnsNamed, fieldColumn, type ViewRow } from '../columns.js';
import { type Command, type Input, integerOf } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { printError, stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { sourceTable } from '../source-table.js';
import { statusFields, statusSummary } from '../status-lines.js';
import { table } from '../table.js';

const DEFAULT_TIMEOUT = 5000;
/** Number of rows fetched per request. */
const PAGE = 1000;

export const adminOptions = {
  json: { help: 'print all fields as JSON' },
  timeout: { value: 'DURATION', help: 'response timeout (default: 5s)' },
  node: { value: 'NAME', help: 'cluster node to address' },
  ...connectionOptions,
} as const;

/** Returns the request params for `--node`. */
export function nodeOf(input: Input): { readonly node?: string } {
  const node = input.text('node');
  return node === undefined ? {} : { node };
}

/** Prints a warning if some cluster nodes did not respond, or some queues have no home. */
function warnIfPartial(answer: unknown): ViewRow {
  const { missing = [], unavailable } = answer as { missing?: string[]; unavailable?: string };
  if (unavailable !== undefined) printError(`${unavailable}: the result is incomplete`);
  if (missing.length > 0) printError(`no response from ${missing.join(', ')}: the result is incomplete`);
  return answer as ViewRow;
}

/** Sends a request to the admin API (service code 0). */
export async function adminRequest(
  client: Client,
  input: Input,
  params: object,
  defaultTimeout = DEFAULT_TIMEOUT,
): Promise<ViewRow> {
  const timeoutMs = input.duration('timeout') ?? defaultTimeout;
  try {
    return warnIfPartial((await client.request(0, { params: { ...params, ...nodeOf(input) }, timeoutMs })).json());
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    if (error.code !== 'TIMEOUT') throw new Failure(Exit.REFUSED, `${error.code}: ${error.message}`, { cause: error });
    const { address } = client.connection;
    const reason =
      client.state === 'connected'
        ? `the dispatcher at ${address} did not respond within ${timeoutMs} ms; increase --timeout to wait longer${'do' in params && !('dryRun' in params) ? ', but check first whether the action has taken effect' : ''}`
        : `cannot connect to a dispatcher at ${address}`;
    throw new Failure(Exit.TIMEOUT, `TIMEOUT: ${reason}`);
  }
}

/** Options of list commands, in addition to `adminOptions`. */
const listOptions = {
  sort: { value: 'NAME', help: 'sort by this field of the --json output; use -NAME for descending order' },
  where: { value: 'FILTER', help: "show only rows that match a filter over the --json fields, such as 'lost > 0'" },
  find: { value: 'TEXT', help: 'show only rows that contain this text (case-insensitive)' },
  limit: { value: 'N', help: 'show at most N rows' },
  columns: { value: 'NAMES', help: 'comma-separated fields of the --json output to show' },
  every: { value: 'DURATION', help: 'refresh at this interval, such as 1s, until interrupted' },
} as const;

/** Builds the params of a list request from the command-line options. */
function listParams(input: Input, params: object): object {
  const given = (['sort', 'where', 'find'] as const).map((name) => [name, input.text(name)] as const);
  return { ...params, ...nodeOf(input), ...Object.fromEntries(given.filter(([, text]) => text !== undefined)) };
}

/** Fetches all pages, up to `--limit` rows. The other fields of the result come from the last page. */
async function fetchAllPages(client: Client, input: Input, params: object): Promise<ViewRow & { items: ViewRow[] }> {
  const wanted = input.integer('limit', 1) ?? Number.POSITIVE_INFINITY;
  const items: ViewRow[] = [];
  let page: ViewRow = {};
  for (let after: unknown = 0; after !== undefined && items.length < wanted; after = page.next) {
    const limit = Math.min(PAGE, wanted - items.length);
    page = await adminRequest(client, input, { ...listParams(input, params), after, limit });
    for (const item of page.items as ViewRow[]) items.push(item);
  }
  return { ...page, items };
}

/** Prints a list once, or repeatedly with `--every`. */
async function show(
  client: Client,
  input: Input,
  params: object,
  print: (answer: ViewRow & { items: ViewRow[] }) => void,
): Promise<number> {
  const every = input.text('every');
  if (every === undefined) {
    const answer = await fetchAllPages(client, input, params);
    print(answer);
    return answer.unavailable === undefined ? Exit.OK : Exit.FAILED;
  }
  const limit = input.integer('limit', 1, 10_000) ?? PAGE;
  const answers = client.subscribe(0, { params: { ...listParams(input, params), limit, every }, overflow: 'latest' });
  const ended = onSignal(() => void answers.unsubscribe());
  try {
    for await (const message of answers) {
      print(warnIfPartial(message.json()) as ViewRow & { items: ViewRow[] });
      if (!input.flag('json')) stdout.line('');
    }
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    throw new Failure(Exit.REFUSED, `${error.code}: ${error.message}`);
  } finally {
    ended();
  }
  return Exit.OK;
}

/** Prints rows with the default columns or those given by `--columns`. The sort column is always included. */
function printTable(input: Input, defaults: readonly string[], rows: readonly ViewRow[]): void {
  const names = input.text('columns')?.split(',');
  const columns = names === undefined ? columnsNamed(defaults) : names.map((name) => fieldColumn(name.trim()));
  const sort = input.text('sort')?.replace(/^-/, '');
  const [row] = rows;
  if (row !== undefined && names !== undefined) {
    const unknown = columns.find(({ name }) => !Object.hasOwn(row, name));
    if (unknown !== undefined) {
      throw new Failure(
        Exit.USAGE,
        `unknown column ${JSON.stringify(unknown.name)}; the columns are ${Object.keys(row).join(', ')}`,
      );
    }
  }
  if (names === undefined) columns.push(...clusterColumns(columns, rows));
  if (sort !== undefined && !columns.some(({ name, title, shortTitle }) => [name, title, shortTitle].includes(sort)))
    columns.push(fieldColumn(sort));
  const titles = columns.map(({ title }) => title);
  const cells = rows.map((each) => columns.map(({ value }) => value(each)));
  for (const line of table(titles, cells)) stdout.line(line);
}

export async function withClient<T>(input: Input, name: string, use: (client: Client) => Promise<T>): Promise<T> {
  const client = openClient(input, name);
  try {
    return await Promise.race([use(client), refusalOf(client)]);
  } finally {
    await client.close();
  }
}

/**
 * Defines a command that prints all pages of a list view as a table or JSON array.
 * @param moreLines Returns the lines to print below the default table.
 * @param none The line to print in place of a complete list that is empty.
 */
export function list(
  name: string,
  summary: string,
  columns: readonly string[],
  moreLines?: (rows: readonly ViewRow[]) => string[],
  none?: string,
): Command {
  return {
    name,
    summary,
    count: { min: 0, max: 0 },
    options: { ...listOptions, ...adminOptions },
    details: `Exit codes: ${name === 'services' ? '1 some queues are unavailable, ' : ''}3 request rejected, 4 timeout.`,
    run: (input) =>
      withClient(input, name, (client) =>
        show(client, input, { show: name }, ({ items }) => {
          if (input.flag('json')) stdout.json(`[${items.map(toJson).join(',\n')}]`);
          else if (none !== undefined && items.length === 0 && !input.flag('where') && !input.flag('find'))
            stdout.line(none);
          else printTable(input, columns, items);
          if (input.flag('json') || input.text('columns') !== undefined) return;
          for (const line of moreLines?.(items) ?? []) stdout.line(line);
        }),
      ),
  };
}

export const services = list('services', 'list services and queues with their subscribers, errors and latency', [
  'codes',
  'name',
  'streams',
  'subscribers',
  'lost',
  'withoutProvider',
  'recentRequests',
  'errorPercent',
  'latencyMs',
  'retainedBytes',
  'kind',
]);

export const streams = list('streams', 'list streams (one per distinct code and params)', [
  'code',
  'service',
  'params',
  'status',
  'generation',
  'subscribers',
  'lanes',
  'upstreamStates',
  'messagesIn',
  'messagesOut',
]);

export const sessions = list('sessions', 'list connected sessions', [
  'id',
  'name',
  'user',
  'link',
  'requests',
  'provider',
  'messagesIn',
  'messagesOut',
  'bytesIn',
  'bytesOut',
  'credit',
  'outboxBytes',
  'lost',
  'limited',
  'slow',
]);

export const providers = list(
  'providers',
  'list providers',
  ['name', 'kind', 'up', 'starts', 'streams', 'unanswered', 'waiting', 'hanging'],
  sourceTable,
);

export const nodes = list(
  'nodes',
  'list cluster nodes and their state',
  [
    'node',
    'state',
    'share',
    'since',
    'address',
    'upstreams',
    'behind',
    'differs',
    'queues',
    'lag',
    'logBytes',
    'version',
    'commit',
  ],
  undefined,
  'This dispatcher is not part of a cluster. Run trunkline status for its version and addresses.',
);

export const audit = list('audit', 'show the audit log of denied requests and admin actions, newest first', [
  'time',
  'session',
  'name',
  'role',
  'address',
  'action',
  'target',
  'result',
  'count',
]);

const subscriptionColumns = ['filter', 'return', 'group', 'overflow', 'behind', 'lost'];

export const stream: Command = {
  name: 'stream',
  summary: 'show the subscribers of a stream and their filters',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'params of the stream (default: none)' },
    ...listOptions,
    ...adminOptions,
  },
  details: 'Exit codes: 3 stream not found, 4 timeout.',
  run: (input) =>
    withClient(input, 'stream', (client) => {
      const params = input.params();
      const question = { show: 'stream', code: input.code(), ...(params !== undefined && { params }) };
      return show(client, input, question, (answer) => {
        if (input.flag('json')) stdout.json(toJson(answer));
        else printTable(input, ['session', 'name', ...subscriptionColumns], answer.items);
      });
    }),
};

export const session: Command = {
  name: 'session',
  summary: 'show the subscriptions of a session and its lost messages',
  operands: 'SESSION',
  count: { min: 1, max: 1 },
  options: { ...listOptions, ...adminOptions },
  details: 'SESSION is an ID from `trunkline sessions`. Exit codes: 3 session not found, 4 timeout.',
  run: (input) =>
    withClient(input, 'session', (client) => {
      const id = integerOf('the session ID', input.operands[0]!, 1, Number.MAX_SAFE_INTEGER);
      return show(client, input, { show: 'session', id }, (answer) => {
        if (input.flag('json')) stdout.json(toJson(answer));
        else printTable(input, ['code', 'params', 'status', ...subscriptionColumns], answer.items);
      });
    }),
};

export const status: Command = {
  name: 'status',
  summary: 'show the addresses, uptime and counters of a dispatcher',
  count: { min: 0, max: 0 },
  options: { all: { help: 'list every field with its description' }, ...adminOptions },
  details: 'Exit codes: 3 request rejected, 4 timeout.',
  run: (input) =>
    withClient(input, 'status', async (client) => {
      const shown = await adminRequest(client, input, { show: 'status' });
      if (input.flag('json')) stdout.json(toJson(shown));
      else for (const line of (input.flag('all') ? statusFields : statusSummary)(shown)) stdout.line(line);
      return Exit.OK;
    }),
};

export const invalidate: Command = {
  name: 'invalidate',
  summary: 'rerun the queries of a service, remove its cached answers, and make its source poll',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'some or all params of the affected requests (default: all requests)' },
    ...adminOptions,
    json: { help: 'print the result as JSON' },
  },
  details: 'Exit codes: 1 a cluster node did not confirm, 3 request rejected, 4 timeout.',
  run: (input) =>
    withClient(input, 'invalidate', async (client) => {
      const params = input.params();
      const request = { do: 'invalidate', code: input.code(), ...(params !== undefined && { params }) };
      const result = await adminRequest(client, input, request).catch((error: Error) => {
        const isUnconfirmed = error.cause instanceof TrunklineError && error.cause.code === 'DISCONNECTED';
        throw isUnconfirmed ? new Failure(Exit.FAILED, error.message, { cause: error.cause }) : error;
      });
      const { invalidated, queries, runners } = result as { invalidated: number; queries?: number; runners?: number };
      const source =
        runners === undefined
          ? ''
          : runners > 0
            ? ', and notified the source'
            : ', but reached no runner of the source';
      if (input.flag('json')) stdout.json(toJson(result));
      else if (queries !== undefined) stdout.line(`invalidated ${counted(queries, 'query stream')}`);
      else stdout.line(`removed ${counted(invalidated, 'cached answer')}${source}`);
      return runners === 0 ? Exit.FAILED : Exit.OK;
    }),
};

export const resumeSource: Command = {
  name: 'resume-source',
  summary: 'lift the pause of a rate-limited source, and restore its normal pace',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    ...adminOptions,
    json: { help: 'print the result as JSON' },
    'reset-budget': { help: 'also forget the requests that the source has spent' },
  },
  details: `CODE is any service of the source. The change applies to all nodes, and survives a restart.
Exit codes: 3 request rejected, 4 timeout.`,
  run: (input) =>
    withClient(input, 'resume-source', async (client) => {
      const resetBudget = input.flag('reset-budget');
      const result = await adminRequest(client, input, {
        do: 'resumeSource',
        code: input.code(),
        ...(resetBudget && { resetBudget }),
      });
      const seconds = Math.ceil((result.pauseMs as number) / 1000);
      const text =
        seconds > 0
          ? `lifted a pause of ${seconds} s`
          : 'the source was not paused; any wait for a login or a refresh token is over';
      if (input.flag('json')) stdout.json(toJson(result));
      else stdout.line(`${resetBudget ? 'reset the budget; ' : ''}${text}`);
      return Exit.OK;
    }),
};

export const acceptStore: Command = {
  name: 'accept-store',
  summary: 'let a home join its cluster with a new data directory',
  operands: '',
  count: { min: 0, max: 0 },
  options: adminOptions,
  details: `Connect to the refused node itself. The messages and consumer groups of its previous store are given up.
Exit codes: 3 request rejected, 4 timeout.`,
  run: (input) =>
    withClient(input, 'accept-store', async (client) => {
      const { node } = await adminRequest(client, input, { do: 'acceptStore' });
      stdout.line(`the cluster accepts the new store of node ${node}`);
      return Exit.OK;
    }),
};
