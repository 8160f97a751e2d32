import type { AdminContext } from '../context.js';
import type { Fields } from '../input.js';
import type { List, Moment } from './list.js';
import type { Rates } from './rates.js';
import { RowTexts } from './text-search.js';

/** Somebody who is shown every row of a list. */
export interface RowReader<Row> {
  offer(row: Row, at: Moment, texts: RowTexts<Row>): void;
}

/** One way through all rows of a list. */
interface Pass<Row> {
  readonly readers: RowReader<Row>[];
  /** Those of the readers that want to know them. */
  rates: Rates | undefined;
  readonly done: Promise<void>;
}

/**
 * Goes through the rows of a list once for everybody who asks in the same moment, whatever each of them asks: with 100,000
 * streams it is the way through them that costs, not one more question on it. Who asks while a pass is under way takes part in
 * the next one.
 */
export class SharedScan {
  /** Those that have not begun, and those that have, by what they show. */
  private readonly waiting = new Map<string, unknown>();
  private readonly running = new Map<string, Promise<void>>();

  constructor(private readonly dispatcher: AdminContext) {}

  /**
   * Resolves when the reader was shown all rows.
   * @param subject the same text for lists with the same rows
   * @throws what the list throws
   */
  join<Row>(subject: string, list: List<Row>, fields: Fields, reader: RowReader<Row>, rates?: Rates): Promise<void> {
    let pass = this.waiting.get(subject) as Pass<Row> | undefined;
    if (pass === undefined) {
      const readers: RowReader<Row>[] = [];
      pass = { readers, rates: undefined, done: this.begin(subject, list, fields) };
      this.waiting.set(subject, pass);
    }
    pass.readers.push(reader);
    pass.rates ??= rates;
    return pass.done;
  }

  private async begin<Row>(subject: string, list: List<Row>, fields: Fields): Promise<void> {
    // a moment at least, in which others ask
    await this.running.get(subject)?.catch(() => {});
    const pass = this.waiting.get(subject) as Pass<Row>;
    this.waiting.delete(subject);
    const run = this.show(list, fields, pass);
    this.running.set(subject, run);
    try {
      await run;
    } finally {
      if (this.running.get(subject) === run) this.running.delete(subject);
    }
  }

  private async show<Row>(list: List<Row>, fields: Fields, { readers, rates }: Pass<Row>): Promise<void> {
    const { core, startedAt } = this.dispatcher;
    const at: Moment = { now: core.now(), date: this.dispatcher.date() };
    const texts = new RowTexts(list.columns);
    const look = rates?.begin(list, at, startedAt);
    await core.background.each(list.all(this.dispatcher, fields)[Symbol.iterator](), (row) => {
      look?.note(row);
      for (const reader of readers) reader.offer(row, at, texts);
      return undefined;
    });
    await look?.end(core);
  }
}
