import { tableOf } from '../broker/format/plain-table.js';
import { type BrokerUser, placeOf } from '../broker/names.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import { AmqpError } from '../codec/reply.js';
import type { FieldTable } from '../codec/table.js';
import { listing, listingInputs } from './listing.js';
import { type ManagementOperation, type ManagementRequest, NotFoundError } from './operation.js';
import type { ManagementRow } from './rows.js';

/** A list that is answered in pages, or whole. */
export const list = (rows: (request: ManagementRequest) => Iterable<ManagementRow>): ManagementOperation => ({
  right: 'view',
  inputs: listingInputs,
  run: (request) => listing(request.subject.core, rows(request), request.fields),
});

export function* mapped<T>(items: Iterable<T>, row: (item: T) => ManagementRow): Generator<ManagementRow> {
  for (const item of items) yield row(item);
}

/** @throws AmqpError PRECONDITION_FAILED */
export function argumentsIn({ arguments: given }: { readonly arguments?: unknown }): FieldTable {
  // PHP writes an empty object as a list
  if (typeof given === 'object' && given !== null && !(Array.isArray(given) && given.length > 0)) return tableOf(given);
  throw new AmqpError('PRECONDITION_FAILED', 'arguments are no object');
}

/** The default exchange has a name in paths. */
export const exchangeIn = (name: string): string => (name === 'amq.default' ? '' : name);

/** What is in one virtual host, or in all. */
export function* hostsOf({ broker, names }: ManagementRequest) {
  const host = names[0] === undefined ? undefined : broker.vhosts.get(names[0]);
  if (names[0] !== undefined && host === undefined) throw new NotFoundError();
  if (host === undefined) yield* broker.vhosts.values();
  else yield host;
}

/** @throws AmqpError ACCESS_REFUSED */
export function checkName(
  { host, user }: { readonly host: VirtualHost; readonly user: BrokerUser },
  right: 'read' | 'write' | 'configure',
  kind: 'queue' | 'exchange',
  name: string,
): void {
  host.checkRight(user, right, kind, name);
  if (kind === 'queue' ? !host.queues.has(name) : !host.exchanges.has(name))
    throw new NotFoundError(placeOf(kind, name, host.name));
}
