import { TrunklineError } from '@trunkline/proto';
import type { AdminContext } from '../context.js';
import type { List } from '../query/list.js';
import type { OperatedBroker } from './broker.js';

/** @throws TrunklineError OPTION_INVALID */
export function brokerOf({ broker }: Pick<AdminContext, 'broker'>): OperatedBroker {
  if (broker !== undefined) return broker;
  throw new TrunklineError('OPTION_INVALID', 'the configuration has no "amqp", so there are no virtual hosts');
}

/** A list of what the broker has. Rows are made when the list is; a page later shows them as they were. */
export function listOfBroker<Row>(
  columns: List<Row>['columns'],
  rows: (broker: OperatedBroker) => Iterable<Row>,
): List<Row> {
  return {
    columns,
    all: (dispatcher) => (dispatcher.broker === undefined ? [] : rows(dispatcher.broker)),
    key: (row) => row,
    find: (_, key) => key as Row,
  };
}
