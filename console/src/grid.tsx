import { exactText } from '@trunkline/dispatcher/words';
import { Component, type ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { onResize } from './resize.js';
import { useSteadyRows } from './steady-rows.js';
import { useView } from './view.js';

export type Row = Readonly<Record<string, unknown>>;

export interface GridColumn<R extends Row> {
  readonly title: string;
  readonly value: (row: R) => ComponentChildren;
  /** One without a width takes what the others leave. */
  readonly width?: string;
  /** Member of the row that it is sorted by. */
  readonly member?: string;
  readonly numeric?: boolean;
  /** Shown where the table has at least so many pixels. */
  readonly from?: number;
  readonly hint?: string;
  /** Shown only where rows are those of nodes. */
  readonly inCluster?: true;
}

export interface GridAnswer<R> {
  readonly items: readonly R[];
  readonly total: number;
  /** Of a cluster: so many of them can be shown. */
  readonly reach?: number;
}

/** Height of a row, as in style.css. */
const ROW = 28;
/** Rows are asked for in blocks, so that little scrolling asks for nothing. */
const BLOCK = 20;
/** Shortest time between two questions while somebody scrolls, ms. */
const SCROLL_PAUSE = 80;
/** Rows drawn above and below those in sight, and how far somebody scrolls before others are. */
const MARGIN = 6;
const STEP = 4;
/** Most rows that come into the page with one frame. */
const NEW_ROWS = 16;
/** Browsers know no elements of any height. */
const MAX_ROWS = 500_000;

interface GridProps<R extends Row> {
  readonly label: string;
  /** A view of the dispatcher with its inputs, but for what the table itself asks: it sorts over all rows there. */
  readonly question: object;
  readonly columns: readonly GridColumn<R>[];
  readonly rowKey: (row: R) => string;
  readonly sort: string;
  readonly onSort: (sort: string) => void;
  readonly empty: ComponentChildren;
  readonly onAnswer?: (answer: GridAnswer<R>) => void;
}

/**
 * A list of the dispatcher, however long: only the rows in sight and some around them are asked for, only those in sight are in
 * the page, and of these only the ones that changed are drawn again.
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
  const items = useSteadyRows(answer?.items ?? [], rowKey, held, asked);
  useEffect(() => {
    if (answer !== undefined) onAnswer?.(answer);
  }, [answer, onAnswer]);
  const ofNodes = items[0]?.node !== undefined;
  const columns = useMemo(
    () => props.columns.filter(({ from = 0, inCluster }) => from <= size.width && (ofNodes || !inCluster)),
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
  // the place of rows that are out of sight
  const unseen = { '--above': `${above * ROW}px`, '--below': `${below * ROW}px` };
  return (
    <>
      <div
        class="scroller"
        ref={scroller}
        onPointerEnter={() => setHeld(true)}
        onPointerLeave={() => setHeld(false)}
        onFocusIn={({ target }) => setHeld((target as Element).closest('tbody') !== null)}
        onFocusOut={() => setHeld(false)}
      >
        <table class="grid" aria-label={label} aria-rowcount={total + 1}>
          <colgroup>
            {columns.map(({ title, width }) => (
              <col key={title} style={width === undefined ? {} : { width }} />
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
              // by place: other texts in the same cells cost half of what rows cost that move
              <GridRow key={above + index} row={row} columns={columns} index={above + index + 2} />
            ))}
          </tbody>
        </table>
        {error !== '' && <p class="alarm">{error}</p>}
        {answer !== undefined && total === 0 && error === '' && <div class="empty">{empty}</div>}
      </div>
      {(answer?.total ?? 0) > total && (
        <p>
          The first {exactText(total)} of {exactText(answer!.total)}: find something to see the others.
        </p>
      )}
    </>
  );
}

/** What is in sight: its size, the first row to draw, and the first one to ask for. Another subject is shown from its top. */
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
    // other rows are asked for a few times a second, however fast somebody scrolls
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

/** How many of the `wanted` rows from the place `first` on are drawn. An empty table fills within a few frames. */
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
}

/** Rows that say the same are the same object: nothing of them is looked at again. */
class GridRow<R extends Row> extends Component<GridRowProps<R>> {
  override shouldComponentUpdate({ row, columns, index }: GridRowProps<R>): boolean {
    const { props } = this;
    return row !== props.row || columns !== props.columns || index !== props.index;
  }

  override render({ row, columns, index }: GridRowProps<R>) {
    return (
      <tr aria-rowindex={index}>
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
