import {
  Flag,
  isThenable,
  keepUnproxied,
  type Lenient,
  messageOf,
  paramsKey,
  shown,
  Timer,
  TrunklineError,
} from '@trunkline/proto/internal';
import { type Deferred, deferred } from './deferred.js';
import type { ProvidedTable, RowKey, RowOptions, TableHandler } from './provided-table.js';
import type { ProviderSubscription } from './provider-subscription.js';
import { retryUnlessRefused } from './retried-failure.js';
import type { Handler } from './subscription.js';
import { ABSENT, type EncodedRow, MAX_ROWS, PendingReplacements, TableRows, TableTooLarge } from './table-rows.js';
import { TableSender } from './table-sender.js';

/** Bytes of rows that are encoded per event-loop turn. A large table would otherwise stop the session's heartbeats. */
const SLICE_BYTES = 512 * 1024;

/**
 * With its key, a contract's `keyOf` returns the row to send, so that a large table is parsed in time slices. The symbol
 * is shared, because the provider may come from another copy of the SDK.
 */
export const PARSED_ROW = Symbol.for('trunkline.row');

type KeyOf = (row: never) => RowKey | (Lenient<RowOptions> & { readonly key: RowKey });

/** Adapts the handler of a table to a subscription. */
export function tableHandler(handler: TableHandler): Handler {
  if (typeof handler !== 'function') throw new TrunklineError('OPTION_INVALID', 'a handler must be a function');
  return (subscription) => TableCall.run(subscription as ProviderSubscription, handler);
}

/** @internal One call of a table's handler. */
export class TableCall implements ProvidedTable {
  static {
    keepUnproxied(TableCall, 'TableCall');
  }

  readonly #subscription: ProviderSubscription;
  readonly #sender: TableSender;
  readonly #pending = new PendingReplacements();
  /** Set while a `replace` encodes its rows over several turns. */
  #encoding: Deferred | undefined = undefined;
  /** The number of the newest `replace` whose rows have arrived. */
  #newest = 0;
  /** The exception that has ended the call, which the handler may throw again. */
  #failure: unknown = undefined;

  private constructor(subscription: ProviderSubscription) {
    this.#subscription = subscription;
    this.#sender = new TableSender(subscription);
  }

  /** Returns the handler's cleanup function, if any, or a promise of it. */
  static run(subscription: ProviderSubscription, handler: TableHandler): unknown {
    if (!subscription.isTable) {
      const text = `service ${subscription.code} needs "keep": "lastPerKey" for provideTable`;
      throw new TrunklineError('OPTION_INVALID', text);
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

  get subscription(): ProviderSubscription {
    return this.#subscription;
  }

  sent(): Promise<void> {
    return this.#sender.sent();
  }

  get code(): number {
    return this.#subscription.code;
  }

  get params(): unknown {
    return this.#subscription.params;
  }

  get dispatcherDeclaration(): string | undefined {
    return this.#subscription.dispatcherDeclaration;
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

  readonly set = (key: RowKey, row: unknown, options?: Lenient<RowOptions>): void =>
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
    let encoding: Deferred | undefined;
    try {
      const list = isThenable(given) ? await given : given;
      if (!isWanted()) return;
      const items = copyOf(list);
      // If calls come faster than their rows can be encoded, the one in progress finishes and only the newest follows.
      this.#newest = Math.max(this.#newest, call);
      while (this.#encoding !== undefined) await this.#encoding.promise;
      if (call < this.#newest) return;
      const rows = new TableRows();
      for (let next = this.#encodeSlice(items, 0, keyOf, rows); next < items.length && isWanted();) {
        encoding ??= deferred();
        this.#encoding = encoding;
        await new Promise((onTimer) => this.#subscription.peer.timers.start(new Timer({ onTimer }), 0));
        next = this.#encodeSlice(items, next, keyOf, rows);
      }
      if (!isWanted()) return;
      pending.replay(call, rows);
      pending.close(call);
      this.#sender.replace(rows);
    } catch (error) {
      if (isWanted()) this.#fail(error);
      throw error;
    } finally {
      if (this.#encoding === encoding) this.#encoding = undefined;
      encoding?.resolve();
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

  /** Returns the index of the first item that is left. */
  #encodeSlice(items: readonly unknown[], first: number, keyOf: KeyOf | undefined, rows: TableRows): number {
    const add = (key: unknown, row: unknown, options?: Lenient<RowOptions>) => {
      const name = keyText(key);
      rows.put(name, this.#encode(name, row, options));
    };
    let next = first;
    for (const until = rows.bytes + SLICE_BYTES; next < items.length && rows.bytes < until; next++) {
      const item = items[next];
      if (typeof keyOf === 'function') {
        const key = keyOf(item as never);
        if (typeof key === 'object' && key !== null && 'key' in key)
          add(key.key, PARSED_ROW in key ? key[PARSED_ROW] : item, key);
        else add(key, item);
      } else if (keyOf === undefined && Array.isArray(item) && item.length === 2) add(item[0], item[1]);
      else
        throw new TrunklineError(
          'OPTION_INVALID',
          "replace needs a function that returns a row's key, or pairs of key and row",
        );
    }
    return next;
  }

  #encode(key: string, row: unknown, options: Lenient<RowOptions> | undefined): EncodedRow {
    const subscription = this.#subscription;
    const flags = options?.json === true ? Flag.JSON : 0;
    return paramsKey(subscription.peer.encodeResponse(subscription, flags, row, { ...options, key }));
  }

  #fail(error: unknown): void {
    if (!this.#subscription.over) this.#failure = error;
    else if (error === this.#failure) return;
    retryUnlessRefused(this.#subscription, error);
  }
}

/** The application may change its collection while the rows are being encoded. */
function copyOf(list: unknown): unknown[] {
  if (typeof list !== 'object' || list === null || !(Symbol.iterator in list)) {
    const text = 'replace needs an array or another synchronous iterable, or a promise of one';
    throw new TrunklineError('OPTION_INVALID', text);
  }
  const items: unknown[] = [];
  for (const item of list as Iterable<unknown>) if (items.push(item) > MAX_ROWS) throw new TableTooLarge();
  return items;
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
