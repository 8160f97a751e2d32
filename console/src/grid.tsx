import { exactText } from '@trunkline/dispatcher/internal/words';
import { Component, type ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { onResize } from './resize.js';
import { Missing } from './status.js';
import { useSteadyRows } from './steady-rows.js';
import { useView } from './view.js';

export type Row = Readonly<Record<string, unknown>>;

export interface GridColumn<R extends Row> {
  readonly title: string;
  readonly value: (row: R) => ComponentChildren;
  /** Columns without a width share the remaining space. */
  readonly width?: `${number}rem`;
  /** Field to sort by when the column header is clicked. */
  readonly member?: string;
  readonly numeric?: boolean;
  /** Minimum table width, in pixels, at which the column is shown. Columns without a minimum are always shown. */
  readonly from?: number;
  /** Table width, in pixels, below which the column is shown, in place of several others. */
  readonly below?: number;
  readonly hint?: string;
  /** Whether the column is shown only in a cluster. */
  readonly inCluster?: true;
}

export interface GridAnswer<R> {
  readonly items: readonly R[];
  readonly total: number;
  /**
   * Maximum number of rows that can be scrolled through. Set only for cluster-wide lists, which limit the row offset.
   */
  readonly reach?: number;
  /** Cluster nodes whose rows are not included. */
  readonly missing?: readonly string[];
  /** Why the list lacks queues. */
  readonly unavailable?: string;
}

/** Row height in pixels. Must match style.css. */
const ROW = 32;
/** Rows are fetched in blocks of this size, so that scrolling a short distance needs no request. */
const BLOCK = 20;
/** Minimum time between two requests while scrolling, in milliseconds. */
const SCROLL_PAUSE = 80;
/** Number of extra rows rendered above and below the viewport, so that scrolling shows no gaps. */
const MARGIN = 6;
/** Number of rows that the user must scroll before the table is rendered again. */
const STEP = 4;
/** Maximum number of rows added to the DOM per frame. */
const NEW_ROWS = 16;
/** Maximum number of scrollable rows, because browsers limit the height of an element. */
const MAX_ROWS = 500_000;
/** Space reserved for a column without a width, in rem. */
const MIN_FLEXIBLE = 10;

interface GridProps<R extends Row> {
  readonly label: string;
  /** The admin query that supplies the rows. The grid adds parameters for sorting and paging. */
  readonly question: object;
  readonly columns: readonly GridColumn<R>[];
  readonly rowKey: (row: R) => string;
  readonly sort: string;
  readonly onSort: (sort: string) => void;
  readonly empty: ComponentChildren;
  readonly onAnswer?: (answer: GridAnswer<R>) => void;
}

/**
 * A virtualized table for an admin list of any length. Only rows near the viewport are fetched and rendered, and only
 * changed rows are re-rendered.
 */
export function Grid<R extends Row>(props: GridProps<R>) {
  const { label, question, rowKey, sort, onSort, empty, onAnswer } = props;
  const subject = JSON.stringify([question, sort]);
  const { scroller, size, first, block } = useScrolling(subject);
  const inSight = Math.ceil(size.height / ROW);
  const limit = Math.ceil((inSight + 2 * BLOCK) / BLOCK) * BLOCK;
  const { answer, error, asked } = useView<GridAnswer<R>>({ ...question, sort, after: block, limit });
  const shownBlock = asked === '' ? 0 : (JSON.parse(asked) as { after: number }).after;
  const [held, setHeld] = useState(false);
  const { items, departed } = useSteadyRows(answer?.items ?? [], rowKey, held, asked);
  useEffect(() => {
    if (answer !== undefined) onAnswer?.(answer);
  }, [answer, onAnswer]);
  const ofNodes = items[0]?.node !== undefined;
  const columns = useMemo(
    () =>
      fitting(
        props.columns.filter(({ inCluster }) => ofNodes || !inCluster),
        size.width,
      ),
    [props.columns, size.width, ofNodes],
  );
  const total = Math.min(answer?.total ?? 0, answer?.reach ?? MAX_ROWS);
  const wanted = items.slice(
    Math.max(0, first - MARGIN - shownBlock),
    Math.max(0, first + inSight + STEP + MARGIN - shownBlock),
  );
  const above = Math.min(total, Math.max(shownBlock, first - MARGIN));
  const rows = wanted.slice(0, useGrowing(above, wanted.length));
  const below = Math.max(0, total - above - rows.length);
  // Spacers that take the place of the rows outside the viewport.
  const unseen = { '--above': `${above * ROW}px`, '--below': `${below * ROW}px` };
  return (
    <>
      <Missing nodes={answer?.missing} />
      {answer?.unavailable !== undefined && <p class="alarm">This list is incomplete: {answer.unavailable}.</p>}
      <div
        class="scroller card"
        ref={scroller}
        onPointerEnter={() => setHeld(true)}
        onPointerLeave={() => setHeld(false)}
        onFocusIn={({ target }) => setHeld((target as Element).closest('tbody') !== null)}
        onFocusOut={() => setHeld(false)}
      >
        <table class="grid" aria-label={label} aria-rowcount={total + 1}>
          <colgroup>
            {columns.map((column) => (
              <col key={column.title} style={column.width === undefined ? {} : { width: `${widthOf(column)}rem` }} />
            ))}
          </colgroup>
          <thead>
            <tr aria-rowindex={1}>
              {columns.map((column) => (
                <Title key={column.title} column={column} sort={sort} onSort={onSort} />
              ))}
            </tr>
          </thead>
          <tbody style={unseen}>
            {rows.map((row, index) => (
              // Rows are keyed by position, because updating cell text costs half as much as moving rows.
              <GridRow
                key={above + index}
                row={row}
                columns={columns}
                index={above + index + 2}
                hasLeft={departed.has(row)}
              />
            ))}
          </tbody>
        </table>
        {error !== '' && <p class="alarm">{error}</p>}
        {answer !== undefined && total === 0 && error === '' && <div class="empty">{empty}</div>}
      </div>
      {(answer?.total ?? 0) > total && (
        <p>
          Showing the first {exactText(total)} of {exactText(answer!.total)} rows. Search to see the others.
        </p>
      )}
    </>
  );
}

/** Returns the width of a column in rem, widened if its title and the sort arrow need more. */
function widthOf<R extends Row>({ width, title }: GridColumn<R>): number | undefined {
  return width === undefined ? undefined : Math.max(Number.parseFloat(width), 0.62 * title.length + 2.7);
}

/** Returns the columns that fit into a width in pixels. Those with the highest `from` are the first to be omitted. */
function fitting<R extends Row>(all: readonly GridColumn<R>[], available: number): GridColumn<R>[] {
  const rem = Number.parseFloat(getComputedStyle(document.documentElement).fontSize);
  const columns = all.filter(({ from = 0, below = Infinity }) => from <= available && available < below);
  const needed = () => columns.reduce((sum, column) => sum + (widthOf(column) ?? MIN_FLEXIBLE), 0);
  while (needed() * rem > available) {
    const highest = Math.max(...columns.map(({ from = 0 }) => from));
    if (highest === 0) break;
    columns.splice(
      columns.findLastIndex(({ from }) => from === highest),
      1,
    );
  }
  return columns;
}

/**
 * Tracks the viewport size, the first row to render and the first row to fetch. Scrolls to the top when the query or
 * sort order changes.
 */
function useScrolling(subject: string) {
  const scroller = useRef<HTMLDivElement>(null);
  const [size, setSize] = useState({ width: innerWidth, height: 600 });
  const [first, setFirst] = useState(0);
  const [block, setBlock] = useState(0);
  useLayoutEffect(() => {
    const element = scroller.current!;
    const measure = () => setSize({ width: element.clientWidth, height: element.clientHeight });
    measure();
    return onResize(element, measure);
  }, []);
  useEffect(() => {
    const element = scroller.current!;
    const row = () => Math.floor(element.scrollTop / ROW);
    let frame = 0;
    let pause = 0;
    const draw = () => {
      frame = 0;
      setFirst(Math.floor(row() / STEP) * STEP);
    };
    // Throttle requests to a few per second, regardless of the scroll speed.
    const ask = () => {
      pause = 0;
      setBlock(Math.max(0, Math.floor(row() / BLOCK) - 1) * BLOCK);
    };
    const scrolled = () => {
      frame ||= requestAnimationFrame(draw);
      pause ||= setTimeout(ask, SCROLL_PAUSE);
    };
    element.scrollTo(0, 0);
    draw();
    ask();
    element.addEventListener('scroll', scrolled, { passive: true });
    return () => {
      element.removeEventListener('scroll', scrolled);
      cancelAnimationFrame(frame);
      clearTimeout(pause);
    };
  }, [subject]);
  return { scroller, size, first, block };
}

/**
 * Returns how many rows to render in this animation frame. An empty table fills over several frames, which keeps the
 * page responsive.
 */
function useGrowing(first: number, wanted: number): number {
  const [drawn, setDrawn] = useState({ first, count: 0 });
  const staying = Math.min(drawn.first + drawn.count, first + wanted) - Math.max(drawn.first, first);
  const count = Math.min(wanted, Math.max(0, staying) + NEW_ROWS);
  useEffect(() => setDrawn({ first, count }), [first, count]);
  return count;
}

interface GridRowProps<R extends Row> {
  readonly row: R;
  readonly columns: readonly GridColumn<R>[];
  readonly index: number;
  /** Whether the row is shown only to keep the others in place. */
  readonly hasLeft: boolean;
}

/**
 * A table row that skips rendering if its data is unchanged. Unchanged rows keep their object identity (see
 * `useSteadyRows`).
 */
class GridRow<R extends Row> extends Component<GridRowProps<R>> {
  override shouldComponentUpdate({ row, columns, index, hasLeft }: GridRowProps<R>): boolean {
    const { props } = this;
    return row !== props.row || columns !== props.columns || index !== props.index || hasLeft !== props.hasLeft;
  }

  override render({ row, columns, index, hasLeft }: GridRowProps<R>) {
    return (
      <tr
        aria-rowindex={index}
        class={hasLeft ? 'left' : undefined}
        title={hasLeft ? 'This row has ended, or moved out of sight.' : undefined}
      >
        {columns.map(({ title, value, numeric }) => (
          <td key={title} class={numeric ? 'number' : ''}>
            {value(row)}
          </td>
        ))}
      </tr>
    );
  }
}

interface TitleProps<R extends Row> {
  readonly column: GridColumn<R>;
  readonly sort: string;
  readonly onSort: (sort: string) => void;
}

function Title<R extends Row>({ column, sort, onSort }: TitleProps<R>) {
  const { title, member, numeric, hint } = column;
  const name = sort.replace(/^-/, '');
  const sorted = member === undefined || name !== member ? 'none' : sort.startsWith('-') ? 'descending' : 'ascending';
  const next = sorted === 'none' ? (numeric ? `-${member}` : member!) : sorted === 'descending' ? name : `-${name}`;
  return (
    <th scope="col" class={numeric ? 'number' : ''} aria-sort={sorted} title={hint}>
      {member === undefined ? (
        title
      ) : (
        <button type="button" class="plain" onClick={() => onSort(next)}>
          {title}
          {sorted !== 'none' && <span aria-hidden="true">{sorted === 'descending' ? ' ↓' : ' ↑'}</span>}
        </button>
      )}
    </th>
  );
}
