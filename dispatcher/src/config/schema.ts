import { accessSchema } from './access-schema.js';
import { amqpSchema } from './amqp-schema.js';
import { clusterSchema } from './cluster-schema.js';
import { httpSchema, trustedProxiesSchema } from './http-schema.js';
import { drainDefault, logLevelDefault, logLevels, rateDefaults, sessionDefaults } from './input.js';
import { billion, count, duration, durationOrZero, list, object, type Schema, size, text } from './schema-parts.js';
import { serviceOptions, serviceSchema } from './service-schema.js';
import { sourcesSchema } from './source-schema.js';
import { maxQueueSize, patterns } from './units.js';

const listenText = 'an address, or {"address": ADDRESS, "origins": […], "certificateFile": PATH, "keyFile": PATH}';
const listenAddress = text('an address', 'Address that the dispatcher listens on.');
const listening: Schema = {
  title: listenText,
  description: 'A listen address, as a string or as an object with WebSocket options.',
  anyOf: [
    listenAddress,
    {
      ...object(
        'A WebSocket listen address with its allowed origins and TLS files.',
        {
          address: listenAddress,
          origins: list(
            'a list of origins such as ["https://app.example.com"]',
            "Origins of the web pages that may connect to this ws:// or wss:// address, in addition to the address's own origin. Clients that send no Origin header always pass this check.",
            text(
              'an origin such as "https://app.example.com"',
              'An allowed origin: the scheme, host and port of a web page.',
            ),
          ),
          certificateFile: text(
            'a path',
            'PEM file with the certificate and its chain for a wss:// address, relative to the configuration file. Reread when the file changes.',
          ),
          keyFile: text('a path', 'PEM file with the private key of the certificate for a wss:// address.'),
        },
        { required: ['address'] },
      ),
      title: listenText,
    },
  ],
};

const moduleReference = (description: string): Schema =>
  object(
    description,
    {
      path: text('a path', 'Path of the ES module, relative to the configuration file.'),
      options: { description: 'Any JSON value, passed to the module unchanged.', default: {} },
    },
    { required: ['path'] },
  );

const modulesOf = (description: string, one: string): Schema => ({
  title: 'an object',
  description,
  type: 'object',
  propertyNames: { title: 'a name: a letter, then letters, digits, "_", "." or "-"', pattern: patterns.moduleName },
  additionalProperties: moduleReference(one),
  default: {},
});

const modules = object('Custom handler modules, keyed by the names that services use to refer to them.', {
  sendHandlers: modulesOf(
    'Custom send handlers, keyed by name. A send handler selects the providers for a request.',
    'Module that implements a custom send handler.',
  ),
  returnHandlers: modulesOf(
    'Custom return handlers, keyed by name. A return handler selects the subscribers for a response.',
    'Module that implements a custom return handler.',
  ),
  onProbe: modulesOf(
    'Modules that are notified of stream probes, keyed by name.',
    'Module that is notified of stream probes and their replies.',
  ),
  messageTypes: {
    ...modulesOf(
      'Handlers for application message types, keyed by type ("128" to "255").',
      'Module that handles one application message type.',
    ),
    propertyNames: { title: 'a message type from "128" to "255"', pattern: patterns.messageType },
  },
});

const s = sessionDefaults;
const session = object('Timeouts and limits for all sessions, both subscribers and providers.', {
  heartbeat: duration('Idle time after which the dispatcher sends a heartbeat.', { default: s.heartbeat }),
  livenessFactor: {
    title: 'a whole number from 2 to 100',
    description:
      "Number of a peer's heartbeat intervals without traffic after which the peer is considered busy and receives no new work.",
    type: 'integer',
    minimum: 2,
    maximum: 100,
    default: s.livenessFactor,
  },
  patience: durationOrZero(
    'Timeout after which the session of a connected but unresponsive peer is closed. With "0s", the session is closed as soon as the peer is considered busy.',
    {
      default: s.patience,
    },
  ),
  maxMessage: size('Maximum size of an incoming message, including its header. At least 1KiB.', {
    default: s.maxMessage,
  }),
  receiveWindow: size('Flow control credit granted to each peer, in bytes. At least 1KiB.', {
    default: s.receiveWindow,
  }),
  outbox: size(
    "Maximum amount of outgoing data buffered per session beyond the peer's flow control credit. At least 1KiB.",
    { default: s.outbox },
  ),
  maxSessions: count('Maximum number of concurrent sessions.', billion, { default: s.maxSessions }),
  maxSubscriptions: count('Maximum number of concurrent subscriptions per session.', billion, {
    default: s.maxSubscriptions,
  }),
  maxFilters: count('Maximum number of distinct filters in use per session.', billion, { default: s.maxFilters }),
  helloWithin: duration(
    'Timeout for a new connection to establish a session, and for an HTTP request to arrive completely.',
    { default: s.helloWithin },
  ),
});

const rates = object(
  'Rate limits, applied per client address and per client name. Up to 10 seconds of unused allowance may be spent in one burst.',
  {
    sessionsPerSecond: count(
      'Maximum number of new sessions per second, per client address and per client name.',
      billion,
      { default: rateDefaults.sessionsPerSecond },
    ),
    requestsPerSecond: count(
      'Maximum number of requests per second, including HTTP requests, per client address and per client name.',
      billion,
      {
        default: rateDefaults.requestsPerSecond,
      },
    ),
  },
);

/** Schema keywords for VS Code and related editors, which otherwise mark comments in a `.json` file as errors. */
export const editorKeywords: readonly string[] = ['allowComments', 'allowTrailingCommas'];

/**
 * JSON Schema of the configuration file. `config/schema/trunkline.schema.json` is generated from this object.
 * @internal
 */
export const configurationSchema: Schema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  ...object(
    'Configuration of the Trunkline dispatcher.',
    {
      $schema: {
        title: 'a string',
        description: 'Path or URL of this JSON Schema, used by editors for validation and completion.',
        type: 'string',
      },
      listen: {
        title: 'a list of addresses such as ["tcp://127.0.0.1:7400"]',
        description:
          'Addresses that the dispatcher listens on: tcp://HOST:PORT, ipc://PATH, or ws://HOST:PORT and wss://HOST:PORT for browsers. Host * means all interfaces, and port 0 picks a free port.',
        type: 'array',
        minItems: 1,
        items: listening,
      },
      http: httpSchema,
      trustedProxies: trustedProxiesSchema,
      amqp: amqpSchema,
      cluster: clusterSchema,
      dataDirectory: text(
        'a path',
        'Directory for queues stored on disk, relative to the configuration file. Created if it does not exist.',
      ),
      defaults: object('Default options for all live services. Each service can override them.', serviceOptions),
      sources: sourcesSchema,
      services: {
        title: 'a list of services',
        description: 'The forwarding table: the live services and queues of this dispatcher, by service code.',
        type: 'array',
        items: serviceSchema,
      },
      modules,
      session,
      limits: rates,
      memory: object('The memory budget of the dispatcher process.', {
        limit: size(
          "Memory limit of the process, at least 256MiB. Near the limit, the dispatcher evicts caches and blocks publishers. The default is 70% of the container's or the machine's memory.",
          {},
          maxQueueSize,
        ),
      }),
      tokens: {
        title: 'a list of strings',
        description:
          'Tokens that a peer may present in HELLO to authenticate. If the list is empty, no token is required.',
        type: 'array',
        uniqueItems: true,
        // Options marked `writeOnly`, such as these tokens, never have their values shown in error messages.
        items: text('a string', 'A secret token that authenticates a peer.', { writeOnly: true }),
        default: [],
      },
      access: accessSchema,
      token: text('a string', 'Token that the dispatcher presents when it connects to a static provider.', {
        writeOnly: true,
      }),
      curve: object(
        'ZeroMQ CURVE encryption and mutual authentication for all tcp:// and ipc:// listeners. The allowlist is reread when its file changes.',
        {
          publicKeyFile: text('a path', "File with the dispatcher's public key, relative to the configuration file."),
          secretKeyFile: text('a path', "File with the dispatcher's secret key."),
          allowedKeysFile: text(
            'a path',
            "File with the public keys of the allowed clients, one per line. If omitted, any client that knows the dispatcher's public key may connect.",
          ),
        },
        { required: ['publicKeyFile', 'secretKeyFile'] },
      ),
      name: {
        ...text(
          'a string of 1 to 64 characters',
          'Name of this installation, such as "production", which the console shows.',
        ),
        maxLength: 64,
      },
      drain: duration('Maximum duration of a graceful shutdown.', { default: drainDefault }),
      log: object('Logging options.', {
        level: {
          title: `one of ${logLevels.join(', ')}`,
          description: 'Minimum severity of logged messages.',
          type: 'string',
          enum: logLevels,
          default: logLevelDefault,
        },
      }),
    },
    {
      title: 'a Trunkline configuration, an object in braces',
      required: ['listen', 'services'],
      ...Object.fromEntries(editorKeywords.map((keyword) => [keyword, true])),
    },
  ),
};
