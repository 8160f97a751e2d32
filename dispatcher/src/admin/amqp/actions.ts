import { shown, writeJson } from '@trunkline/proto/internal';
import { isObject } from '../../options/json.js';
import { type Fields, type Inputs, instanceInput, invalid } from '../input.js';
import { type Action, unfiltered, type View } from '../operation.js';
import type { BindingRow, ExchangeRow, OperatedBroker, PolicyRow, PublishedMessage, QueueTermsRow } from './broker.js';
import { bindingInputs, exchangeInputs, policyInputs, queueInputs } from './inputs.js';
import { brokerOf } from './list.js';

const vhost = {
  vhost: { description: 'Name of the AMQP virtual host.', type: 'string', maxLength: 255, default: '/' },
} as const satisfies Inputs;
const name = {
  name: {
    description: 'Name of the virtual host, exchange, queue or policy.',
    type: 'string',
    maxLength: 255,
    required: true,
  },
} as const satisfies Inputs;
const binding = {
  source: {
    description: 'Name of the source exchange of the binding.',
    type: 'string',
    maxLength: 255,
    required: true,
  },
  destination: {
    description: 'Name of the destination queue or exchange of the binding.',
    type: 'string',
    maxLength: 255,
    required: true,
  },
  to: {
    description: 'Kind of destination: queue or exchange.',
    type: 'string',
    pattern: '^(queue|exchange)$',
    default: 'queue',
  },
  ...bindingInputs,
  ...vhost,
} as const satisfies Inputs;

const message = {
  exchange: {
    description: 'Name of the exchange. An empty name selects the default exchange.',
    type: 'string',
    maxLength: 255,
    default: '',
  },
  key: { description: 'Routing key of the message.', type: 'string', maxLength: 255, default: '' },
  headers: { description: 'Message headers, as a JSON object.', default: {} },
  ...vhost,
} as const satisfies Inputs;
const byOperator = {
  byOperator: {
    description: 'Whether the policy is an operator policy. If a user policy also matches, the lower limits apply.',
    type: 'boolean',
    default: false,
  },
} as const satisfies Inputs;

/** @throws TrunklineError PARAMS_INVALID */
function objectIn(fields: Fields, field: string): object {
  const value = fields[field];
  if (isObject(value)) return value;
  return invalid(`${field} must be an object, not ${shown(value)}`);
}

const action = (
  summary: string,
  inputs: Inputs,
  run: (broker: OperatedBroker, fields: Fields) => Promise<object>,
): Action => ({
  right: 'queues',
  summary,
  inputs,
  run: (dispatcher, fields, actor) => run(brokerOf(dispatcher, actor), fields),
});

/** Admin actions on the AMQP broker, keyed by the value of the request's `do` field. */
export const brokerActions: Readonly<Record<string, Action>> = {
  declareVhost: action('Creates a virtual host for AMQP clients.', name, async (broker, fields) => {
    await broker.declareVhost(fields.name as string);
    return { vhost: fields.name };
  }),
  deleteVhost: unfiltered(
    action('Deletes a virtual host and all its contents.', name, async (broker, fields) => ({
      deleted: await broker.deleteVhost(fields.name as string),
    })),
  ),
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
  deleteExchange: action('Deletes an exchange and its bindings.', { ...name, ...vhost }, async (broker, fields) => ({
    deleted: await broker.deleteExchange(fields.vhost as string, fields.name as string),
  })),
  bind: action('Binds a queue or another exchange to an exchange.', binding, async (broker, fields) => {
    await broker.bind({ ...fields, arguments: objectIn(fields, 'arguments') } as unknown as BindingRow);
    return { bound: true };
  }),
  unbind: action('Removes a binding.', binding, async (broker, fields) => ({
    deleted: await broker.unbind({ ...fields, arguments: objectIn(fields, 'arguments') } as unknown as BindingRow),
  })),
  declareAmqpQueue: action(
    'Declares a queue for AMQP clients.',
    {
      name: {
        description: 'Name of the queue. If empty, the dispatcher generates a name.',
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
  deleteAmqpQueue: unfiltered(
    action('Deletes an AMQP queue and its messages.', { ...name, ...vhost }, async (broker, fields) => ({
      deleted: await broker.deleteQueue(fields.vhost as string, fields.name as string),
    })),
  ),
  setPolicy: unfiltered(
    action(
      'Sets a policy, which applies arguments to all current and future queues and exchanges whose names match a pattern.',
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
  ),
  deletePolicy: unfiltered(
    action('Deletes a policy.', { ...name, ...byOperator, ...vhost }, async (broker, fields) => ({
      deleted: await broker.deletePolicy(fields.vhost as string, fields.name as string, fields.byOperator as boolean),
    })),
  ),
  publishTo: action(
    'Publishes a message to an exchange and returns the queues that stored it.',
    {
      ...message,
      body: { description: 'Message body, as a string.', type: 'string', maxLength: 1_000_000, default: '' },
    },
    async (broker, fields) => ({
      queues: await broker.publish({ ...fields, headers: objectIn(fields, 'headers') } as unknown as PublishedMessage),
    }),
  ),
  closeConnection: {
    right: 'kick',
    summary: 'Closes the connection of an AMQP client. The client may reconnect.',
    inputs: {
      connection: {
        description: 'ID of the connection, as listed in the "connections" view.',
        type: 'integer',
        minimum: 1,
        required: true,
      },
      reason: {
        description: 'Reason for closing the connection, which is sent to the client.',
        type: 'string',
        maxLength: 200,
        default: 'closed by an operator',
      },
      ...instanceInput,
    },
    async run(dispatcher, { connection, reason, instance }) {
      const broker = brokerOf(dispatcher);
      const isMeant = dispatcher.core.instances.allows(dispatcher.broker!, instance);
      return { closed: isMeant && broker.closeConnection(connection as number, reason as string) };
    },
  },
  takeDefinitions: action(
    'Imports virtual hosts, policies, exchanges, queues and bindings from a RabbitMQ definitions export.',
    { definitions: { description: 'RabbitMQ definitions, as a JSON object or JSON text.', required: true }, ...vhost },
    (broker, { definitions, vhost }) => broker.takeDefinitions(definitions, vhost as string),
  ),
};

export const definitions: View = {
  right: 'view',
  summary: "Durable virtual hosts, policies, exchanges, queues and bindings, in RabbitMQ's definitions format.",
  inputs: {
    vhost: { description: 'Export only this virtual host.', type: 'string', maxLength: 255 },
  },
  show: (dispatcher, { vhost }, _lists, _live, by) => brokerOf(dispatcher, by).definitions(vhost as string | undefined),
  byRole: true,
};

/** Tests the routing of a message without publishing it. */
export const route: View = {
  right: 'view',
  summary: 'Queues that a message published to an exchange would be routed to.',
  inputs: message,
  show: async (dispatcher, fields) => {
    const { vhost, exchange, key } = fields as { vhost: string; exchange: string; key: string };
    return writeJson({ queues: brokerOf(dispatcher).route(vhost, exchange, key, objectIn(fields, 'headers')) })!;
  },
};
