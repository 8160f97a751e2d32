// Serves the table or value of a contract from a query.
import type { Handler, ProvidedTable, Subscription, TableHandler } from '@trunkline/publisher/core';
import { serveTableQuery, serveValueQuery } from '@trunkline/publisher/internal';
import { asJson, hidden, parseBody } from './bodies.js';
import { checkedHandler, ParsedRequest, type Report, withUser } from './requests.js';
import type { Service } from './service.js';
import { retried } from './stream-handler.js';
import { type KeyOf, Table } from './table-handler.js';

interface QueryDefinition {
  readonly service: Service;
  readonly report: Report;
  readonly interval: number;
  read(request: ParsedRequest<Subscription | ProvidedTable>): unknown;
}

function setupOf(
  { read, interval }: QueryDefinition,
  request: ParsedRequest<Subscription | ProvidedTable>,
  convert: (result: unknown) => unknown,
) {
  return {
    interval,
    parsed: withUser(request.params, request.user),
    async read() {
      try {
        return convert(await read(request));
      } catch (error) {
        throw hidden(error);
      }
    },
  };
}

export function tableQueryHandler(query: QueryDefinition, keyOf: KeyOf): TableHandler {
  const { service, report } = query;
  return checkedHandler<ProvidedTable>(service, report, (inner, params, user) => {
    const table = new Table(service, inner, params, user);
    const setup = setupOf(query, new ParsedRequest(inner, params, user), (rows) => rows);
    return serveTableQuery(inner, setup, (rows) => table.replace(rows, keyOf));
  });
}

export function valueQueryHandler(query: QueryDefinition): Handler {
  const { service, report } = query;
  const checked = checkedHandler<Subscription>(service, report, (inner, params, user) =>
    serveValueQuery(
      inner,
      setupOf(query, new ParsedRequest(inner, params, user), (value) => asJson(parseBody(service, value))),
    ),
  );
  return retried(checked);
}
