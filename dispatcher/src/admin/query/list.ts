import { writeJson } from '@trunkline/proto';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, invalid } from '../input.js';
import { text } from './column.js';
import { ListQuery } from './list-query.js';
import { type Rates, ratedColumns } from './rates.js';
import type { KeptSelections, ResultSet } from './result-set.js';
import { SharedScan } from './shared-scan.js';
import { RowTexts } from './text-search.js';

/** What an answer may have, characters of JSON: a page with long params ends earlier than its limit says. */
const MAX_ANSWER = 4 * 1024 * 1024;

/** The moment for which a list is made: of the clock, and since 1970. Both in milliseconds. */
export interface Moment {
  readonly now: number;
  readonly date: number;
}

/** One member of every row of a list: it may be sorted and filtered by, and is described in `/openapi.json`. */
export interface ListColumn<Row> {
  readonly type: 'integer' | 'string' | 'boolean' | 'array' | 'object';
  readonly description: string;
  /** Whether it only grows: with `rates` it is what was added each second. */
  readonly counts?: true;
  readonly value: (row: Row, at: Moment) => unknown;
}
export type Columns<Row> = Readonly<Record<string, ListColumn<Row>>>;

/** A list of what the dispatcher has. */
export interface List<Row> {
  readonly columns: Columns<Row>;
  /** Columns that it has in a cluster, beside `node`. */
  inCluster?(self: string): Columns<Row>;
  /** Every row. What comes and goes while they are read may or may not be among them. */
  all(dispatcher: AdminContext, fields: Fields): Iterable<Row>;
  /** What is remembered of a row until its page is asked for, and the row again, unless it is gone. */
  key(row: Row): unknown;
  find(dispatcher: AdminContext, key: unknown): Row | undefined;
  /** For lists that may be very long: a small number that no other row has at the same time. Keys are numbers there. */
  place?(row: Row): number;
  /** Columns whose values have to be read first. */
  readonly slow?: readonly string[];
  read?(row: Row): Promise<void>;
}

/** What every list may be asked. */
export const listInputs = {
  sort: {
    description: 'Name of the member to sort by; with "-" before it the greatest comes first.',
    type: 'string',
    maxLength: 64,
  },
  where: {
    description: "A filter over the members of a row, such as status == 'stale' && subscribers > 10.",
    type: 'string',
  },
  find: {
    description:
      'Only rows in which a text contains this, in any case. What has an operator, such as lost > 0, is taken as "where".',
    type: 'string',
    maxLength: 4096,
  },
  rates: {
    description: 'With "every": counters are what was added each second, since the answer before.',
    type: 'boolean',
    default: false,
  },
  limit: { description: 'Most rows of the answer.', type: 'integer', minimum: 1, maximum: 10_000, default: 1000 },
  after: {
    description: 'Where the page begins: what "next" was in the answer before.',
    type: ['integer', 'string'],
    minimum: 0,
    pattern: '^[0-9]{1,15}(:[0-9]{1,15}|(,[A-Za-z0-9_-]{1,255}=[0-9]{1,15}:-?[0-9]{1,15}){1,1000})$',
    default: 0,
  },
} as const satisfies Inputs;

/** The same text for lists with the same rows, whatever is asked of them. */
export function subjectOf(view: unknown, fields: Fields): string {
  return writeJson([
    view,
    Object.entries(fields).filter(([name, value]) => value !== undefined && !Object.hasOwn(listInputs, name)),
  ])!;
}

/** A page of a list as JSON, without the braces around it. */
type PageText = string;

/** Rows of one dispatcher that follow each other. */
export interface ListPart {
  /** Each as JSON. */
  readonly items: string[];
  /** What each was sorted by. */
  readonly values: unknown[];
  /** Behind which row the list goes on, for whoever has taken none of them, one, and so on. */
  readonly places: number[];
  readonly total: number;
  readonly more: boolean;
  /** Under which number what was found is kept; undefined: it is not. */
  readonly id?: number | undefined;
}

/** For whom what was found is kept: nobody, who needs a further page, or who may take only some of the rows. */
type Keeping = 'never' | 'more' | 'any';

/** Answers questions for lists: sorted, filtered and counted over all rows, in short turns, and a page at a time. */
export class Lists {
  private readonly passes: SharedScan;

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly kept: KeptSelections,
  ) {
    this.passes = new SharedScan(dispatcher);
  }

  /**
   * @param name the view, whose pages are no other view's
   * @param live what a live list remembers of its last answer; nobody asks for its further pages
   * @throws TrunklineError PARAMS_INVALID, FILTER_INVALID
   */
  async page<Row>(name: string, list: List<Row>, fields: Fields, live?: Rates): Promise<PageText> {
    return pageText(await this.rows(name, this.here(list), fields, live === undefined ? 'more' : 'never', live));
  }

  /** As `page`, for rows that are not those of this node. */
  async pageOf<Row>(name: string, list: List<Row>, fields: Fields, isLive: boolean): Promise<PageText> {
    return pageText(await this.rows(name, list, fields, isLive ? 'never' : 'more'));
  }

  /** As `page`, to be merged with the rows of other nodes. */
  part<Row>(name: string, list: List<Row>, fields: Fields, live?: Rates): Promise<ListPart> {
    return this.rows(name, this.here(list), fields, live === undefined ? 'any' : 'never', live);
  }

  /** In a cluster each row says where it is. */
  private here<Row>(list: List<Row>): List<Row> {
    const { self } = this.dispatcher.cluster ?? {};
    if (self === undefined) return list;
    const node = text<Row>('The node that has it.', () => self);
    return { ...list, columns: { node, ...list.columns, ...list.inCluster?.(self) } };
  }

  private async rows<Row>(
    name: string,
    list: List<Row>,
    fields: Fields,
    keeping: Keeping,
    live?: Rates,
  ): Promise<ListPart> {
    const { after, limit } = fields as { after: number | string; limit: number };
    const once = keeping === 'never';
    if (fields.rates === true && !once) invalid('rates are told by a list with "every"');
    const rates = fields.rates === true ? live : undefined;
    const columns = rates === undefined ? list.columns : ratedColumns(list, rates);
    const [id, from] = typeof after === 'string' ? after.split(':').map(Number) : [];
    const known = id === undefined ? undefined : this.kept.find(id, name);
    if (id !== undefined && known === undefined) {
      invalid('the rest of this list is not kept any more: ask again without "after"');
    }
    const room = once ? (after as number) + limit + 1 : undefined;
    const choose = () => this.select(name, list, fields, new ListQuery(columns, list.key, fields, room), rates);
    const selection = known ?? (await choose());
    const skipped = known === undefined ? (after as number) : 0;
    // one more shows whether there is a further page
    const found = await selection.choose(this.dispatcher.core, from ?? -1, skipped, limit + 1);
    const rows = found.slice(0, limit);
    const written: WrittenRows = { items: [], values: [], places: [from ?? -1] };
    const last = await this.write({ ...list, columns }, selection, rows, written);
    // rows that are gone are done with, too
    if (last > 0) written.places[written.items.length] = rows[last - 1]!;
    const more = last < rows.length || found.length > limit;
    const isKept = rows.length > 0 && (keeping === 'any' || (keeping === 'more' && more));
    return {
      ...written,
      total: selection.total,
      more,
      id: isKept ? (id ?? this.kept.keep(name, selection)) : undefined,
    };
  }

  /** One row as JSON. */
  row<Row>(list: List<Row>, row: Row): string {
    return rowText(Object.entries(this.here(list).columns), row, this.moment());
  }

  private moment(): Moment {
    return { now: this.dispatcher.core.now(), date: this.dispatcher.date() };
  }

  private async select<Row>(
    name: string,
    list: List<Row>,
    fields: Fields,
    choice: ListQuery<Row>,
    rates: Rates | undefined,
  ): Promise<ResultSet> {
    if (list.slow?.some((each) => choice.names.includes(each))) {
      const at = this.moment();
      const texts = new RowTexts(list.columns);
      for (const row of list.all(this.dispatcher, fields)) {
        await list.read?.(row);
        choice.offer(row, at, texts);
      }
    } else {
      await this.passes.join(subjectOf(name, fields), list, fields, choice, rates);
      rates?.check();
    }
    return choice.selection;
  }

  /** Writes rows until the answer is long enough. Returns how many of them are done with. */
  private async write<Row>(
    list: List<Row>,
    selection: ResultSet,
    rows: number[],
    { items, values, places }: WrittenRows,
  ): Promise<number> {
    const { dispatcher } = this;
    const entries = Object.entries(list.columns);
    const at = this.moment();
    let length = 0;
    let done = 0;
    const write = (row: Row, place: number) => {
      const item = rowText(entries, row, at);
      items.push(item);
      values.push(selection.value(place));
      places.push(place);
      length += item.length;
    };
    if (list.read !== undefined) {
      for (const each of rows) {
        const row = list.find(dispatcher, selection.key(each));
        done++;
        if (row === undefined) continue;
        await list.read(row);
        write(row, each);
        if (length >= MAX_ANSWER) break;
      }
      return done;
    }
    await dispatcher.core.background.each(rows.values(), (each) => {
      const row = list.find(dispatcher, selection.key(each));
      done++;
      if (row !== undefined) write(row, each);
      return length >= MAX_ANSWER;
    });
    return done;
  }
}

type WrittenRows = Pick<ListPart, 'items' | 'values' | 'places'>;

function pageText({ items, places, total, id }: ListPart): PageText {
  return `"items":[${items.join(',')}],"total":${total}${id === undefined ? '' : `,"next":"${id}:${places.at(-1)}"`}`;
}

function rowText<Row>(columns: readonly (readonly [string, ListColumn<Row>])[], row: Row, at: Moment): string {
  return writeJson(Object.fromEntries(columns.map(([name, { value }]) => [name, value(row, at)])))!;
}
