import type { Inputs } from '../input.js';

// Input schemas shared by the admin actions and the RabbitMQ management API, which maps them to RabbitMQ's field names.

export const booleanInput = (description: string, defaultValue: boolean) =>
  ({ description, type: 'boolean', default: defaultValue }) as const;

const argumentsInput = { description: 'Optional AMQP arguments, as a JSON object.', default: {} } as const;

export const exchangeInputs = {
  type: { description: 'Exchange type: direct, fanout, topic or headers.', type: 'string' },
  durable: booleanInput('Whether the exchange survives a restart.', true),
  autoDelete: booleanInput('Whether the exchange is deleted when its last binding is removed.', false),
  internal: booleanInput('Whether the exchange accepts messages only from other exchanges.', false),
  arguments: argumentsInput,
} as const satisfies Inputs;

export const queueInputs = {
  durable: booleanInput('Whether the queue survives a restart.', true),
  autoDelete: booleanInput('Whether the queue is deleted when its last consumer is cancelled.', false),
  arguments: argumentsInput,
} as const satisfies Inputs;

export const bindingInputs = {
  key: { description: 'Routing key or topic pattern of the binding.', type: 'string', maxLength: 255, default: '' },
  arguments: argumentsInput,
} as const satisfies Inputs;

export const policyInputs = {
  pattern: {
    description: 'Regular expression that selects queues and exchanges by name.',
    type: 'string',
    maxLength: 1000,
    required: true,
  },
  definition: {
    description: 'Arguments that the policy sets, as a JSON object without "x-" prefixes.',
    required: true,
  },
  applyTo: {
    description: 'Kind of object that the policy applies to: all, queues, classic_queues, quorum_queues or exchanges.',
    type: 'string',
    default: 'all',
  },
  priority: {
    description: 'Priority of the policy. If several policies match a name, the highest priority wins.',
    type: 'integer',
    minimum: -1_000_000_000,
    maximum: 1_000_000_000,
    default: 0,
  },
} as const satisfies Inputs;
