import { TrunklineError } from '@trunkline/proto';
import type { Client } from '@trunkline/subscriber/core';
import { connectionOptions, openClient, refusalOf } from '../client.js';
import { type Command, type Input, integerOf } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { complain, stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { statusLines } from '../status-lines.js';
import { table } from '../table.js';

const DEFAULT_TIMEOUT = 5000;
/** How many entries one request asks for. */
const PAGE = 1000;

type ViewRow = Readonly<Record<string, unknown>>;

export const adminOptions = {
  json: { help: 'everything, as JSON' },
  timeout: { value: 'DURATION', help: 'how long to wait for an answer; default 5s' },
  node: { value: 'NAME', help: 'in a cluster: the node that it is for' },
  ...connectionOptions,
} as const;

/** What `--node` adds to a question. */
export function nodeOf(input: Input): { readonly node?: string } {
  const node = input.text('node');
  return node === undefined ? {} : { node };
}

/** Says where an answer of a cluster is not that of all nodes. */
function checked(answer: unknown): ViewRow {
  const { missing = [] } = answer as { missing?: string[] };
  if (missing.length > 0) complain(`no answer from ${missing.join(', ')}: what is there is left out`);
  return answer as ViewRow;
}

/** Asks the dispatcher itself, service code 0. */
export async function ask(client: Client, input: Input, params: object): Promise<ViewRow> {
  const timeoutMs = input.duration('timeout') ?? DEFAULT_TIMEOUT;
  try {
    return checked((await client.request(0, { params: { ...params, ...nodeOf(input) }, timeoutMs })).json());
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    if (error.code !== 'TIMEOUT') throw new Failure(Exit.REFUSED, `${error.code}: ${error.message}`);
    const { address } = client.connection;
    const reason =
      client.state === 'connected'
        ? `the dispatcher at ${address} has not answered within ${timeoutMs} ms; --timeout gives it longer`
        : `no dispatcher answers at ${address}`;
    throw new Failure(Exit.TIMEOUT, `TIMEOUT: ${reason}`);
  }
}

/** What a list takes beside `adminOptions`. */
const listOptions = {
  sort: { value: 'NAME', help: 'sort by a member of --json; -NAME: the greatest first' },
  where: { value: 'FILTER', help: "only rows that match, such as 'lost > 0'; the names are those of --json" },
  find: { value: 'TEXT', help: 'only rows with this text somewhere, in any case' },
  limit: { value: 'N', help: 'at most N rows' },
  columns: { value: 'NAMES', help: 'show these members of --json, divided by commas' },
  every: { value: 'DURATION', help: 'print it again and again, such as every 1s, until Ctrl-C' },
} as const;

/** The question of a list, as the options have it. */
function questionOf(input: Input, params: object): object {
  const given = (['sort', 'where', 'find'] as const).map((name) => [name, input.text(name)] as const);
  return { ...params, ...nodeOf(input), ...Object.fromEntries(given.filter(([, text]) => text !== undefined)) };
}

/** All rows, or the first `--limit` of them, with what else the answer says. */
async function everyPage(client: Client, input: Input, params: object): Promise<ViewRow & { items: ViewRow[] }> {
  const wanted = input.integer('limit', 1) ?? Number.POSITIVE_INFINITY;
  const items: ViewRow[] = [];
  let page: ViewRow = {};
  for (let after: unknown = 0; after !== undefined && items.length < wanted; after = page.next) {
    const limit = Math.min(PAGE, wanted - items.length);
    page = await ask(client, input, { ...questionOf(input, params), after, limit });
    for (const item of page.items as ViewRow[]) items.push(item);
  }
  return { ...page, items };
}

/** Prints the answer to a question, or with `--every` each of its answers. */
async function show(
  client: Client,
  input: Input,
  params: object,
  print: (answer: ViewRow & { items: ViewRow[] }) => void,
): Promise<number> {
  const every = input.text('every');
  if (every === undefined) {
    print(await everyPage(client, input, params));
    return Exit.OK;
  }
  const limit = input.integer('limit', 1, 10_000) ?? PAGE;
  const answers = client.subscribe(0, { params: { ...questionOf(input, params), limit, every }, overflow: 'latest' });
  const ended = onSignal(() => void answers.unsubscribe());
  try {
    for await (const message of answers) {
      print(checked(message.json()) as ViewRow & { items: ViewRow[] });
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

/** Prints rows with their usual columns, or those that the user names. What they are sorted by is always among them. */
function printTable(input: Input, usual: readonly Column[], rows: readonly ViewRow[]): void {
  const names = input.text('columns')?.split(',');
  const columns = names === undefined ? [...usual] : names.map((name) => field(name.trim()));
  const sort = input.text('sort')?.replace(/^-/, '');
  const [row] = rows;
  if (row !== undefined && names !== undefined) {
    const unknown = columns.find(([name]) => !Object.hasOwn(row, name));
    if (unknown !== undefined) {
      throw new Failure(Exit.USAGE, `there is no ${JSON.stringify(unknown[0])}, but ${Object.keys(row).join(', ')}`);
    }
  }
  // rows of a cluster say where they are
  for (const name of names === undefined ? ['node', 'owner'] : []) {
    if (row?.[name] !== undefined && !columns.some(([title]) => title === name)) columns.push(field(name));
  }
  if (sort !== undefined && !columns.some(([, , member]) => member === sort)) columns.push(field(sort));
  const titles = columns.map(([title]) => title);
  const cells = rows.map((each) => columns.map(([, value]) => value(each)));
  for (const line of table(titles, cells)) stdout.line(line);
}

export async function withClient(
  input: Input,
  name: string,
  use: (client: Client) => Promise<number>,
): Promise<number> {
  const client = openClient(input, name);
  try {
    return await Promise.race([use(client), refusalOf(client)]);
  } finally {
    await client.close();
  }
}

/** `member`: what `--json` calls it, unless it is made of several members. */
type Column = readonly [title: string, value: (entry: ViewRow) => unknown, member?: string];
export const field = (title: string, name = title): Column => [
  title,
  name === 'since' ? ({ since }) => new Date(Number(since)).toLocaleTimeString('en-GB') : (entry) => entry[name],
  name,
];

/** A list of the dispatcher: all of its pages, as a table or a JSON array. */
export function list(name: string, summary: string, columns: readonly Column[]): Command {
  return {
    name,
    summary,
    count: { min: 0, max: 0 },
    options: { ...listOptions, ...adminOptions },
    details: 'Exit codes: 3 refused, 4 no answer in time.',
    run: (input) =>
      withClient(input, name, (client) =>
        show(client, input, { show: name }, ({ items }) => {
          if (input.flag('json')) stdout.line(`[${items.map(toJson).join(',\n')}]`);
          else printTable(input, columns, items);
        }),
      ),
  };
}

const codes = ({ from, to }: ViewRow): unknown => (from === to ? from : `${from}-${to}`);
const upstreams = (entry: ViewRow): string =>
  (entry.upstreams as { provider: string; state: string }[])
    .map(({ provider, state }) => `${provider}:${state}`)
    .join(' ');

export const services = list('services', 'list the services and queues: who asks for what', [
  ['codes', codes],
  field('name'),
  field('streams'),
  field('subscribers'),
  field('lost'),
  field('streams without provider', 'withoutProvider'),
  field('kind'),
]);

export const streams = list('streams', 'list the streams: one for each distinct request', [
  field('code'),
  field('service'),
  field('params'),
  field('status'),
  field('generation'),
  field('subscribers'),
  field('lanes'),
  ['upstreams', upstreams],
  field('in', 'messagesIn'),
  field('out', 'messagesOut'),
]);

/** Requests that a row names: code and params. */
const requestsOf = (named: unknown): string =>
  ((named ?? []) as { code: number; params?: string }[])
    .map(({ code, params = '' }) => `${code} ${params}`.trimEnd())
    .join(', ');

export const sessions = list('sessions', 'list the sessions', [
  field('id'),
  field('name'),
  field('link'),
  field('requests'),
  field('provider'),
  field('in', 'messagesIn'),
  field('out', 'messagesOut'),
  field('bytes in', 'bytesIn'),
  field('bytes out', 'bytesOut'),
  field('credit'),
  field('outbox', 'outboxBytes'),
  field('lost'),
  field('limited'),
  ['slow', (entry) => requestsOf(entry.slow)],
]);

/** How many hang, and the first of them. */
const hanging = (entry: ViewRow): string => `${entry.hanging ?? 0} ${requestsOf(entry.hangingRequests)}`.trimEnd();

export const providers = list('providers', 'list the providers', [
  field('name'),
  field('kind'),
  field('up'),
  field('starts'),
  field('streams'),
  field('unanswered'),
  field('waiting'),
  ['hanging', hanging, 'hanging'],
]);

export const nodes = list('nodes', 'list the dispatchers of the cluster, and how they are', [
  field('node'),
  field('state'),
  field('share'),
  field('since'),
  field('address'),
  field('upstreams'),
  field('behind'),
  field('differs'),
  field('version'),
]);

export const audit = list('audit', 'show what was refused and what operators did, the newest first', [
  ['time', ({ time }) => new Date(Number(time)).toISOString(), 'time'],
  field('session'),
  field('name'),
  field('role'),
  field('address'),
  field('action'),
  field('target'),
  field('result'),
  field('count'),
]);

const memberColumns: readonly Column[] = [
  field('filter'),
  field('return'),
  field('group', 'group'),
  field('overflow'),
  field('behind'),
  field('lost'),
];

export const stream: Command = {
  name: 'stream',
  summary: 'show who shares a stream, and with which filters',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'params of the stream; none if left out' },
    ...listOptions,
    ...adminOptions,
  },
  details: 'Exit codes: 3 there is no such stream, 4 no answer in time.',
  run: (input) =>
    withClient(input, 'stream', (client) => {
      const params = input.params();
      const question = { show: 'stream', code: input.code(), ...(params !== undefined && { params }) };
      return show(client, input, question, (answer) => {
        if (input.flag('json')) stdout.line(toJson(answer));
        else printTable(input, [field('session'), field('name'), ...memberColumns], answer.items);
      });
    }),
};

export const session: Command = {
  name: 'session',
  summary: 'show what a session subscribes to, and what it lost',
  operands: 'SESSION',
  count: { min: 1, max: 1 },
  options: { ...listOptions, ...adminOptions },
  details: 'The id of the session is that of `trunkline sessions`. Exit codes: 3 there is none, 4 no answer in time.',
  run: (input) =>
    withClient(input, 'session', (client) => {
      const id = integerOf('the session', input.operands[0]!, 1, Number.MAX_SAFE_INTEGER);
      return show(client, input, { show: 'session', id }, (answer) => {
        if (input.flag('json')) stdout.line(toJson(answer));
        else printTable(input, [field('code'), field('params'), field('status'), ...memberColumns], answer.items);
      });
    }),
};

export const status: Command = {
  name: 'status',
  summary: 'show how a dispatcher is doing',
  count: { min: 0, max: 0 },
  options: adminOptions,
  details: 'Exit codes: 3 refused, 4 no answer in time.',
  run: (input) =>
    withClient(input, 'status', async (client) => {
      const shown = await ask(client, input, { show: 'status' });
      if (input.flag('json')) stdout.line(toJson(shown));
      else for (const line of statusLines(shown)) stdout.line(line);
      return Exit.OK;
    }),
};

export const kick: Command = {
  name: 'kick',
  summary: 'end a session for good',
  operands: 'SESSION',
  count: { min: 1, max: 1 },
  options: { ...adminOptions, json: { help: '{"kicked": true} or {"kicked": false}' } },
  details:
    'The id of the session is that of `trunkline sessions`. Exit codes: 1 there is no such session, 4 no answer.',
  run: (input) =>
    withClient(input, 'kick', async (client) => {
      const session = integerOf('the session', input.operands[0]!, 1, Number.MAX_SAFE_INTEGER);
      const { kicked } = await ask(client, input, { do: 'kick', session });
      if (input.flag('json')) stdout.line(JSON.stringify({ kicked }));
      else if (kicked !== true) throw new Failure(Exit.FAILED, `there is no session ${session}`);
      return kicked === true ? Exit.OK : Exit.FAILED;
    }),
};

export const reload: Command = {
  name: 'reload',
  summary: 'let a dispatcher read its configuration file again',
  count: { min: 0, max: 0 },
  options: { ...adminOptions, json: { help: 'what changed, as JSON' } },
  details: 'The same as SIGHUP: the file is applied whole or not at all. Exit codes: 3 the file is wrong, 4 no answer.',
  run: (input) =>
    withClient(input, 'reload', async (client) => {
      const report = await ask(client, input, { do: 'reload' });
      if (input.flag('json')) stdout.line(toJson(report));
      else for (const line of changes(report)) stdout.line(line);
      return Exit.OK;
    }),
};

function changes({ unchanged, added, removed, changed, live, restart }: ViewRow): string[] {
  if (unchanged === true) return ['no change'];
  const services = (changed as { name: string; fields: string[] }[]).map(
    ({ name, fields }) => `${name} (${fields.join(', ')})`,
  );
  const parts = { added, removed, changed: services, applied: live, 'needs a restart': restart };
  return Object.entries(parts).flatMap(([title, names]) => {
    const list = (names as string[]).join(', ');
    return list === '' ? [] : [`${title}: ${list}`];
  });
}
