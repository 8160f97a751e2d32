import { BACKOFF_TITLE, backoff } from '../backoff.js';
import { defaultsOf, distinctAndNotEmpty, either, list, section, shorthand } from '../containers.js';
import type { In, InputOf } from '../option.js';
import { maxCode } from '../units.js';
import {
  amqpName,
  choice,
  count,
  duration,
  durationOrZero,
  flag,
  integer,
  nonEmpty,
  number,
  plain,
  queueCode,
  secret,
  size,
  string,
} from '../values.js';
import { builtInReturnHandlers, builtInSendHandlers, replaceableSendHandlers } from './handlers.js';

/** Which responses a stream retains for late subscribers (protocol rule 9). */
export type Keep =
  { mode: 'none' } | { mode: 'last' } | { mode: 'lastPerKey'; max: number } | { mode: 'ring'; size: number };

/** The policy that applies when a subscriber's outbox is full (PROTOCOL.md §6). */
export type Overflow = 'dropOldest' | 'latest' | 'disconnect' | 'block';
export const overflows: readonly Overflow[] = ['dropOldest', 'latest', 'disconnect', 'block'];

/** Default of the service option `loadWait`, in ms. */
export const LOAD_WAIT = 3000;

/** The largest N of `{"lastPerKey": N}`. */
export const MAX_LAST_PER_KEY = 1_000_000;
/** `limits.maxKept` limits `"lastPerKey"`. This bound only keeps the keys within what a `Map` can hold. */
export const ALL_KEYS = 8_000_000;

const keep = either(
  '"none", "last", "lastPerKey", {"lastPerKey": NUMBER} or {"ring": NUMBER}',
  `Responses to retain for late subscribers: \`"none"\`, \`"last"\`, \`"lastPerKey"\` (up to \`limits.maxKept\`), \`{"lastPerKey": N}\`, or \`{"ring": N}\` for the last N responses. A relayed service [inherits](relay.md#inherited-options) it.`,
  choice(['none', 'last', 'lastPerKey']).convert(
    (mode): Keep => (mode === 'lastPerKey' ? { mode, max: ALL_KEYS } : { mode }),
  ),
  section('', {
    lastPerKey: integer(
      1,
      MAX_LAST_PER_KEY,
      'Retains the last response per key, for at most this number of keys. The least recently updated key is evicted first.',
    ),
    ring: integer(1, 1_000_000, 'Number of recent responses to retain for late subscribers.'),
  })
    .with({ minProperties: 1, maxProperties: 1 })
    .convert(
      ({ lastPerKey, ring }): Keep =>
        ring === undefined ? { mode: 'lastPerKey', max: lastPerKey! } : { mode: 'ring', size: ring },
    ),
).default('none');

export const provider = shorthand(
  'an address, or {"address": ADDRESS, "serverKey": KEY}',
  'A static provider or upstream dispatcher, which the dispatcher connects to.',
  'address',
  {
    address: nonEmpty(
      'an address',
      'Address of a provider: tcp://HOST:PORT, ipc://PATH, ws://HOST:PORT/PATH or wss://HOST:PORT/PATH.',
    ).required(),
    serverKey: nonEmpty(
      'a public key of 40 characters (Z85)',
      'Expected public key of the provider. If set, the dispatcher connects with CURVE, using the key pair in `curve`.',
    ),
    kind: choice(['dispatcher'], 'Marks the address as another dispatcher, to which this one subscribes as a relay.'),
    token: secret('Token presented to the upstream dispatcher instead of the top-level `token`.'),
  },
);

const PROVIDERS = '"dynamic" or a list of addresses such as ["tcp://127.0.0.1:7501"]';

// Slower than the backoff of a queue, because sources often have rate limits.
export const retryBackoff = backoff('1s', '30s');

const unlessZero = (ms: number) => ms || undefined;

/** Options that can be set in `defaults` and in each live service. */
export const serviceOptions = {
  providers: either(
    PROVIDERS,
    '`"dynamic"` accepts any provider that connects and offers the code. A list of addresses makes the dispatcher connect to static providers, in order of preference.',
    choice(['dynamic']),
    list(PROVIDERS, '', provider).with(distinctAndNotEmpty),
  ).default('dynamic'),
  sendHandler: nonEmpty(
    'the name of a send handler',
    `[Strategy for selecting providers](providers.md#failover-and-load-balancing): \`${[...builtInSendHandlers, ...replaceableSendHandlers].join('`, `')}\`, or a name from \`modules.sendHandlers\`.`,
  ).default('failover'),
  returnHandlers: list(
    'a list of return handler names',
    '[Delivery modes](subscribers.md#delivery-modes) that subscribers may select, including names from `modules.returnHandlers`. The first entry is the default.',
    nonEmpty('the name of a return handler', 'Name of a built-in or custom return handler.'),
  )
    .with(distinctAndNotEmpty)
    .default([...builtInReturnHandlers]),
  overflow: list(
    'a list of overflow policies',
    '[Overflow policies](subscribers.md#backpressure-and-slow-subscribers) that subscribers may select. The first entry is the default. Add `block` to let subscribers slow the provider down instead of losing data.',
    choice(overflows, 'Policy applied when a subscriber cannot keep up with the stream.'),
  )
    .with(distinctAndNotEmpty)
    .default(['dropOldest', 'latest', 'disconnect']),
  resendAfter: duration(
    'Initial timeout before the dispatcher retries a request that the provider has not answered.',
  ).default('2s'),
  resendCap: duration('Maximum backoff between request retries. Must not be less than `resendAfter`.').default('30s'),
  probeAfter: durationOrZero(
    'Idle time after which the dispatcher probes the provider of a stream. `"0s"` disables probes.',
  ).default('10s'),
  probeMisses: integer(1, 1000, 'Number of unanswered probes after which a stream becomes stale.').default(3),
  requestWindow: integer(
    1,
    1_000_000,
    'Maximum number of unanswered requests per provider. The effective limit starts at 64 requests and grows while the provider answers quickly.',
  ).default(8192),
  linger: durationOrZero(
    'How long the upstream subscription stays open after the last subscriber leaves. `"0s"` closes it immediately.',
  ).default('0s'),
  keep,
  latestRate: number(
    0.001,
    1000,
    'Default number of messages per second and key for the `latest` return handler.',
  ).default(10),
  limits: section('Resource limits per service. A request that exceeds a limit is rejected with `LIMIT_EXCEEDED`.', {
    maxStreams: count('Maximum number of streams (distinct requests) of the service.').default(100_000),
    maxSubscribers: count('Maximum number of subscribers of the service.').default(1_000_000),
    maxParams: size("Maximum size of a request's params. Must be less than `session.maxMessage`.").default('64KiB'),
    maxKept: size(
      'Maximum size of the retained responses per stream, beyond which the oldest are dropped. A stream can use the same amount again for snapshots that are still being sent.',
    ).default('16MiB'),
  }).orDefaults(),
  onProbe: string(
    'a name from modules.onProbe',
    'Name of a probe listener from `modules.onProbe`, or `""` for none.',
  ).default(''),
  upstream: choice(
    ['one', 'each'],
    'In a [cluster](cluster.md), `"one"` opens one upstream subscription for all nodes, and `"each"` opens one per node, which suits cheap sources.',
  )
    .default('one')
    .convert((upstream) => (upstream === 'each' ? upstream : undefined))
    .restart('always'),
  staleAfter: durationOrZero(
    'Time without a response after which a stream becomes [stale](providers.md#detecting-a-silent-source), even if its provider answers probes. `"0s"` disables the timeout.',
  )
    .default('0s')
    .convert(unlessZero),
  retry: either(
    `true, false, or ${BACKOFF_TITLE}`,
    'Whether the dispatcher [requests a stream again](providers.md#retrying-failed-streams) after an exception of its handler, or a retryable refusal or end: `true`, `false`, or an object with backoff options. The backoff starts at 1 second by default.',
    flag(''),
    retryBackoff,
  )
    .default(false)
    .convert((retry) => (retry === true ? retryBackoff.read({}) : retry || undefined)),
  cache: durationOrZero(
    'How long the [answer to a completed request](calls.md#caching-answers) serves equal requests. Errors are not cached. A service with providers also needs a `deadline`. `"0s"` disables the cache.',
  )
    .default('0s')
    .convert(unlessZero),
  loadWait: durationOrZero(
    'How long a handler may take to send its value or [complete its table](providers.md#current-state) before a warning is logged. `"0s"` declares that it sends only changes, so that subscribers wait for no state. With `cache` and `keep`, an HTTP `value` waits this long for the end of a stream.',
  )
    .default('3s')
    .convert((ms) => (ms === LOAD_WAIT ? undefined : ms)),
  delta: flag(
    'Whether subscribers are sent only the [difference](subscribers.md#large-documents) from the value that they already have.',
  )
    .default(false)
    .convert((delta) => delta || undefined),
  deadline: durationOrZero(
    'Time in which a provider must [finish a call or load a table](providers.md#deadlines). `"0s"` sets no limit.',
  )
    .default('0s')
    .convert(unlessZero),
  failoverAfter: durationOrZero(
    'Time after which a stream that is stale because of a reported outage or `staleAfter` [tries the next provider](providers.md#failing-over-during-an-outage). With `"0s"`, it stays with its provider.',
  )
    .default('0s')
    .convert(unlessZero),
  maxLoadTime: durationOrZero(
    'Time that each provider has for its first response or all rows of a table, before `failoverAfter` can [move the stream](providers.md#failing-over-during-an-outage). `"0s"` adds no time.',
  )
    .default('0s')
    .convert(unlessZero),
  expectRefusals: flag(
    'Whether refusals are normal. With `true`, they do not report the service for [answering almost nothing](monitoring.md#services-that-answer-almost-nothing), and with `false`, they report it as a warning.',
  ).having({ defaultText: 'reported as `info`' }),
};

/** Default of the option `maxWait`, in ms. */
export const MAX_WAIT = 5000;

/** Options that a live service cannot inherit from `defaults`. */
export const ownServiceOptions = {
  params: plain<object>(
    '[JSON Schema for the params](params-schema.md). The dispatcher refuses other params, and fills in defaults before it looks for an equal request.',
    {
      title: 'a JSON Schema object',
      type: 'object',
      additionalProperties: { description: 'A JSON Schema keyword, such as "properties" or "required".' },
    },
  ),
  push: flag(
    'Whether backends [push the responses](push.md) over HTTP or with an SDK, in place of a provider. It requires `params`. The defaults of `keep` and `linger` are then `{"ring": 1000}` and `"1m"`.',
  ).having({ defaultText: '`false`' }),
  perUser: flag(
    'Whether the dispatcher sets the param `user` to the name of the client, so that [each user has separate streams](authorization.md#per-user-services).',
  ).having({ defaultText: '`false`' }),
  authorize: either(
    'the name or code of a per-user value',
    'The name or code of a per-user boolean value. A client can use this service only while [that value is `true`](teams.md) for its user and params.',
    integer(1, maxCode, ''),
    nonEmpty('a name', ''),
  ),
  serves: choice(
    ['calls', 'events', 'commands'],
    '`"calls"` declares [calls](calls.md#declared-calls), whose runs continue without callers until they end or the required `deadline` passes. `"events"` declares [events](providers.md#events) that never end, so that exceptions are retried and a gap also precedes the first event. `"commands"` declares [writes](commands.md), which Trunkline never starts twice, and also requires `deadline`.',
  ),
  maxWait: duration(
    'With `"serves": "commands"`, the time within which a command must [start](commands.md#order-and-overload). Otherwise it fails with a retryable error.',
  ).having({ defaultText: '`"5s"`' }),
  idempotent: flag(
    'With `"serves": "commands"`, declares that the handler stores the key with its effect. A repeated key whose outcome is unknown then [runs it again](commands.md#idempotent-commands).',
  ).having({ defaultText: '`false`' }),
  concurrency: integer(
    1,
    1_000_000,
    'With `"serves": "calls"` or `"commands"`, the maximum number of [running calls](calls.md#limiting-concurrent-calls) per provider and dispatcher. It replaces `requestWindow` for the service.',
  ),
  order: choice(
    ['arrival'],
    '`"arrival"` sends calls to each provider [in order of arrival](calls.md#keeping-calls-in-order), even under overload. Without it, an overloaded service serves its newest calls first.',
  ),
  record: shorthand(
    'the service code of a queue, or {"queue": CODE, "params": [PARAMS, …] or "active"}, or the same with "exchange": NAME and "vhost": NAME',
    'The queue or exchange in which the responses are also [recorded](configuration.md#recording).',
    'queue',
    {
      queue: queueCode('Service code of the queue that responses are recorded to.'),
      exchange: amqpName('AMQP exchange that responses are recorded to. The key of each response is its routing key.'),
      vhost: amqpName('Virtual host of the exchange.').default('/'),
      params: either(
        'a list of params, or "active"',
        'Params of the requests that stay subscribed upstream for recording, or `"active"` to record streams only while they have subscribers. Required unless the service is pushed.',
        list('a list of params', '', plain<unknown>('Params of one recorded request, as any JSON value.')),
        choice(['active']),
      ),
    },
  ),
};

/** The built-in defaults that differ for a pushed service, so that a reloading page misses nothing. */
export const pushDefaults = { keep: { ring: 1000 }, linger: '1m' } as const;

/** Options that can be set in `defaults` and in each live service. */
export type ServiceOptionsInput = InputOf<typeof serviceOptions>;
export type LimitsInput = Required<In<typeof serviceOptions.limits>>;

/** Built-in defaults for options that neither the service nor `defaults` sets. */
export const serviceDefaults = defaultsOf(serviceOptions) as Readonly<
  Required<Omit<ServiceOptionsInput, 'limits'>> & { limits: LimitsInput }
>;
