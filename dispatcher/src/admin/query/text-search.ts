import type { Columns, ListColumn, Moment } from '../../core/columns.js';

/** Names of numeric ID columns. A text search must match the whole number in these columns, not a substring. */
const numbered: readonly string[] = ['code', 'from', 'to', 'id', 'session', 'line'];

/** Caches the lower-case string fields of the current row, so that concurrent searches convert each field only once. */
export class RowTexts<Row> {
  private readonly columns: readonly ListColumn<Row>[];
  /** Original field values of the previous row, used to skip the conversion of repeated values. */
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

/** Case-insensitive text search over the fields of a row. */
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
