import { amqpDefaults } from './input.js';
import type { Schema } from './schema-parts.js';
import { patterns } from './units.js';

const address = (description: string): Schema => ({
  title: 'HOST:PORT such as "127.0.0.1:5672"',
  description,
  type: 'string',
  pattern: patterns.hostAndPort,
});

const path = (description: string): Schema => ({ title: 'a path', description, type: 'string', minLength: 1 });

const name = (description: string): Schema => ({
  title: 'a string of at most 255 characters',
  description,
  type: 'string',
  maxLength: 255,
});
const flag = (description: string, byDefault: boolean): Schema => ({
  title: 'true or false',
  description,
  type: 'boolean',
  default: byDefault,
});
const common = {
  vhost: { ...name('Virtual host that contains this exchange, queue or binding.'), default: '/' },
  arguments: { description: 'Optional AMQP arguments, as a JSON object.', default: {} },
} satisfies Record<string, Schema>;
const flags = {
  durable: flag('Whether the exchange or queue survives a restart.', true),
  auto_delete: flag(
    'Whether the exchange or queue is deleted automatically when its last binding or consumer is removed.',
    false,
  ),
};

const list = (description: string, required: string[], properties: Record<string, Schema>): Schema => ({
  title: 'a list of objects',
  description,
  type: 'array',
  items: { title: 'an object', description, type: 'object', additionalProperties: false, required, properties },
});

const definitions: Schema = {
  title: 'an object',
  description:
    "Virtual hosts, exchanges, queues and bindings to declare at startup if they do not exist, in RabbitMQ's export format.",
  type: 'object',
  additionalProperties: false,
  properties: {
    vhosts: list('Virtual hosts to declare. The virtual host "/" always exists.', ['name'], {
      name: name('Name of the virtual host.'),
    }),
    exchanges: list('Exchanges to declare at startup.', ['name', 'type'], {
      name: name('Name of the exchange.'),
      type: {
        title: '"direct", "fanout", "topic" or "headers"',
        description: 'Exchange type, which determines how messages are routed.',
        type: 'string',
        enum: ['direct', 'fanout', 'topic', 'headers'],
      },
      ...flags,
      internal: flag(
        'Whether the exchange is internal. An internal exchange accepts messages only from other exchanges.',
        false,
      ),
      ...common,
    }),
    queues: list('Queues to declare at startup.', ['name'], { name: name('Name of the queue.'), ...flags, ...common }),
    bindings: list('Bindings to declare at startup.', ['source', 'destination'], {
      source: name('Name of the source exchange of the binding.'),
      destination: name('Name of the queue or exchange that the binding routes messages to.'),
      destination_type: {
        title: '"queue" or "exchange"',
        description: 'Whether the destination of the binding is a queue or an exchange.',
        type: 'string',
        enum: ['queue', 'exchange'],
        default: 'queue',
      },
      routing_key: { ...name('Routing key or topic pattern of the binding.'), default: '' },
      ...common,
    }),
  },
};

/** Schema of the `amqp` section. */
export const amqpSchema: Schema = {
  title: 'an object ({} uses the same defaults as RabbitMQ)',
  description: 'AMQP 0-9-1 listeners for RabbitMQ clients. If omitted, AMQP is disabled.',
  type: 'object',
  additionalProperties: false,
  properties: {
    address: {
      ...address(
        'Address of the AMQP listener. Host * means all interfaces, localhost means both loopback addresses, and port 0 picks a free port.',
      ),
      default: amqpDefaults.address,
    },
    tls: {
      title: 'an object',
      description: 'Additional AMQP listener that uses TLS. If omitted, AMQP over TLS is disabled.',
      type: 'object',
      additionalProperties: false,
      required: ['certificateFile', 'keyFile'],
      properties: {
        address: address('Address of the TLS listener. Defaults to port 5671 on the host of amqp.address.'),
        certificateFile: path(
          'PEM file with the server certificate and its chain, relative to the configuration file. Reread when the file changes.',
        ),
        keyFile: path('PEM file with the private key of the server certificate.'),
        clientCaFile: path(
          'PEM file with the CA certificates that sign client certificates. Enables client certificate authentication (SASL EXTERNAL).',
        ),
      },
    },
    ifTaken: {
      title: '"fail" or "anyPort"',
      description:
        'Behaviour when the AMQP port is already in use: "fail" aborts startup, and "anyPort" picks a free port.',
      type: 'string',
      enum: ['fail', 'anyPort'],
      default: amqpDefaults.ifTaken,
    },
    codes: {
      title: 'a range of service codes such as "3000000000-3999999999"',
      description: 'Range of service codes assigned to queues that are declared over AMQP.',
      type: 'string',
      pattern: patterns.codeRange,
      default: amqpDefaults.codes,
    },
    definitions,
  },
};
