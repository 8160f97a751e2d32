import type { Columns, ListColumn, Moment } from './list.js';

/** Columns of numbers by which people know a row: they are found by all of their digits. */
const numbered: readonly string[] = ['code', 'from', 'to', 'id', 'session', 'line'];

/** Whether a text that somebody typed is a filter, and not words to look for. */
export function isFilter(text: string): boolean {
  return /[=<>!]=|\w\s*[<>]\s*[-\w"'.]|&&|\|\||^\s*!|\w\(/.test(text);
}

/** The texts of the row that is looked at, in lower case: they are made once, however many look for something in them. */
export class RowTexts<Row> {
  private readonly columns: readonly ListColumn<Row>[];
  /** As they are, for those that are the same in row after row. */
  private readonly originals: string[] = [];
  private readonly texts: string[] = [];
  private row: Row | undefined = undefined;

  constructor(columns: Columns<Row>) {
    this.columns = Object.values(columns).filter(({ type }) => type === 'string');
  }

  of(row: Row, at: Moment): readonly string[] {
    const { columns, originals, texts } = this;
    if (row === this.row) return texts;
    this.row = row;
    for (let index = 0; index < columns.length; index++) {
      const text = columns[index]!.value(row, at) as string;
      if (text === originals[index]) continue;
      originals[index] = text;
      texts[index] = text.toLowerCase();
    }
    return texts;
  }
}

/** Finds rows by what stands in them, as people look for them. */
export class TextSearch<Row> {
  private readonly numbers: readonly ListColumn<Row>[];
  private readonly wanted: string;
  private readonly number: number;

  constructor(columns: Columns<Row>, text: string) {
    this.wanted = text.trim().toLowerCase();
    this.number = Number(this.wanted);
    const entries = String(this.number) === this.wanted ? Object.entries(columns) : [];
    this.numbers = entries.filter(([name]) => numbered.includes(name)).map(([, column]) => column);
  }

  matches(row: Row, at: Moment, texts: RowTexts<Row>): boolean {
    const { numbers, wanted, number } = this;
    for (const text of texts.of(row, at)) if (text.includes(wanted)) return true;
    for (const { value } of numbers) if (value(row, at) === number) return true;
    return false;
  }
}
