import { overflows } from '../table/service.js';
import { nodeName } from './cluster-schema.js';
import {
  type BackoffInput,
  backoffDefaults,
  builtInReturnHandlers,
  builtInSendHandlers,
  deduplicationDefaults,
  lastPerKeyDefault,
  maxMessageIds,
  queueOptionDefaults,
  serviceDefaults,
  streamBackoffDefaults,
} from './input.js';
import { billion, count, duration, durationOrZero, list, object, type Schema, size, text } from './schema-parts.js';
import { serviceSourceSchema } from './source-schema.js';
import { maxCode, maxQueueSize, patterns } from './units.js';

const d = serviceDefaults;

const backoffText = 'an object with immediateRetries, initialDelay, factor, maxDelay and jitter';
const retryText = `"immediate", or ${backoffText}`;
const streamRetryText = `true, false, or ${backoffText}`;
const anyRetryText = `true or false for a live service, ${retryText}`;
const streamRetryDescription =
  'Whether the dispatcher requests a stream again with exponential backoff after a retryable refusal or end. The stream is stale in the meantime, and its subscribers stay.';
const between = (description: string, minimum: number, maximum: number, more: object): Schema => ({
  title: `a number from ${minimum} to ${maximum}`,
  description,
  type: 'number',
  minimum,
  maximum,
  ...more,
});
const backoff = (title: string, defaults: BackoffInput): Schema =>
  object(
    'Exponential backoff.',
    {
      immediateRetries: between('Number of retries that have no delay.', 0, 1_000_000, {
        title: 'a whole number from 0 to 1000000',
        type: 'integer',
        default: defaults.immediateRetries,
      }),
      initialDelay: duration('Delay before the first delayed retry.', { default: defaults.initialDelay }),
      factor: between('Factor by which each further delay grows.', 1, 100, { default: defaults.factor }),
      maxDelay: duration('Longest delay. Must not be less than initialDelay.', { default: defaults.maxDelay }),
      jitter: between('Fraction by which the delays of different messages or streams vary.', 0, 1, {
        default: defaults.jitter,
      }),
    },
    { title },
  );

const limits = object('Resource limits per service. A request that exceeds a limit is rejected with LIMIT_EXCEEDED.', {
  maxStreams: count('Maximum number of concurrent streams (distinct requests) of the service.', billion, {
    default: d.limits.maxStreams,
  }),
  maxSubscribers: count('Maximum number of concurrent subscribers of the service.', billion, {
    default: d.limits.maxSubscribers,
  }),
  maxParams: size('Maximum size of the params of a request. Must be less than session.maxMessage.', {
    default: d.limits.maxParams,
  }),
  maxKept: size(
    'Maximum size of the responses that one stream retains for late subscribers. Above the limit, the oldest responses are dropped. The same amount again may be held for subscribers that are still reading their snapshot.',
    {
      default: d.limits.maxKept,
    },
  ),
});

const retainedCount = { title: 'a whole number from 1 to 1000000', type: 'integer', minimum: 1, maximum: 1_000_000 };
const keepText = '"none", "last", "lastPerKey", {"lastPerKey": NUMBER} or {"ring": NUMBER}';
const keep: Schema = {
  title: keepText,
  description: `Responses that a stream retains as a snapshot for late subscribers: none, the last response, the last response per key (up to ${lastPerKeyDefault} keys unless a number is given), or a ring buffer of recent responses.`,
  default: d.keep,
  anyOf: [
    { title: keepText, type: 'string', enum: ['none', 'last', 'lastPerKey'] },
    {
      title: keepText,
      type: 'object',
      additionalProperties: false,
      minProperties: 1,
      maxProperties: 1,
      properties: {
        lastPerKey: {
          ...retainedCount,
          description:
            'Retains the last response per key, for at most this number of keys. The least recently updated key is evicted first.',
        },
        ring: { ...retainedCount, description: 'Number of recent responses to retain for late subscribers.' },
      },
    },
  ],
};

const providerText = 'an address, or {"address": ADDRESS, "serverKey": KEY}';
const address = text(
  'an address',
  'Address of a provider: tcp://HOST:PORT, ipc://PATH, ws://HOST:PORT/PATH or wss://HOST:PORT/PATH.',
);
const provider: Schema = {
  title: providerText,
  description: 'A static provider, which the dispatcher connects to.',
  anyOf: [
    address,
    {
      ...object(
        'A static provider or upstream dispatcher, with its connection options.',
        {
          address,
          serverKey: text(
            'a public key of 40 characters (Z85)',
            'Expected public key of the provider. If set, the dispatcher connects with CURVE, using the key pair in "curve".',
          ),
          kind: {
            title: '"dispatcher"',
            description: 'Marks the address as another dispatcher, to which this dispatcher subscribes as a relay.',
            type: 'string',
            enum: ['dispatcher'],
          },
          token: text('a string', 'Token presented to the upstream dispatcher instead of the top-level "token".', {
            writeOnly: true,
          }),
        },
        { required: ['address'] },
      ),
      title: providerText,
    },
  ],
};

const providersText = '"dynamic" or a list of addresses such as ["tcp://127.0.0.1:7501"]';
const providers: Schema = {
  title: providersText,
  description:
    'Providers of the service. With "dynamic", any client that connects and offers the service code is a provider. With a list of addresses, the dispatcher connects to those providers, in order of preference.',
  default: d.providers,
  anyOf: [
    { title: providersText, type: 'string', enum: ['dynamic'] },
    {
      title: providersText,
      type: 'array',
      minItems: 1,
      uniqueItems: true,
      items: provider,
    },
  ],
};

/** Options that can be set in `defaults` and in each live service. */
export const serviceOptions: Record<string, Schema> = {
  providers,
  sendHandler: text(
    'the name of a send handler',
    `Send handler that selects the providers for each request: ${builtInSendHandlers.join(', ')}, or a name from modules.sendHandlers.`,
    { default: d.sendHandler },
  ),
  returnHandlers: list(
    'a list of return handler names',
    `Return handlers that subscribers may request: ${builtInReturnHandlers.join(', ')}, or names from modules.returnHandlers. The first entry is the default.`,
    text('the name of a return handler', 'Name of a built-in or custom return handler.'),
    { default: d.returnHandlers },
  ),
  overflow: list(
    'a list of overflow policies',
    'Overflow policies that subscribers may request. The first entry is the default. "block" is lossless but lets a slow subscriber apply backpressure to the provider, so it is allowed only if listed.',
    {
      title: `one of ${overflows.join(', ')}`,
      description: 'Policy applied when a subscriber cannot keep up with the stream.',
      type: 'string',
      enum: overflows,
    },
    { default: d.overflow },
  ),
  resendAfter: duration('Initial timeout before a request that the provider has not answered is retried.', {
    default: d.resendAfter,
  }),
  resendCap: duration('Maximum retry timeout that backoff can reach. Must not be less than resendAfter.', {
    default: d.resendCap,
  }),
  probeAfter: durationOrZero(
    'Idle time after which the dispatcher probes the provider of a live stream. "0s" disables probing.',
    {
      default: d.probeAfter,
    },
  ),
  probeMisses: count('Number of unanswered probes after which a stream is marked stale.', 1000, {
    default: d.probeMisses,
  }),
  requestWindow: count('Maximum number of unanswered requests per provider. Further requests are queued.', 1_000_000, {
    default: d.requestWindow,
  }),
  linger: durationOrZero(
    'How long an upstream subscription stays open after its last subscriber leaves. With "0s", it is cancelled immediately.',
    {
      default: d.linger,
    },
  ),
  keep,
  latestRate: {
    title: 'a number from 0.001 to 1000',
    description:
      'Default rate of the "latest" return handler, in messages per second per key. Applies if the subscriber specifies no rate.',
    type: 'number',
    minimum: 0.001,
    maximum: 1000,
    default: d.latestRate,
  },
  limits,
  onProbe: {
    title: 'a name from modules.onProbe',
    description:
      'Name of the module in modules.onProbe that is notified of probes and their replies. An empty string means none.',
    type: 'string',
    default: d.onProbe,
  },
  upstream: {
    title: '"one" or "each"',
    description:
      'Upstream subscriptions in a cluster. With "one", a single node subscribes to the provider for all nodes. With "each", every node subscribes for its own subscribers.',
    type: 'string',
    enum: ['one', 'each'],
    default: d.upstream,
  },
  staleAfter: durationOrZero(
    'Time without a response after which a stream becomes stale, even if its provider answers probes. "0s" disables the timeout.',
    { default: d.staleAfter },
  ),
  retry: {
    title: streamRetryText,
    description: streamRetryDescription,
    anyOf: [{ title: streamRetryText, type: 'boolean' }, backoff(streamRetryText, streamBackoffDefaults)],
    default: d.retry,
  },
  cache: durationOrZero(
    'How long the answer to a completed request serves equal requests without a provider being asked. Errors are not cached. "0s" disables the cache.',
    { default: d.cache },
  ),
};

const q = queueOptionDefaults;

/** Options that can be set in services of kind "queue". */
const queueOptions: Record<string, Schema> = {
  storage: {
    title: '"disk" or "memory"',
    description:
      'Where the queue stores its messages: on disk in dataDirectory, or in memory, where they are lost when the process exits.',
    type: 'string',
    enum: ['disk', 'memory'],
    default: q.storage,
  },
  maxMessages: count('Maximum number of messages in the queue. Unlimited if omitted.', billion),
  maxBytes: size('Maximum total size of the messages in the queue.', { default: q.maxBytes }, maxQueueSize),
  maxAge: durationOrZero('Age after which messages are deleted from the queue. "0s" disables the limit.', {
    default: q.maxAge,
  }),
  retain: durationOrZero(
    'How long the queue retains messages that all consumer groups have processed, so that groups created later can read them.',
    {
      default: q.retain,
    },
  ),
  messageTtl: durationOrZero(
    'Time to live of messages in the queue. Expired messages are not delivered and move to the deadLetter queue. "0s" disables expiry.',
    {
      default: q.messageTtl,
    },
  ),
  full: {
    title: '"refuse" or "dropOldest"',
    description:
      "Behaviour when a publish would exceed the queue's maxMessages or maxBytes: reject the publish, or drop the oldest messages.",
    type: 'string',
    enum: ['refuse', 'dropOldest'],
    default: q.full,
  },
  ackTimeout: durationOrZero(
    'Timeout after which the queue redelivers an unacknowledged message. "0s" disables the timeout.',
    {
      default: q.ackTimeout,
    },
  ),
  retry: {
    title: anyRetryText,
    description: `For a queue: when a message is redelivered after a consumer has failed to process it, either immediately or with exponential backoff. Messages that AMQP clients requeue are always redelivered immediately. For a live service, where the default is false and the backoff starts at 1s with no immediate retries: ${streamRetryDescription}`,
    anyOf: [
      { title: retryText, type: 'string', enum: ['immediate'] },
      backoff(retryText, backoffDefaults),
      { title: streamRetryText, type: 'boolean' },
    ],
    default: q.retry,
  },
  maxDeliveries: {
    title: 'a whole number from 0 to 1000000',
    description:
      'Number of failed delivery attempts after which a message moves to the deadLetter queue, or is dropped if there is none. 0 means unlimited.',
    type: 'integer',
    minimum: 0,
    maximum: 1_000_000,
    default: q.maxDeliveries,
  },
  deadLetter: {
    title: 'the service code of a queue',
    description:
      'Service code of the dead letter queue, which receives messages that expire or reach maxDeliveries. None if omitted.',
    type: 'integer',
    minimum: 1,
    maximum: maxCode,
  },
  deduplication: object('Limits of the window in which the queue stores a message with a given id only once.', {
    window: duration('How long the queue remembers a message ID.', { default: deduplicationDefaults.window }),
    maxIds: count('Maximum number of remembered IDs. Above the limit, the oldest IDs are forgotten.', maxMessageIds, {
      default: deduplicationDefaults.maxIds,
    }),
  }),
  maxMessage: size('Maximum size of a message in the queue, including its header. session.maxMessage also applies.', {
    default: q.maxMessage,
  }),
};

const queueNameText = 'a name, or {"name": NAME, "vhost": NAME}';
const recordText =
  'the service code of a queue, or {"queue": CODE, "params": [PARAMS, …]}, or the same with "exchange": NAME and "vhost": NAME';
const amqpName = { title: 'a name of 1 to 255 characters', type: 'string', minLength: 1, maxLength: 255 };
const recordQueue = { title: 'the service code of a queue', type: 'integer', minimum: 1, maximum: maxCode };
const record: Schema = {
  title: recordText,
  description:
    'Also writes the responses of a live service to this queue or exchange, with the attributes originCode and originParams.',
  anyOf: [
    { ...recordQueue, title: recordText },
    {
      title: recordText,
      type: 'object',
      additionalProperties: false,
      properties: {
        queue: { ...recordQueue, description: 'Service code of the queue that responses are recorded to.' },
        exchange: {
          ...amqpName,
          description: 'AMQP exchange that responses are recorded to. The key of each response is its routing key.',
        },
        vhost: {
          ...amqpName,
          description: 'Virtual host of the exchange that responses are recorded to.',
          default: '/',
        },
        params: {
          title: 'a list of params',
          description: 'Params of the requests that stay subscribed upstream for recording, even without subscribers.',
          type: 'array',
          items: { description: 'Params of one recorded request, as any JSON value.' },
        },
      },
    },
  ],
};

const codeText = `a service code from 1 to ${maxCode} (0 is reserved for the protocol) or a range of codes such as "5000-5999"`;
/** Schema of one entry in `services`. */
export const serviceSchema = object(
  'Definition of one service code or a range of codes. If ranges overlap, the narrowest range that contains a code applies.',
  {
    code: {
      title: codeText,
      description: 'The service code, or a range of codes as "FIRST-LAST".',
      anyOf: [
        { title: codeText, type: 'integer', minimum: 1, maximum: maxCode },
        { title: codeText, type: 'string', pattern: patterns.codeRange },
      ],
    },
    name: text(
      'a string of 1 to 128 characters without control characters',
      'Display name of the service in logs, metrics and the command line. Defaults to the service code.',
      {
        maxLength: 128,
        // The pattern is a string because the linter forbids control characters in regular expression literals.
        pattern: '^[^\\u0000-\\u001f\\u007f]*$',
      },
    ),
    kind: {
      title: '"live" or "queue"',
      description:
        'Kind of service. Providers serve a live service, whereas the dispatcher itself stores and delivers the messages of a queue.',
      type: 'string',
      enum: ['live', 'queue'],
      default: 'live',
    },
    ...serviceOptions,
    ...queueOptions,
    params: {
      title: 'a JSON Schema object',
      description:
        'JSON Schema for the params of a live service. The dispatcher refuses other params, and fills in defaults before it looks for an equal request. "additionalProperties" is false by default.',
      type: 'object',
      additionalProperties: { description: 'A JSON Schema keyword, such as "properties" or "required".' },
    },
    source: serviceSourceSchema,
    record,
    home: nodeName('Cluster node that hosts the queue. Defaults to cluster.home.'),
    amqp: {
      title: queueNameText,
      description: 'Name under which AMQP clients can access the queue.',
      anyOf: [
        { ...amqpName, title: queueNameText },
        {
          title: queueNameText,
          type: 'object',
          additionalProperties: false,
          required: ['name'],
          properties: {
            name: { ...amqpName, description: 'AMQP name of the queue.' },
            vhost: { ...amqpName, description: 'AMQP virtual host that contains the queue.', default: '/' },
          },
        },
      ],
    },
  },
  { required: ['code'] },
);
