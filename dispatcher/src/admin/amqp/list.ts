import { TrunklineError } from '@trunkline/proto';
import { type Actor, UNRESTRICTED } from '../../access/role.js';
import type { AdminContext } from '../context.js';
import type { List } from '../query/list.js';
import type { OperatedBroker } from './broker.js';

/**
 * Returns the AMQP broker, restricted to the permissions of the actor.
 * @throws TrunklineError OPTION_INVALID
 */
export function brokerOf({ broker }: Pick<AdminContext, 'broker'>, actor: Actor = UNRESTRICTED): OperatedBroker {
  if (broker !== undefined) return broker.actingAs?.(actor) ?? broker;
  throw new TrunklineError('OPTION_INVALID', 'AMQP is not enabled: add an "amqp" section to the configuration');
}

/**
 * Defines an admin list of AMQP objects. All pages of a result show the state at the time the first page was requested.
 */
export function listOfBroker<Row>(
  columns: List<Row>['columns'],
  rows: (broker: OperatedBroker, dispatcher: AdminContext) => Iterable<Row>,
): List<Row> {
  return {
    columns,
    all: (dispatcher) => (dispatcher.broker === undefined ? [] : rows(dispatcher.broker, dispatcher)),
    key: (row) => row,
    find: (_, key) => key as Row,
  };
}
