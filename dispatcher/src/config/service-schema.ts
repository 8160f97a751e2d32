import { overflows } from '../table/service.js';
import { nodeName } from './cluster-schema.js';
import {
  builtInReturnHandlers,
  builtInSendHandlers,
  lastPerKeyDefault,
  queueOptionDefaults,
  serviceDefaults,
} from './input.js';
import { billion, count, duration, durationOrZero, list, object, type Schema, size, text } from './schema-parts.js';
import { maxCode, maxQueueSize, patterns } from './units.js';

const d = serviceDefaults;

const limits = object('Bounds of one service; a request over one of them is REFUSED with LIMIT_EXCEEDED.', {
  maxStreams: count('Most streams (distinct requests) of the service at a time.', billion, {
    default: d.limits.maxStreams,
  }),
  maxSubscribers: count('Most subscribers of the service at a time.', billion, { default: d.limits.maxSubscribers }),
  maxParams: size('Most bytes of params in a request; less than session.maxMessage.', { default: d.limits.maxParams }),
  maxKept: size(
    'Most bytes that one stream keeps for late joiners; over it the oldest are dropped. As much again may be held for joiners that are still reading.',
    {
      default: d.limits.maxKept,
    },
  ),
});

const kept = { title: 'a whole number from 1 to 1000000', type: 'integer', minimum: 1, maximum: 1_000_000 };
const keepText = '"none", "last", "lastPerKey", {"lastPerKey": NUMBER} or {"ring": NUMBER}';
const keep: Schema = {
  title: keepText,
  description: `What a stream keeps for late joiners: nothing; the last response; the last response per key (of at most so many keys, ${lastPerKeyDefault} if no number is given); or a ring of the last responses.`,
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
          ...kept,
          description: 'The last response per key, for at most so many keys; the key unchanged for longest is dropped.',
        },
        ring: { ...kept, description: 'The last so many responses.' },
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
  description: 'A provider that the dispatcher dials.',
  anyOf: [
    address,
    {
      ...object(
        'A provider with its key.',
        {
          address,
          serverKey: text(
            'a public key of 40 characters (Z85)',
            'Public key that the provider must have; it is then dialled with the keys of "curve".',
          ),
          kind: {
            title: '"dispatcher"',
            description: 'Another dispatcher, which is asked as its subscribers ask it.',
            type: 'string',
            enum: ['dispatcher'],
          },
          token: text('a text', 'What the other dispatcher is shown instead of the "token" of this file.', {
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
    'Who answers: "dynamic" = whoever dials in and offers the code; or the addresses of providers that the dispatcher dials, in order of preference.',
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

/** May stand in `defaults` and in each service. */
export const serviceOptions: Record<string, Schema> = {
  providers,
  sendHandler: text(
    'the name of a send handler',
    `Chooses the provider(s) a request goes to: ${builtInSendHandlers.join(', ')}, or a name of modules.sendHandlers.`,
    { default: d.sendHandler },
  ),
  returnHandlers: list(
    'a list of names of return handlers',
    `Return handlers a subscriber may ask for, the first is the default: ${builtInReturnHandlers.join(', ')}, or names of modules.returnHandlers.`,
    text('the name of a return handler', 'Name of a return handler.'),
    { default: d.returnHandlers },
  ),
  overflow: list(
    'a list of overflow policies',
    'Overflow policies a subscriber may ask for, the first is the default. "block" is lossless but lets a slow subscriber slow the provider, so it is allowed only where it is listed.',
    { title: `one of ${overflows.join(', ')}`, description: 'An overflow policy.', type: 'string', enum: overflows },
    { default: d.overflow },
  ),
  resendAfter: duration('First wait for an answer before a request is sent again.', { default: d.resendAfter }),
  resendCap: duration('The most that wait grows to with backoff; not below resendAfter.', { default: d.resendCap }),
  probeAfter: durationOrZero('Silence after which a live stream is probed. "0s" switches probing off.', {
    default: d.probeAfter,
  }),
  probeMisses: count('Unanswered probes until a stream is stale.', 1000, { default: d.probeMisses }),
  requestWindow: count('Most unanswered requests per provider; the others wait their turn.', 1_000_000, {
    default: d.requestWindow,
  }),
  linger: durationOrZero('How long the upstream subscription outlives the last subscriber. "0s": not at all.', {
    default: d.linger,
  }),
  keep,
  latestRate: {
    title: 'a number from 0.001 to 1000',
    description: 'Messages a second per key of the return handler "latest" where the subscriber names no rate.',
    type: 'number',
    minimum: 0.001,
    maximum: 1000,
    default: d.latestRate,
  },
  limits,
  onProbe: {
    title: 'a name of modules.onProbe',
    description: 'Name of modules.onProbe that is notified of probes and their replies. "": none.',
    type: 'string',
    default: d.onProbe,
  },
  upstream: {
    title: '"one" or "each"',
    description: 'In a cluster: one node asks a provider for all, or each node asks for its own subscribers.',
    type: 'string',
    enum: ['one', 'each'],
    default: d.upstream,
  },
};

const q = queueOptionDefaults;

/** May stand in services of kind "queue". */
const queueOptions: Record<string, Schema> = {
  storage: {
    title: '"disk" or "memory"',
    description: 'Queue: on disk in dataDirectory, or a ring in memory that ends with the process.',
    type: 'string',
    enum: ['disk', 'memory'],
    default: q.storage,
  },
  maxMessages: count('Queue: most messages it holds; no bound if left out.', billion),
  maxBytes: size('Queue: most bytes it holds.', { default: q.maxBytes }, maxQueueSize),
  maxAge: durationOrZero('Queue: older messages are dropped. "0s": never.', { default: q.maxAge }),
  retain: durationOrZero('Queue: messages that every group is past stay for so long, for groups that come later.', {
    default: q.retain,
  }),
  messageTtl: durationOrZero('Queue: older messages are delivered no more and go to deadLetter. "0s": never.', {
    default: q.messageTtl,
  }),
  full: {
    title: '"refuse" or "dropOldest"',
    description: 'Queue: what happens to a publish over maxMessages or maxBytes.',
    type: 'string',
    enum: ['refuse', 'dropOldest'],
    default: q.full,
  },
  ackTimeout: durationOrZero('Queue: a message not acknowledged in this time is delivered again. "0s": never.', {
    default: q.ackTimeout,
  }),
  maxDeliveries: {
    title: 'a whole number from 0 to 1000000',
    description:
      'Queue: a message delivered so often in vain goes to deadLetter, or is dropped without one. 0: no bound.',
    type: 'integer',
    minimum: 0,
    maximum: 1_000_000,
    default: q.maxDeliveries,
  },
  deadLetter: {
    title: 'the service code of a queue',
    description: 'Queue: where messages go that were delivered too often; none if left out.',
    type: 'integer',
    minimum: 1,
    maximum: maxCode,
  },
  maxMessage: size('Queue: longest message with header it takes; not more than session.maxMessage takes anyway.', {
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
    'Live: responses are written into this queue or exchange, too, with originCode and originParams among their attributes.',
  anyOf: [
    { ...recordQueue, title: recordText },
    {
      title: recordText,
      type: 'object',
      additionalProperties: false,
      properties: {
        queue: { ...recordQueue, description: 'The queue that responses are written to.' },
        exchange: { ...amqpName, description: 'The exchange of AMQP clients that responses go to, with their keys.' },
        vhost: { ...amqpName, description: 'The virtual host of the exchange.', default: '/' },
        params: {
          title: 'a list of params',
          description: 'Requests that are kept upstream whether or not anybody subscribes; each any JSON value.',
          type: 'array',
          items: { description: 'Params of a request.' },
        },
      },
    },
  ],
};

const codeText = `a service code from 1 to ${maxCode} (0 is the protocol itself) or a range of codes such as "5000-5999"`;
/** An entry of `services` in a configuration file. */
export const serviceSchema = object(
  'One service code or a range of them. The narrowest range that holds a code wins.',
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
      'a text of 1 to 128 characters, none of them a control character',
      'For people: logs, metrics, the command line. The code if left out.',
      {
        maxLength: 128,
        // Written as text, since the linter allows no control characters in regular expressions.
        pattern: '^[^\\u0000-\\u001f\\u007f]*$',
      },
    ),
    kind: {
      title: '"live" or "queue"',
      description: 'A live service is answered by providers, a queue by the dispatcher itself.',
      type: 'string',
      enum: ['live', 'queue'],
      default: 'live',
    },
    ...serviceOptions,
    ...queueOptions,
    record,
    home: nodeName('Queue: the node of the cluster that has it. Left out: that of cluster.home.'),
    amqp: {
      title: queueNameText,
      description: 'Queue: what AMQP clients call it.',
      anyOf: [
        { ...amqpName, title: queueNameText },
        {
          title: queueNameText,
          type: 'object',
          additionalProperties: false,
          required: ['name'],
          properties: {
            name: { ...amqpName, description: 'The name of the queue.' },
            vhost: { ...amqpName, description: 'The virtual host that it is in.', default: '/' },
          },
        },
      ],
    },
  },
  { required: ['code'] },
);
