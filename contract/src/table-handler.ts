import { TrunklineError } from '@trunkline/proto';
import type { ProvidedTable, RowKey, RowOptions, TableHandler } from '@trunkline/publisher/core';
import { PARSED_ROW } from '@trunkline/publisher/internal';
import { asJson, parseBody, throwHidden } from './bodies.js';
import { checkedHandler, ParsedRequest, type Report } from './requests.js';
import type { Service } from './service.js';
import { isPromise, ValidationError } from './validation.js';

export type KeyOf = (row: unknown) => RowKey | (RowOptions & { readonly key: RowKey });

function pairOf(item: unknown): readonly [RowKey, unknown] {
  if (Array.isArray(item) && item.length === 2) return item as [RowKey, unknown];
  throw new TrunklineError(
    'OPTION_INVALID',
    "replace needs a function that returns a row's key, or pairs of key and row",
  );
}

/** Names the key of an invalid row in the error, which is only logged. */
function parseRow(service: Service, key: ReturnType<KeyOf>, row: unknown): unknown {
  try {
    return parseBody(service, row);
  } catch (error) {
    if (!(error instanceof ValidationError)) throw error;
    const name = String(typeof key === 'object' ? key?.key : key);
    throw new Error(`${error.message}, in the row ${JSON.stringify(name)}`, { cause: error });
  }
}

export class Table extends ParsedRequest<ProvidedTable> {
  readonly #service: Service;
  readonly #table: ProvidedTable;
  readonly delete: ProvidedTable['delete'];
  readonly stale: ProvidedTable['stale'];

  constructor(service: Service, table: ProvidedTable, params: unknown, user: string | undefined) {
    super(table, params, user);
    this.#service = service;
    this.#table = table;
    this.delete = table.delete;
    this.stale = table.stale;
  }

  readonly replace = (rows: unknown, keyOf?: KeyOf): Promise<void> =>
    this.#table.replace(isPromise(rows) ? rows.then(undefined, throwHidden) : (rows as Iterable<unknown>), (item) => {
      const [key, row] = keyOf === undefined ? pairOf(item) : [keyOf(item), item];
      const keyed = typeof key === 'object' && key !== null && 'key' in key ? key : { key };
      return { ...keyed, [PARSED_ROW]: asJson(parseRow(this.#service, key, row)) };
    });

  readonly set = (key: RowKey, row: unknown, options?: RowOptions): void => {
    try {
      this.#table.set(key, asJson(parseRow(this.#service, key, row)), options);
    } catch (error) {
      // The SDK treats a failed `replace` as an exception of the handler.
      void this.#table.replace({ [Symbol.iterator]: () => throwHidden(error) });
    }
  };
}

export function tableHandler(service: Service, report: Report, handler: (table: Table) => unknown): TableHandler {
  return checkedHandler<ProvidedTable>(service, report, (table, params, user) =>
    handler(new Table(service, table, params, user)),
  );
}
