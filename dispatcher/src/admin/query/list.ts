import { writeJson } from '@trunkline/proto/internal';
import { type Columns, type ListColumn, type Moment, text } from '../../core/columns.js';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, invalid } from '../input.js';
import { ListQuery } from './list-query.js';
import { type LiveRates, ratedColumns } from './rates.js';
import type { ResultSet, ResultSetCache } from './result-set.js';
import { type RowReader, SharedScan } from './shared-scan.js';
import { RowTexts } from './text-search.js';

/**
 * Maximum length of a page in JSON characters. A page with long rows may contain fewer rows than its `limit`.
 * @limit Page of a list | {bytes} | The rest is on the next page.
 */
const MAX_PAGE_LENGTH = 4 * 1024 * 1024;

/** Definition of an admin list, such as the list of streams or sessions. */
export interface List<Row> {
  readonly columns: Columns<Row>;
  /** Returns extra columns that the list has only in a cluster. The `node` column is added automatically. */
  inCluster?(self: string): Columns<Row>;
  /** Iterates over all rows. Rows added or removed during the iteration may or may not be included. */
  all(dispatcher: AdminContext, fields: Fields): Iterable<Row>;
  /** Returns a key for a row, so that `find` can look the row up again when a later page is requested. */
  key(row: Row): unknown;
  find(dispatcher: AdminContext, key: unknown): Row | undefined;
  /**
   * Returns a small array index that is unique to the row, so that per-row rates can be kept in an array instead of a
   * map. Intended for very long lists. The row keys must be numbers.
   */
  place?(row: Row): number;
  /** Whether a new row can start with counters above 0, so that its rates are only known from its second sample. */
  readonly inheritsCounters?: true;
  /** Names of columns whose values are only available after `read` has loaded the row. */
  readonly slow?: readonly string[];
  read?(row: Row): Promise<void>;
}

/** Inputs that every list accepts. */
export const listInputs = {
  sort: {
    description: 'Field to sort by. Prefix the name with "-" for descending order.',
    type: 'string',
    maxLength: 64,
  },
  where: {
    description: "Filter expression over the fields of a row, such as status == 'stale' && subscribers > 10.",
    type: 'string',
  },
  find: {
    description:
      'Case-insensitive text search in all string fields. A value with an operator, such as lost > 0, is treated like "where".',
    type: 'string',
    maxLength: 4096,
  },
  rates: {
    description:
      'Report counters as increase per second since the previous update. Requires "every". The first update measures for half a second.',
    type: 'boolean',
    default: false,
  },
  limit: {
    description: 'Maximum number of rows to return.',
    type: 'integer',
    minimum: 1,
    maximum: 10_000,
    default: 1000,
  },
  after: {
    description: 'Start of the page: the "next" cursor of the previous response, or a row offset.',
    type: ['integer', 'string'],
    minimum: 0,
    pattern: '^[0-9]{1,15}(:[0-9]{1,15}|(,[A-Za-z0-9_-]{1,255}=[0-9]{1,15}:-?[0-9]{1,15}){1,1000})$',
    default: 0,
  },
} as const satisfies Inputs;

/**
 * Returns a string that identifies the data behind a list request. Requests that differ only in sorting, filtering or
 * paging get the same string.
 */
export function subjectOf(view: unknown, fields: Fields): string {
  return writeJson([
    view,
    Object.entries(fields).filter(([name, value]) => value !== undefined && !Object.hasOwn(listInputs, name)),
  ])!;
}

/** A page of a list as JSON, without the enclosing braces. */
type PageText = string;

/** Consecutive rows of a list from one dispatcher. */
export interface ListPart {
  /** The rows, each serialized as JSON. */
  readonly items: string[];
  /** The sort value of each row. */
  readonly values: unknown[];
  /** Paging positions. If the caller uses only the first `n` rows, the next page starts at `places[n]`. */
  readonly places: number[];
  readonly total: number;
  readonly more: boolean;
  /** ID of the cached result set. Undefined if the result set was not cached. */
  readonly id?: number | undefined;
}

/**
 * When to cache a query result for paging: `never`, only if `more` pages follow, or if there are `any` rows.
 * Cluster-wide lists need `any`, because the merged page may use only some of a node's rows.
 */
type CachePolicy = 'never' | 'more' | 'any';

/** Runs list queries. Sorts, filters and counts all rows in time slices, and returns one page per request. */
export class Lists {
  private readonly scans: SharedScan;

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly kept: ResultSetCache,
  ) {
    this.scans = new SharedScan(dispatcher);
  }

  /**
   * Returns one page of a list.
   * @param name Name of the view. A cursor is only valid for the view that issued it.
   * @param live Rate tracker of a live view. Live views are not paged, so their result sets are not cached.
   * @throws TrunklineError PARAMS_INVALID, FILTER_INVALID
   */
  async page<Row>(name: string, list: List<Row>, fields: Fields, live?: LiveRates): Promise<PageText> {
    return pageText(
      await this.rows(name, this.withClusterColumns(list), fields, live === undefined ? 'more' : 'never', live),
    );
  }

  /** Returns one page of a list whose rows are already summed over all cluster nodes. */
  async pageOf<Row>(name: string, list: List<Row>, fields: Fields, isLive: boolean): Promise<PageText> {
    return pageText(await this.rows(name, list, fields, isLive ? 'never' : 'more'));
  }

  /** Returns this node's rows for one page, in a form that can be merged with the rows of other nodes. */
  part<Row>(name: string, list: List<Row>, fields: Fields, live?: LiveRates): Promise<ListPart> {
    return this.rows(name, this.withClusterColumns(list), fields, live === undefined ? 'any' : 'never', live);
  }

  /** Adds the cluster-only columns, such as `node`, to a list. */
  private withClusterColumns<Row>(list: List<Row>): List<Row> {
    const { self } = this.dispatcher.cluster ?? {};
    if (self === undefined) return list;
    const node = text<Row>('Node that reported this row.', () => self);
    return { ...list, columns: { node, ...list.columns, ...list.inCluster?.(self) } };
  }

  private async rows<Row>(
    name: string,
    list: List<Row>,
    fields: Fields,
    caching: CachePolicy,
    live?: LiveRates,
  ): Promise<ListPart> {
    const { after, limit } = fields as { after: number | string; limit: number };
    const once = caching === 'never';
    if (fields.rates === true && !once) invalid('"rates" requires "every"');
    const rated = fields.rates === true ? live : undefined;
    const columns = rated === undefined ? list.columns : ratedColumns(list, rated.rates);
    const [id, from] = typeof after === 'string' ? after.split(':').map(Number) : [];
    const known = id === undefined ? undefined : this.kept.find(id, name);
    if (id !== undefined && known === undefined) {
      invalid('the "after" cursor has expired: request the list again without "after"');
    }
    const maxRows = once ? (after as number) + limit + 1 : undefined;
    const choose = () => this.select(name, list, fields, new ListQuery(columns, list.key, fields, maxRows), rated);
    const selection = known ?? (await choose());
    const skipped = known === undefined ? (after as number) : 0;
    // Fetch one extra row to detect whether another page follows.
    const found = await selection.choose(this.dispatcher.core, from ?? -1, skipped, limit + 1);
    const rows = found.slice(0, limit);
    const written: WrittenRows = { items: [], values: [], places: [from ?? -1] };
    const last = await this.write({ ...list, columns }, selection, rows, written);
    // Advance the cursor past rows that no longer exist.
    if (last > 0) written.places[written.items.length] = rows[last - 1]!;
    const more = last < rows.length || found.length > limit;
    const isKept = rows.length > 0 && (caching === 'any' || (caching === 'more' && more));
    return {
      ...written,
      total: selection.total,
      more,
      id: isKept ? (id ?? this.kept.keep(name, selection)) : undefined,
    };
  }

  /** Serializes one row as JSON. */
  row<Row>(list: List<Row>, row: Row): string {
    return rowText(Object.entries(this.withClusterColumns(list).columns), row, this.moment());
  }

  private moment(): Moment {
    return { now: this.dispatcher.core.now(), date: this.dispatcher.date() };
  }

  private async select<Row>(
    name: string,
    list: List<Row>,
    fields: Fields,
    choice: ListQuery<Row>,
    live: LiveRates | undefined,
  ): Promise<ResultSet> {
    const scan = async (reader: RowReader<Row>) => {
      await this.scans.join(subjectOf(name, fields), list, fields, reader, live?.rates);
      live?.rates.check();
    };
    const sample = () => scan({ offer() {} });
    const baseline = live?.rates.prepare(this.dispatcher.core, live.every, sample);
    // Do not yield without a reason, or this query would miss the scan that concurrent queries share.
    if (baseline !== undefined) await baseline;
    if (list.slow?.some((each) => choice.names.includes(each))) {
      if (live !== undefined) await sample();
      const at = this.moment();
      const texts = new RowTexts(list.columns);
      for (const row of list.all(this.dispatcher, fields)) {
        await list.read?.(row);
        choice.offer(row, at, texts);
      }
    } else {
      await scan(choice);
    }
    return choice.selection;
  }

  /**
   * Serializes rows until the page reaches its size limit. Returns the number of rows processed, including deleted
   * rows.
   */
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
        if (length >= MAX_PAGE_LENGTH) break;
      }
      return done;
    }
    await dispatcher.core.background.each(rows.values(), (each) => {
      const row = list.find(dispatcher, selection.key(each));
      done++;
      if (row !== undefined) write(row, each);
      return length >= MAX_PAGE_LENGTH;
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
