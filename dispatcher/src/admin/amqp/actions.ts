import { shown, writeJson } from '@trunkline/proto';
import { type Fields, type Inputs, invalid } from '../input.js';
import type { Action, View } from '../operation.js';
import type { BindingRow, ExchangeRow, OperatedBroker, PolicyRow, PublishedMessage, QueueTermsRow } from './broker.js';
import { bindingInputs, exchangeInputs, policyInputs, queueInputs } from './inputs.js';
import { brokerOf } from './list.js';

const vhost = {
  vhost: { description: 'Virtual host.', type: 'string', maxLength: 255, default: '/' },
} as const satisfies Inputs;
const name = {
  name: { description: 'Its name.', type: 'string', maxLength: 255, required: true },
} as const satisfies Inputs;
const binding = {
  source: { description: 'The exchange that messages come from.', type: 'string', maxLength: 255, required: true },
  destination: { description: 'A queue or an exchange.', type: 'string', maxLength: 255, required: true },
  to: { description: 'What the destination is.', type: 'string', pattern: '^(queue|exchange)$', default: 'queue' },
  ...bindingInputs,
  ...vhost,
} as const satisfies Inputs;

const message = {
  exchange: {
    description: 'Name of the exchange; empty: the default one.',
    type: 'string',
    maxLength: 255,
    default: '',
  },
  key: { description: 'Routing key.', type: 'string', maxLength: 255, default: '' },
  headers: { description: 'Headers, a JSON object.', default: {} },
  ...vhost,
} as const satisfies Inputs;
const byOperator = {
  byOperator: {
    description: "Whether it is an operator's: the smaller bounds count.",
    type: 'boolean',
    default: false,
  },
} as const satisfies Inputs;

/** @throws TrunklineError PARAMS_INVALID */
function objectIn(fields: Fields, field: string): object {
  const value = fields[field];
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value;
  return invalid(`${field} must be an object, not ${shown(value)}`);
}

const action = (
  summary: string,
  inputs: Inputs,
  run: (broker: OperatedBroker, fields: Fields) => Promise<object>,
): Action => ({ right: 'queues', summary, inputs, run: (dispatcher, fields) => run(brokerOf(dispatcher), fields) });

/** What can be done to virtual hosts, exchanges and bindings, by the name in `do`. */
export const brokerActions: Readonly<Record<string, Action>> = {
  declareVhost: action('Adds a virtual host for AMQP clients.', name, async (broker, fields) => {
    await broker.declareVhost(fields.name as string);
    return { vhost: fields.name };
  }),
  deleteVhost: action('Deletes a virtual host with everything in it.', name, async (broker, fields) => ({
    deleted: await broker.deleteVhost(fields.name as string),
  })),
  declareExchange: action(
    'Declares an exchange for AMQP clients.',
    {
      ...name,
      ...exchangeInputs,
      type: { ...exchangeInputs.type, default: 'direct' },
      ...vhost,
    },
    async (broker, fields) => {
      await broker.declareExchange({ ...fields, arguments: objectIn(fields, 'arguments') } as unknown as ExchangeRow);
      return { exchange: fields.name };
    },
  ),
  deleteExchange: action('Deletes an exchange with its bindings.', { ...name, ...vhost }, async (broker, fields) => ({
    deleted: await broker.deleteExchange(fields.vhost as string, fields.name as string),
  })),
  bind: action('Brings messages from an exchange to a queue or another exchange.', binding, async (broker, fields) => {
    await broker.bind({ ...fields, arguments: objectIn(fields, 'arguments') } as unknown as BindingRow);
    return { bound: true };
  }),
  unbind: action('Takes a binding away.', binding, async (broker, fields) => ({
    deleted: await broker.unbind({ ...fields, arguments: objectIn(fields, 'arguments') } as unknown as BindingRow),
  })),
  declareAmqpQueue: action(
    'Declares a queue for AMQP clients.',
    {
      name: {
        description: 'Its name; empty: the dispatcher chooses one.',
        type: 'string',
        maxLength: 255,
        default: '',
      },
      ...queueInputs,
      ...vhost,
    },
    async (broker, fields) => ({
      queue: await broker.declareQueue({ ...fields, arguments: objectIn(fields, 'arguments') } as QueueTermsRow),
    }),
  ),
  deleteAmqpQueue: action('Deletes a queue with its messages.', { ...name, ...vhost }, async (broker, fields) => ({
    deleted: await broker.deleteQueue(fields.vhost as string, fields.name as string),
  })),
  setPolicy: action(
    'Gives arguments to all queues and exchanges whose names fit a pattern, later ones too.',
    {
      ...name,
      ...policyInputs,
      ...byOperator,
      ...vhost,
    },
    async (broker, fields) => {
      await broker.setPolicy({ ...fields, definition: objectIn(fields, 'definition') } as unknown as PolicyRow);
      return { policy: fields.name };
    },
  ),
  deletePolicy: action('Deletes a policy.', { ...name, ...byOperator, ...vhost }, async (broker, fields) => ({
    deleted: await broker.deletePolicy(fields.vhost as string, fields.name as string, fields.byOperator as boolean),
  })),
  publishTo: action(
    'Publishes a message to an exchange, and tells which queues have it.',
    {
      ...message,
      body: { description: 'A text.', type: 'string', maxLength: 1_000_000, default: '' },
    },
    async (broker, fields) => ({
      queues: await broker.publish({ ...fields, headers: objectIn(fields, 'headers') } as unknown as PublishedMessage),
    }),
  ),
  closeConnection: {
    right: 'kick',
    summary: 'Ends the connection of an AMQP client, which may come back.',
    inputs: {
      connection: { description: 'Its id in the view "connections".', type: 'integer', minimum: 1, required: true },
      reason: {
        description: 'What the client is told.',
        type: 'string',
        maxLength: 200,
        default: 'closed by an operator',
      },
    },
    run: async (dispatcher, { connection, reason }) => ({
      closed: brokerOf(dispatcher).closeConnection(connection as number, reason as string),
    }),
  },
  takeDefinitions: action(
    'Takes virtual hosts, policies, exchanges, queues and bindings that RabbitMQ has exported.',
    { definitions: { description: 'What RabbitMQ exports: a JSON object, or its text.', required: true }, ...vhost },
    (broker, { definitions, vhost }) => broker.takeDefinitions(definitions, vhost as string),
  ),
};

export const definitions: View = {
  right: 'view',
  summary: 'Virtual hosts, policies, exchanges, queues and bindings that are durable, as RabbitMQ exports them.',
  inputs: {},
  show: (dispatcher) => brokerOf(dispatcher).definitions(),
};

/** Where a message would go. Nothing is published. */
export const route: View = {
  right: 'view',
  summary: 'The queues that a message to an exchange would reach.',
  inputs: message,
  show: async (dispatcher, fields) => {
    const { vhost, exchange, key } = fields as { vhost: string; exchange: string; key: string };
    return writeJson({ queues: brokerOf(dispatcher).route(vhost, exchange, key, objectIn(fields, 'headers')) })!;
  },
};
