import { list } from '../../options/containers.js';
import { asDictionary } from '../../options/json.js';
import type { ValueOf } from '../../options/option.js';
import { duration, integer, nonEmpty, plain } from '../../options/values.js';
import { checkEndpoint, credentialsOf, endpointOf, endpointOptions } from './endpoint.js';
import type { ServiceOf, SourceKind } from './kind.js';
import { checkSnapshots, feedOptions, keepalives } from './selection.js';
import { address, match } from './values.js';

/** Minimum length of a string in a login message that is treated as a secret. Shorter strings are usually keywords. */
const MIN_LOGIN_SECRET = 16;

const message = (text: string) => plain<unknown>(text).having({ secret: 'value' });

const sourceOptions = {
  websocket: address('URL of a WebSocket feed.'),
  ...endpointOptions,
  open: list(
    'a list of messages',
    'Messages to send first on each connection, such as a login. A string is sent as it is.',
    plain<unknown>('A string, which is sent as it is, or a JSON value.'),
  )
    .with({ writeOnly: true })
    .having({ secret: 'value' })
    .orElse([]),
  ready: match(
    'Values by pointer of the message to wait for before subscribing, such as `{"/event": "login"}`.',
  ).having({ secret: 'value' }),
  ping: message('The keepalive message, as JSON or a string. It is sent every third of `silence`.').having({
    defaultText: 'a ping frame',
  }),
  keepalives,
  protocols: list('a list of strings', 'WebSocket subprotocols to offer.', nonEmpty('a string', 'A subprotocol.')),
  topicSilence: duration('Time without a message for a topic after which the topic is stale and is subscribed again.'),
  sendEvery: duration('Minimum time between two messages on a connection, including pings and pongs.').default('250ms'),
  dialEvery: duration('Minimum time between two connection attempts.').default('5s'),
  topicsPerMessage: integer(1, 100_000, 'Maximum number of topics in one message.').default(100),
  topicsPerConnection: integer(1, 100_000, 'Maximum number of topics on one connection.').default(1000),
  maxConnections: integer(
    1,
    1000,
    'Maximum number of connections. Further requests fail with `LIMIT_EXCEEDED`.',
  ).default(4),
};
type Values = ValueOf<typeof sourceOptions>;

const serviceOptions = {
  topic: feedOptions.topic,
  subscribe: message(
    'Template of the JSON message that subscribes. It must name the topics or every param of `topic`. Omit it if the feed sends all topics unasked.',
  ).having({
    isTemplate: true,
  }),
  unsubscribe: message('Template of the JSON message that unsubscribes.').having({
    isTemplate: true,
  }),
  messages: feedOptions.messages,
};

function build({ websocket, ...values }: Values) {
  const { url, query, ...rest } = { ...values, ...endpointOf(websocket, values) };
  return { kind: 'websocket' as const, ...rest, url: query.length > 0 ? `${url}?${query.join('&')}` : url };
}

function wordsOf(value: unknown): string[] {
  if (typeof value === 'string') return value.split(' ');
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(wordsOf) : [];
}

export const websocket = {
  name: 'websocket' as const,
  title: 'WebSocket sources',
  source: {
    options: sourceOptions,
    check: (problems, at, given) => checkEndpoint(problems, at, given, 'websocket', 'ws'),
    build,
    credentials: (values: Values) => [
      ...credentialsOf(values.websocket, values),
      ...wordsOf(values.open).filter(({ length }) => length >= MIN_LOGIN_SECRET),
    ],
  },
  service: {
    options: serviceOptions,
    check(problems, at, given, templates, source) {
      if (given.topic === undefined) {
        if (asDictionary(given.messages).topic !== undefined)
          problems.report(at, 'the required key "topic" is missing');
      } else if (source.module === undefined && given.messages === undefined) {
        problems.report(at, 'the required key "messages" is missing');
      } else if (given.messages !== undefined && asDictionary(given.messages).topic === undefined) {
        problems.report([...at, 'messages'], 'the required key "topic" is missing');
      }
      if ((given.subscribe === undefined) !== (given.unsubscribe === undefined)) {
        problems.report(at, 'set "subscribe" and "unsubscribe" together');
      }
      checkSnapshots(problems, [...at, 'messages'], given.messages, source);
      const inTopic = templates.text([...at, 'topic'], given.topic);
      for (const name of ['subscribe', 'unsubscribe']) templates.message([...at, name], given[name], inTopic);
    },
    hasKeys: ({ messages }) => asDictionary(messages).key !== undefined,
  },
} satisfies SourceKind;

export type WebSocketSourceDefinition = Readonly<ReturnType<typeof build>>;
export type WebSocketServiceDefinition = ServiceOf<typeof websocket>;
