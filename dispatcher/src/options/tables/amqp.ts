import { list, section } from '../containers.js';
import { certificateFiles, hostAndPort, ifTaken, pemFile } from '../listeners.js';
import type { Out, Table, ValueOf } from '../option.js';
import { choice, codeRange, flag, plain, string } from '../values.js';

const name = (text: string) => string('a string of at most 255 characters', text).with({ maxLength: 255 });
const objects = (text: string, fields: Table) => list('a list of objects', text, section(text, fields));

const placement = {
  vhost: name('Virtual host that contains this exchange, queue or binding.').default('/'),
  arguments: plain('Optional AMQP arguments, as a JSON object.').default({}),
};
const lifetime = {
  durable: flag('Whether the exchange or queue survives a restart.').default(true),
  auto_delete: flag(
    'Whether the exchange or queue is deleted automatically when its last binding or consumer is removed.',
  ).default(false),
};

const definitions = section('', {
  vhosts: objects('Virtual hosts to declare. The virtual host "/" always exists.', {
    name: name('Name of the virtual host.').required(),
  }),
  exchanges: objects('Exchanges to declare at startup.', {
    name: name('Name of the exchange.').required(),
    type: choice(
      ['direct', 'fanout', 'topic', 'headers'],
      'Exchange type, which determines how messages are routed.',
    ).required(),
    ...lifetime,
    internal: flag('Whether the exchange accepts messages only from other exchanges.').default(false),
    ...placement,
  }),
  queues: objects('Queues to declare at startup.', {
    name: name('Name of the queue.').required(),
    ...lifetime,
    ...placement,
  }),
  bindings: objects('Bindings to declare at startup.', {
    source: name('Name of the source exchange of the binding.').required(),
    destination: name('Name of the queue or exchange that the binding routes messages to.').required(),
    destination_type: choice(['queue', 'exchange'], 'Whether the destination is a queue or an exchange.').default(
      'queue',
    ),
    routing_key: name('Routing key or topic pattern of the binding.').default(''),
    ...placement,
  }),
});

const address = (text: string) => hostAndPort('127.0.0.1:5672', text);

export const amqpOptions = {
  address: address(
    'Listen address as `HOST:PORT`. The host `*` means all interfaces, `localhost` means 127.0.0.1 and ::1, and port `0` selects a free port. A non-loopback host requires `access` or `tokens`.',
  ).default('localhost:5672'),
  tls: section('Opens a second AMQP port with TLS.', {
    address: address('Listen address of the TLS port.').having({ defaultText: 'port 5671 on the same host' }),
    ...certificateFiles('amqp.tls'),
    clientCaFile: pemFile(
      'amqp.tls',
      'PEM file with the certificate authority that signs client certificates. Enables certificate authentication (SASL EXTERNAL).',
    ).storedAs('clientCertificates'),
  }),
  ifTaken,
  codes: codeRange(
    'a range of service codes such as "3000000000-3999999999"',
    'Range of service codes assigned to queues that AMQP clients declare.',
  ).default('3000000000-3999999999'),
  // The broker reads the definitions as it reads an import, so they are passed on as they are written.
  definitions: plain<object>(
    "The `vhosts`, `exchanges`, `queues` and `bindings` to create at startup if they are missing, in RabbitMQ's export format. Removing a definition from the file does not delete the object.",
    definitions.schema,
  ),
};

/** Returns the default address for AMQP over TLS: port 5671 on the host of the plain listener. */
export const secureAddress = (plainAddress: unknown): string => String(plainAddress).replace(/:\d+$/, ':5671');

export const amqpSection = section(
  'Settings of the [AMQP listener](configuration.md#amqp). The value `{}` listens on `localhost:5672`.',
  amqpOptions,
)
  .with({ title: 'an object ({} uses the same defaults as RabbitMQ)' })
  .convert(
    ({ tls, ...amqp }): AmqpDefinition => ({
      ...amqp,
      tls: tls && { ...tls, address: tls.address ?? secureAddress(amqp.address) },
    }),
  )
  .restart('always');

/** Settings of the listener for AMQP over TLS. */
export type AmqpTlsDefinition = Out<typeof amqpOptions.tls> & { readonly address: string };

/** Settings of the AMQP 0-9-1 listeners. */
export type AmqpDefinition = Omit<ValueOf<typeof amqpOptions>, 'tls'> & {
  readonly tls?: AmqpTlsDefinition | undefined;
};
