import type { Overview } from '@trunkline/dispatcher/internal';
import type { Client } from '@trunkline/subscriber/core';
import type { Column, ViewRow } from '../columns.js';
import { toJson } from '../json.js';
import { fit, wrap } from './cells.js';
import { keysOf } from './keys.js';
import { LiveQuery } from './live-query.js';
import { Screen } from './screen.js';
import { columnsOf, detailColumns, endedLines, endedProblems, type TopTable, tables } from './tables.js';

interface ListAnswer {
  readonly items: readonly ViewRow[];
  readonly total: number;
  /** Number of rows that the user can scroll through. In a cluster, it can be less than the total number of rows. */
  readonly reach?: number;
}

/** Maximum number of problems shown above the table. */
const MAX_PROBLEMS = 3;
const style = {
  reverse: (text: string) => `\x1b[7m${text}\x1b[0m`,
  bold: (text: string) => `\x1b[1m${text}\x1b[0m`,
  dim: (text: string) => `\x1b[2m${text}\x1b[0m`,
  alarm: (text: string) => colored(33, text),
};
const colored = (color: number, text: string) => (process.env.NO_COLOR ? text : `\x1b[${color}m${text}\x1b[0m`);
/** Red, yellow and blue, as in the console. */
const severityColors = { critical: 31, warning: 33, info: 94 };

export interface TopOptions {
  readonly table: TopTable;
  readonly sort: string | undefined;
  readonly find: string;
  readonly every: string;
  readonly node?: string;
}

/** The prompt in the bottom line: a search input or a kick confirmation. */
type Prompt = { readonly kind: 'find'; text: string } | { readonly kind: 'kick'; readonly row: ViewRow };

/** The interactive `top` screen: its state, rendering and key bindings. */
export class Top {
  private readonly screen: Screen;
  private readonly overview: LiveQuery<Overview>;
  private readonly list: LiveQuery<ListAnswer>;
  private readonly timeline: LiveQuery<ListAnswer>;
  private ended: readonly ViewRow[] = [];
  private table: TopTable;
  private sort: string;
  private find: string;
  private rates = true;
  private head: Overview | undefined = undefined;
  private rows: readonly ViewRow[] = [];
  private total = 0;
  private reach = 0;
  private readonly node: string | undefined;
  private first = 0;
  /** Key of the selected row, which keeps the row selected when an update reorders the table. */
  private selected = '';
  private cursor = 0;
  private details: ViewRow | undefined = undefined;
  private prompt: Prompt | undefined = undefined;
  /** Status message for the bottom line, such as the result of the last action. */
  private notice = '';
  /** Why the current list is unknown. Empty if it is known. */
  private refusal = '';

  constructor(
    private readonly client: Client,
    { table, sort, find, every, node }: TopOptions,
    private readonly quit: () => void,
  ) {
    this.table = table;
    this.sort = sort ?? table.sort;
    this.find = find;
    this.node = node;
    this.screen = new Screen(
      (input) => {
        for (const key of keysOf(input)) this.press(key);
        this.updateQuery();
        this.draw();
      },
      () => {
        this.updateQuery();
        this.draw();
      },
    );
    this.overview = new LiveQuery(
      client,
      every,
      (answer) => {
        this.head = answer;
        this.draw();
      },
      (message) => this.showNotice(message),
    );
    this.list = new LiveQuery(
      client,
      every,
      (answer) => this.show(answer),
      (message) => {
        [this.refusal, this.rows, this.total] = [message, [], 0];
        this.showNotice(message);
      },
    );
    const showEnded = (events: readonly ViewRow[]) => {
      this.ended = events;
      this.draw();
    };
    this.timeline = new LiveQuery(
      client,
      every,
      ({ items }) => showEnded(items),
      () => showEnded([]),
    );
    client.on('state', () => this.draw());
  }

  open(): void {
    this.screen.open();
    this.overview.setQuery({ show: 'overview', node: this.node });
    this.timeline.setQuery({ ...endedProblems, node: this.node });
    this.updateQuery();
    this.draw();
  }

  close(): Promise<void> {
    this.overview.close();
    this.timeline.close();
    this.list.close();
    return this.screen.close();
  }

  private showNotice(notice: string): void {
    this.notice = notice;
    this.draw();
  }

  // ---- Queries ----

  private updateQuery(): void {
    const { table, details, sort, find, rates, first } = this;
    const limit = this.screen.rows;
    if (details !== undefined && table.more !== undefined) this.list.setQuery({ ...table.more(details), limit });
    else this.list.setQuery({ show: table.view, sort, find, rates, after: first, limit, node: this.node });
  }

  private show({ items, total, reach = total }: ListAnswer): void {
    if (this.notice === this.refusal) this.notice = '';
    this.refusal = '';
    this.reach = Math.min(total, reach);
    this.rows = items;
    this.total = total;
    if (this.details === undefined) {
      const found = items.findIndex((row) => this.table.key(row) === this.selected);
      if (found >= 0) this.cursor = found;
      this.moveTo(this.cursor);
    }
    this.draw();
  }

  private moveTo(row: number): void {
    this.cursor = Math.max(0, Math.min(row, this.visibleRows - 1, this.rows.length - 1));
    const selected = this.rows[this.cursor];
    this.selected = selected === undefined ? '' : this.table.key(selected);
  }

  // ---- Key handling ----

  private press(key: string): void {
    this.notice = '';
    if (key === 'interrupt') this.quit();
    else if (key === 'suspend') this.screen.suspend();
    else if (this.prompt?.kind === 'find') this.type(this.prompt, key);
    else if (this.prompt?.kind === 'kick') this.answer(this.prompt.row, key);
    else if (tables[Number(key) - 1] !== undefined) this.choose(tables[Number(key) - 1]!);
    else this.keys[key]?.();
  }

  private choose(table: TopTable): void {
    this.table = table;
    this.sort = table.sort;
    this.find = '';
    this.leaveDetails();
    this.rows = [];
    this.first = 0;
    this.cursor = 0;
    this.selected = '';
  }

  private leaveDetails(): void {
    if (this.details !== undefined) this.rows = [];
    this.details = undefined;
  }

  private readonly keys: Readonly<Record<string, (() => void) | undefined>> = {
    q: () => this.quit(),
    s: () => this.sortByNext(),
    r: () => {
      this.sort = this.sort.startsWith('-') ? this.sort.slice(1) : `-${this.sort}`;
    },
    ' ': () => {
      this.rates = !this.rates;
    },
    '/': () => {
      this.leaveDetails();
      this.prompt = { kind: 'find', text: this.find };
    },
    k: () => {
      const row = this.details ?? this.rows[this.cursor];
      if (this.table.view === 'sessions' && row !== undefined) this.prompt = { kind: 'kick', row };
      else this.notice = 'k closes a session: press 3 and select a session first';
    },
    enter: () => {
      const row = this.rows[this.cursor];
      if (this.details !== undefined || row === undefined) return;
      this.details = row;
      if (this.table.more !== undefined) this.rows = [];
    },
    escape: () => this.leaveDetails(),
    backspace: () => this.leaveDetails(),
    up: () => this.move(-1),
    down: () => this.move(1),
    pageUp: () => this.move(-this.visibleRows),
    pageDown: () => this.move(this.visibleRows),
    home: () => this.move(Number.NEGATIVE_INFINITY),
    end: () => this.move(Number.POSITIVE_INFINITY),
  };

  /** Moves the cursor, scrolling at the edges of the screen. */
  private move(by: number): void {
    if (this.details !== undefined) return;
    const { visibleRows } = this;
    const target = Math.max(0, Math.min(this.first + this.cursor + by, this.reach - 1));
    if (target < this.first) this.first = target;
    else if (target >= this.first + visibleRows) this.first = target - visibleRows + 1;
    else {
      this.moveTo(target - this.first);
      return;
    }
    // After scrolling, the selected row is not loaded yet. Remember only its screen position until the next update
    // arrives.
    this.cursor = target - this.first;
    this.selected = '';
  }

  private sortByNext(): void {
    const { columns } = this.table;
    const at = columns.findIndex(({ sortBy }) => sortBy === this.sort.replace(/^-/, ''));
    const next = columns[(at + 1) % columns.length]!;
    this.sort = next.numeric === true ? `-${next.sortBy}` : next.sortBy;
  }

  private type(prompt: Prompt & { readonly kind: 'find' }, key: string): void {
    if (key === 'enter' || key === 'escape') {
      this.prompt = undefined;
      if (key === 'enter') this.find = prompt.text.trim();
      this.first = 0;
    } else if (key === 'backspace') prompt.text = [...prompt.text].slice(0, -1).join('');
    else if (key === 'clear') prompt.text = '';
    else if ([...key].length === 1) prompt.text += key;
  }

  private answer({ id, instance, name, node }: ViewRow, key: string): void {
    this.prompt = undefined;
    if (key !== 'y') {
      this.notice = 'cancelled';
      return;
    }
    this.client.request(0, { params: { do: 'kick', session: id, instance, node }, timeoutMs: 5000 }).then(
      (answer) => {
        const { kicked } = answer.json() as { kicked: boolean };
        this.showNotice(kicked ? `closed session ${id} (${name})` : `session ${id} no longer exists`);
      },
      (error) => this.showNotice((error as Error).message),
    );
    this.leaveDetails();
  }

  // ---- Rendering ----

  private get visibleRows(): number {
    return Math.max(1, this.screen.rows - this.headLines().length - 2);
  }

  private headLines(): string[] {
    const { columns } = this.screen;
    if (this.client.state !== 'connected') {
      return [
        style.alarm(fit(`cannot connect to a dispatcher at ${this.client.connection.address}: retrying`, columns)),
      ];
    }
    if (this.head === undefined) return [fit('connected, loading …', columns)];
    const { sentence, items, total } = this.head;
    const lines = wrap(sentence, columns, 2).map((line) => style.bold(fit(line, columns)));
    const height = Math.max(0, Math.min(MAX_PROBLEMS, this.screen.rows - 10));
    const shown = items.slice(0, height);
    // Advice gets the lines that the problems leave free, starting with the most severe problem.
    const advised = Math.min(2 * MAX_PROBLEMS, this.screen.rows - 10) - shown.length;
    shown.forEach(({ text, advice, subscribers, severity = 'warning' }, index) => {
      const hits = subscribers > 1 ? `, affects ${subscribers} subscribers` : '';
      const more = index === shown.length - 1 && total > shown.length ? `  (and ${total - shown.length} more)` : '';
      lines.push(colored(severityColors[severity], fit(`! ${severity}: ${text}${hits}`, columns - more.length) + more));
      if (index < advised) lines.push(fit(`  ${advice}`, columns));
    });
    const ended = endedLines(this.ended, this.head.date).slice(0, height - shown.length);
    return [...lines, ...ended.map((line) => style.dim(fit(line, columns)))];
  }

  private draw(): void {
    const head = this.headLines();
    const height = this.screen.rows - head.length - 1;
    const body = this.details === undefined ? this.tableLines() : this.detailLines(this.details);
    const lines = [...head, ...body.slice(0, height)];
    while (lines.length < head.length + height) lines.push('');
    this.screen.draw([...lines, this.footer()]);
  }

  private tableLines(): string[] {
    const { table, rows, sort, rates, cursor, visibleRows } = this;
    const columns = columnsOf(table, rows).map((column) =>
      rates && column.rate === true ? { ...column, shortTitle: `${column.shortTitle}/s` } : column,
    );
    const sorted = sort.replace(/^-/, '');
    const lines = tableOf(columns, rows.slice(0, visibleRows), this.screen.columns, sorted).map((line, index) =>
      index === 0 || index - 1 === cursor ? style.reverse(line) : line,
    );
    if (this.refusal !== '') lines.push(fit(`the ${table.view} cannot be listed`, this.screen.columns));
    else if (rows.length === 0)
      lines.push(this.find === '' ? `no ${table.view}` : `no ${table.view} match ${toJson(this.find)}`);
    return lines;
  }

  private detailLines(details: ViewRow): string[] {
    const { columns } = this.screen;
    const { table, rows } = this;
    const current =
      table.more === undefined ? (rows.find((row) => table.key(row) === table.key(details)) ?? details) : details;
    const width = Math.max(...Object.keys(current).map((name) => name.length));
    const members = Object.entries(current).flatMap(([name, value]) => {
      const values = Array.isArray(value) && value.length > 0 ? value : [value];
      return values.map((each, index) => {
        const title = style.dim(fit(index === 0 ? name : '', width));
        return `${title}  ${fit(typeof each === 'string' ? each : toJson(each), columns - width - 2)}`;
      });
    });
    const inner = detailColumns[table.view.replace(/s$/, '')];
    if (table.more === undefined || inner === undefined) return members;
    const [title, ...lines] = tableOf(inner, rows, columns, '');
    return [style.reverse(title!), ...lines, '', ...members];
  }

  private footer(): string {
    const { columns } = this.screen;
    const { prompt, notice } = this;
    if (prompt?.kind === 'find') return fit(`find (text, or a filter such as lost > 0): ${prompt.text}_`, columns);
    if (prompt?.kind === 'kick') {
      const { id, name, requests } = prompt.row;
      return style.alarm(
        fit(`Close session ${id} (${name}) and its ${requests} subscriptions permanently? y/n`, columns),
      );
    }
    if (notice !== '') return style.alarm(fit(notice, columns));
    const place = `${this.total} ${this.table.view}${this.find === '' ? '' : ` matching ${this.find}`}  `;
    const keys =
      this.details === undefined
        ? '1-6 tables  s sort  r reverse  / find  space rates  enter details  k kick  q quit'
        : 'esc back  k kick  q quit';
    return style.dim(fit(place + keys, columns));
  }
}

/** Renders a header line and one line per row. The title of the sort column is upper case. */
function tableOf(columns: readonly Column[], rows: readonly ViewRow[], width: number, sorted: string): string[] {
  const widths = columns.map(({ width, whole, shortValue }) =>
    whole === true ? Math.max(width ?? 0, ...rows.map((row) => shortValue(row).length)) : width,
  );
  const fixed = widths.reduce<number>((sum, each) => sum + (each ?? 0) + 1, -1);
  const flexible = widths.filter((each) => each === undefined).length;
  const rest = Math.max(8, Math.floor((width - fixed) / Math.max(1, flexible)));
  const line = (texts: readonly string[]) =>
    fit(texts.map((text, index) => fit(text, widths[index] ?? rest, columns[index]!.numeric)).join(' '), width);
  const titles = columns.map(({ shortTitle, sortBy }) => (sortBy === sorted ? shortTitle.toUpperCase() : shortTitle));
  return [line(titles), ...rows.map((row) => line(columns.map(({ shortValue }) => shortValue(row))))];
}
