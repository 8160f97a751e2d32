import { flag, integer, text } from '../query/column.js';
import type { ListColumn } from '../query/list.js';
import type { BindingRow, ExchangeRow, PolicyRow, VhostRow } from './broker.js';
import { listOfBroker } from './list.js';

const object = <Row>(description: string, value: (row: Row) => object): ListColumn<Row> => ({
  type: 'object',
  description,
  value,
});

export const vhosts = listOfBroker<VhostRow>(
  {
    name: text('Name.', ({ name }) => name),
    connections: integer('Connections of AMQP clients.', ({ connections }) => connections),
    exchanges: integer('Exchanges, with those that are always there.', ({ exchanges }) => exchanges),
    queues: integer('Queues with a name in it.', ({ queues }) => queues),
    bindings: integer('Bindings.', ({ bindings }) => bindings),
  },
  (broker) => broker.vhosts(),
);

export const exchanges = listOfBroker<ExchangeRow>(
  {
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    name: text('Name; empty for the default exchange.', ({ name }) => name),
    type: text('direct, fanout, topic or headers.', ({ type }) => type),
    durable: flag('Whether a restart keeps it.', ({ durable }) => durable),
    autoDelete: flag('Whether it is deleted with its last binding.', ({ autoDelete }) => autoDelete),
    internal: flag('Whether only exchanges publish to it.', ({ internal }) => internal),
    bindings: integer('Bindings from it.', ({ bindings }) => bindings),
    arguments: object('Its arguments.', (row) => row.arguments),
  },
  (broker) => broker.exchanges(),
);

export const bindings = listOfBroker<BindingRow>(
  {
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    source: text('The exchange that messages come from.', ({ source }) => source),
    destination: text('Where they go.', ({ destination }) => destination),
    to: text('queue or exchange.', ({ to }) => to),
    key: text('Routing key or pattern.', ({ key }) => key),
    durable: flag('Whether a restart keeps it.', ({ durable }) => durable),
    arguments: object('Its arguments.', (row) => row.arguments),
  },
  (broker) => broker.bindings(),
);

export const policies = listOfBroker<PolicyRow>(
  {
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    name: text('Name.', ({ name }) => name),
    pattern: text('Looked for in names of queues and exchanges.', ({ pattern }) => pattern),
    applyTo: text('all, queues, classic_queues or exchanges.', ({ applyTo }) => applyTo),
    priority: integer('Of several for a name the one with the highest counts.', ({ priority }) => priority),
    byOperator: flag("Whether it is an operator's: the smaller bounds count.", ({ byOperator }) => byOperator),
    definition: object('Arguments for queues and exchanges, without "x-".', ({ definition }) => definition),
  },
  (broker) => broker.policies(),
);
