import type { Columns, ListColumn, Moment } from '../../core/columns.js';
import { Condition, type TypeKind } from '../../filters/index.js';
import { type Fields, invalid } from '../input.js';
import { isFilter } from '../words.js';
import { ResultSet } from './result-set.js';
import type { RowReader } from './shared-scan.js';
import { type RowTexts, TextSearch } from './text-search.js';

type ReadRow<Row> = ListColumn<Row>['value'];

/** The filter, text search and sort order of one list request. */
export class ListQuery<Row> implements RowReader<Row> {
  readonly selection: ResultSet;
  /** Names of the columns that the query sorts or filters by. */
  readonly names: readonly string[];
  private readonly finder: TextSearch<Row> | undefined = undefined;
  private readonly condition: Condition | undefined = undefined;
  /** Value getters for the columns that the filter references. */
  private readonly readers: readonly ReadRow<Row>[];
  private readonly sortedBy: ReadRow<Row> | undefined = undefined;

  /**
   * @param maxRows Maximum number of rows that will be read from the result. Undefined if further pages may be requested.
   * @throws TrunklineError PARAMS_INVALID, FILTER_INVALID
   */
  constructor(
    columns: Columns<Row>,
    private readonly keyOf: (row: Row) => unknown,
    fields: Fields,
    maxRows: number | undefined,
  ) {
    const { sort = '', find = '' } = fields as { sort?: string; find?: string };
    const words = isFilter(find) ? '' : find.trim();
    this.finder = words === '' ? undefined : new TextSearch(columns, words);
    const descending = sort.startsWith('-');
    const name = descending ? sort.slice(1) : sort;
    if (name !== '' && !Object.hasOwn(columns, name)) {
      invalid(`sort must be one of ${Object.keys(columns).join(', ')}, optionally prefixed with "-"`);
    }
    const where = filterOf(fields);
    this.condition = where === '' ? undefined : new Condition(where, typesOf(columns));
    const names = this.condition?.names ?? [];
    this.readers = names.map((each) => columns[each]!.value);
    this.sortedBy = name === '' ? undefined : columns[name]!.value;
    this.names = [name, ...names];
    this.selection = new ResultSet(name === '' ? 0 : descending ? -1 : 1, maxRows);
  }

  offer(row: Row, at: Moment, texts: RowTexts<Row>): void {
    const { finder, condition, sortedBy } = this;
    if (finder?.matches(row, at, texts) === false || condition?.matches(this.readers, row, at) === false) return;
    this.selection.add(this.keyOf(row), sortedBy?.(row, at));
  }
}

/**
 * Returns the filter expression of a list request. A search text (`find`) that is itself an expression is ANDed with
 * `where`.
 */
function filterOf({ where = '', find = '' }: { readonly where?: string; readonly find?: string }): string {
  const filters = [where, isFilter(find) ? find : ''].filter((text) => text.trim() !== '');
  return filters.length < 2 ? (filters[0] ?? '') : filters.map((text) => `(${text})`).join(' && ');
}

const kinds: Readonly<Record<ListColumn<unknown>['type'], TypeKind>> = {
  integer: 'int',
  string: 'string',
  boolean: 'bool',
  array: 'dyn',
  object: 'dyn',
};

function typesOf<Row>(columns: Columns<Row>): Readonly<Record<string, TypeKind>> {
  return Object.fromEntries(Object.entries(columns).map(([name, { type }]) => [name, kinds[type]]));
}
