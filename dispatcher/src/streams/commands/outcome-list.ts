import type { Ending } from '../../providers/upstream.js';

export interface Outcome {
  /** With one character per byte. */
  readonly params: string;
  /** The last response of a successful run. */
  readonly result: Uint8Array | undefined;
  readonly ending: Ending;
  /** Is notified when the outcome of the request with this ID is no longer kept. */
  readonly receipt: { forget(request: number): void } | undefined;
  readonly request: number;
}

const COMPLETED: Ending = { code: 'COMPLETED', message: '' };
const isUsual = ({ code, message, exit }: Ending): boolean =>
  code === 'COMPLETED' && message === '' && exit === undefined;

/** Holds outcomes in a few arrays, which spares the garbage collector seven long-lived objects for each. */
export class OutcomeList {
  /** The IDs and params, which `seal` joins. */
  private texts: string[] | string = [];
  private readonly textEnds = [0];
  private readonly resultEnds = [0];
  private readonly endings: Ending[] = [];
  private readonly receipts: Outcome['receipt'][] = [];
  private readonly requests: number[] = [];

  /** @param results A buffer to use until `seal`. */
  constructor(private results: Uint8Array = new Uint8Array(0)) {}

  /** Copies the result. */
  add(id: string, { params, result, ending, receipt, request }: Outcome): void {
    const { length } = this.requests;
    const textAt = this.textEnds[2 * length]!;
    (this.texts as string[]).push(id, params);
    this.textEnds.push(textAt + id.length, textAt + id.length + params.length);
    const start = this.resultEnds[length]!;
    const end = start + (result?.length ?? 0);
    if (end > this.results.length) {
      const grown = new Uint8Array(Math.max(end, 2 * start));
      grown.set(this.results);
      this.results = grown;
    }
    if (result !== undefined) this.results.set(result, start);
    this.resultEnds.push(end);
    this.endings.push(isUsual(ending) ? COMPLETED : ending);
    this.receipts.push(receipt);
    this.requests.push(request);
  }

  /** Compacts the list, after which nothing can be added. Returns a buffer for the next list. */
  seal(): Uint8Array {
    const { results, texts } = this;
    this.texts = (texts as string[]).join('');
    this.results = results.slice(0, this.resultEnds.at(-1));
    return results;
  }

  private text(index: number): string {
    const { texts, textEnds } = this;
    return typeof texts === 'string' ? texts.slice(textEnds[index], textEnds[index + 1]) : texts[index]!;
  }

  idAt(index: number): string {
    return this.text(2 * index);
  }

  at(index: number): Outcome {
    const result = this.results.slice(this.resultEnds[index], this.resultEnds[index + 1]);
    return {
      params: this.text(2 * index + 1),
      result: result.length === 0 ? undefined : result,
      ending: this.endings[index]!,
      receipt: this.receipts[index],
      request: this.requests[index]!,
    };
  }

  notifyReceipts(): void {
    for (let index = 0; index < this.receipts.length; index++) this.receipts[index]?.forget(this.requests[index]!);
  }
}
