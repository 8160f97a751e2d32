import { type ErrorCode, Flag, isThenable, paramsKey, shown, TrunklineError } from '@trunkline/proto';
import { messageOf } from '@trunkline/proto/internal/thrown';
import { handlerFailure } from './handler-failure.js';
import type { ProvidedTable, RowKey, RowOptions, TableHandler } from './provided-table.js';
import type { ProviderSubscription } from './provider-subscription.js';
import type { Handler } from './subscription.js';
import { ABSENT, type EncodedRow, PendingReplacements, TableRows, TableTooLarge } from './table-rows.js';
import { TableSender } from './table-sender.js';

const REFUSALS: readonly ErrorCode[] = ['REFUSED', 'PARAMS_INVALID', 'FORBIDDEN'];

type KeyOf = (row: never) => RowKey | (RowOptions & { readonly key: RowKey });

/** Adapts the handler of a table to a subscription. */
export function tableHandler(handler: TableHandler): Handler {
  if (typeof handler !== 'function') throw new TrunklineError('OPTION_INVALID', 'a handler must be a function');
  return (subscription) => TableCall.run(subscription as ProviderSubscription, handler);
}

/** One call of a table's handler. */
class TableCall implements ProvidedTable {
  readonly #subscription: ProviderSubscription;
  readonly #sender: TableSender;
  readonly #pending = new PendingReplacements();
  /** The exception that has ended the call, which the handler may throw again. */
  #failure: unknown = undefined;

  private constructor(subscription: ProviderSubscription) {
    this.#subscription = subscription;
    this.#sender = new TableSender(subscription);
  }

  /** Returns the handler's cleanup function, if any, or a promise of it. */
  static run(subscription: ProviderSubscription, handler: TableHandler): unknown {
    if (!subscription.isTable) {
      const need = subscription.peer.takes('load') ? '"keep": "lastPerKey"' : 'a dispatcher of version 1.1.0 or later';
      throw new TrunklineError('OPTION_INVALID', `service ${subscription.code} needs ${need} for provideTable`);
    }
    const table = new TableCall(subscription);
    let result: unknown;
    try {
      result = handler(table);
    } catch (error) {
      table.#fail(error);
    }
    return isThenable(result)
      ? Promise.resolve(result).then(cleanupOf, (error) => table.#fail(error))
      : cleanupOf(result);
  }

  get code(): number {
    return this.#subscription.code;
  }

  get params(): unknown {
    return this.#subscription.params;
  }

  get signal(): AbortSignal {
    return this.#subscription.signal;
  }

  readonly replace = (rows: unknown, keyOf?: KeyOf): Promise<void> => {
    const replaced = this.#replace(rows, keyOf);
    // A failure has been handled, so a callback need not await the result.
    replaced.catch(() => {});
    return replaced;
  };

  readonly set = (key: RowKey, row: unknown, options?: RowOptions): void =>
    this.#change(key, (name) => this.#encode(name, row, options));

  readonly delete = (key: RowKey): void => this.#change(key, () => ABSENT);

  readonly stale = (reason: string): void => {
    this.#pending.close();
    // As an event listener, this method may receive an error or nothing, and must still report the outage.
    this.#sender.stale(messageOf(reason || 'the source is unavailable').toWellFormed());
  };

  async #replace(given: unknown, keyOf: KeyOf | undefined): Promise<void> {
    const pending = this.#pending;
    const call = pending.open();
    const isWanted = () => pending.isOpen(call) && !this.#subscription.over;
    try {
      const list = isThenable(given) ? await given : given;
      if (!isWanted()) return;
      const rows = this.#encodeAll(list, keyOf);
      // Encoding has run application code.
      if (!isWanted()) return;
      pending.replay(call, rows);
      pending.close(call);
      this.#sender.replace(rows);
    } catch (error) {
      if (isWanted()) this.#fail(error);
      throw error;
    }
  }

  #change(key: RowKey, encode: (key: string) => EncodedRow): void {
    if (this.#subscription.over) return;
    try {
      const name = keyText(key);
      const row = encode(name);
      this.#pending.record(name, row);
      this.#sender.put(name, row);
    } catch (error) {
      this.#fail(error);
    }
  }

  #encodeAll(list: unknown, keyOf: KeyOf | undefined): TableRows {
    if (typeof list !== 'object' || list === null || !(Symbol.iterator in list))
      throw new TrunklineError(
        'OPTION_INVALID',
        'replace needs an array or another synchronous iterable, or a promise of one',
      );
    const rows = new TableRows();
    const add = (key: unknown, row: unknown, options?: RowOptions) => {
      const name = keyText(key);
      rows.put(name, this.#encode(name, row, options));
    };
    for (const item of list as Iterable<unknown>) {
      if (typeof keyOf === 'function') {
        const key = keyOf(item as never);
        if (typeof key === 'object' && key !== null && 'key' in key) add(key.key, item, key);
        else add(key, item);
      } else if (keyOf === undefined && Array.isArray(item) && item.length === 2) add(item[0], item[1]);
      else
        throw new TrunklineError(
          'OPTION_INVALID',
          "replace needs a function that returns a row's key, or pairs of key and row",
        );
    }
    return rows;
  }

  #encode(key: string, row: unknown, options: RowOptions | undefined): EncodedRow {
    const subscription = this.#subscription;
    const flags = options?.json === true ? Flag.JSON : 0;
    return paramsKey(subscription.peer.encodeResponse(subscription, flags, row, { ...options, key }));
  }

  #fail(error: unknown): void {
    const subscription = this.#subscription;
    if (subscription.over) {
      if (error !== this.#failure) subscription.failed(error);
      return;
    }
    this.#failure = error;
    const { sent, reported } = handlerFailure(error, subscription.code);
    const { code, message } = sent;
    const isRefusal = REFUSALS.includes(code) && !sent.retryable;
    const retryable = !isRefusal && !(reported instanceof TableTooLarge);
    if (!isRefusal) subscription.peer.report(reported);
    // This accepts the request and declares the table, which makes the dispatcher retry without the option `retry`.
    if (retryable) subscription.stale(message);
    if (subscription.accepted) subscription.end({ code, message, retryable });
    else subscription.refuse(code, message);
  }
}

function cleanupOf(result: unknown): unknown {
  if (Object.prototype.toString.call(result).endsWith('Generator]'))
    throw new TrunklineError('OPTION_INVALID', 'the handler of a table must not be a generator: call replace and set');
  return typeof result === 'function' ? result : undefined;
}

function keyText(key: unknown): string {
  if ((typeof key === 'string' && key !== '') || typeof key === 'bigint' || Number.isFinite(key)) return String(key);
  throw new TrunklineError(
    'META_INVALID',
    `the key of a row must be a non-empty string or a number, not ${shown(key)}`,
  );
}
