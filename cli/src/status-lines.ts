import { bytesText, counted, durationText, exactText, failureMeanings } from '@trunkline/dispatcher/internal/words';
import { printable } from '@trunkline/proto/internal';
import type { ViewRow } from './columns.js';
import { table } from './table.js';

/** Descriptions of the fields of the `status` view, in display order. */
const meanings: Readonly<Record<string, string>> = {
  version: 'Trunkline version',
  commit: 'commit of the build',
  addresses: 'listener addresses',
  http: 'HTTP listener address',
  amqp: 'AMQP listener addresses',
  uptimeMs: 'uptime in milliseconds',
  sessions: 'connected sessions',
  subscribers: 'active subscribers',
  streams: 'active streams (distinct requests)',
  stale: 'streams whose provider is unresponsive or disconnected',
  withoutProvider: 'streams without a provider',
  queues: 'queues on this dispatcher',
  deadLetters: 'messages in dead letter queues',
  requests: 'requests received from subscribers and consumers',
  accepted: 'requests accepted',
  refusals: 'requests rejected, including admin requests',
  resends: 'requests resent to a provider after a timeout',
  hanging: 'requests left unanswered by a provider for a long time (see trunkline providers)',
  probes: 'liveness probes sent to providers of idle streams',
  gaps: 'responses dropped for slow subscribers and reported as gaps',
  forgottenKeys: 'keys omitted from snapshots because the key limit was reached',
  conflated: 'responses replaced by a newer response with the same key',
  outdated: 'responses discarded because their provider no longer serves the stream',
  unrecorded: 'responses that a recording queue did not accept',
  filterErrors: 'filter evaluations that failed and counted as no match',
  handlerErrors: 'errors thrown by custom handler modules',
  faults: 'internal errors (see the log)',
  droppedLogLines: 'log lines dropped because the log output was blocked',
  commits: 'commits to the queue store',
  filters: 'distinct filters in use',
  lines: 'line IDs in use by streams and consumers',
  timers: 'active timers',
  unknownLine: 'messages received for a stream that no longer exists',
  strangers: 'messages that did not follow the Trunkline protocol',
};
const transportMeanings: Readonly<Record<string, string>> = {
  droppedFrames: 'ZeroMQ messages with an invalid number of frames',
  droppedSends: 'batches dropped because the peer had disconnected',
  unreachable: 'peers that disconnected without closing their session',
  refusedHandshakes: 'connections rejected before a session started',
  silent: 'connections closed because no session started in time',
  faults: 'socket errors',
};
const limitMeanings: Readonly<Record<string, string>> = {
  sessions: 'sessions rejected by a session limit or rate limit',
  requests: 'requests rejected by the rate limit',
  subscriptions: 'requests rejected by the limit of subscriptions per session or user',
  streams: 'requests rejected by the limit of streams per user',
  filters: 'requests rejected by the limit of filters per session',
};
const storeMeanings: Readonly<Record<string, string>> = {
  state: 'state of the queue store: ok, full or failed',
  error: 'why the store cannot write',
  bytes: 'size of the store in bytes',
  free: 'bytes left for the store',
  damages: 'unreadable parts found at startup',
};
const brokerMeanings: Readonly<Record<string, string>> = {
  connections: 'open AMQP connections',
  blocked: 'AMQP connections blocked by a full store or memory',
  channels: 'open AMQP channels',
  consumers: 'AMQP consumers',
  opened: 'AMQP connections opened since startup',
};
const memoryMeanings: Readonly<Record<string, string>> = {
  limit: 'memory limit in bytes',
  used: 'bytes that count against the limit',
  alarm: 'whether publishers are blocked for lack of memory',
  alarms: 'times that the memory alarm was raised',
  queues: 'bytes in in-memory queues',
  publishing: 'bytes that queues have accepted but not yet stored',
  blocked: 'bytes received from blocked publishers',
  cache: 'bytes in the read cache of the queues',
  incoming: 'bytes in partly received AMQP messages and open transactions',
  sources: 'bytes used by the process of the sources',
  outboxes: 'bytes waiting for slow subscribers',
  retained: 'bytes in responses retained for late subscribers',
  params: 'bytes in the params of streams',
  ids: 'bytes in message IDs that queues remember to detect duplicates',
  held: 'bytes in the keys and held messages that ordered queues track',
};

/** Formats the `status` view as a table with a description of each field, most important fields first. */
export function statusFields(view: Readonly<Record<string, unknown>>): string[] {
  const { counters, failures, transport, limited, memory, store, broker, ...fields } = view;
  const all: Readonly<Record<string, unknown>> = { ...fields, ...(counters as object) };
  const unknown = Object.keys(all).filter((name) => meanings[name] === undefined);
  const rows = [...Object.keys(meanings), ...unknown]
    .filter((name) => all[name] !== undefined)
    .map((name) => [name, text(all[name]), meanings[name] ?? '']);
  const inner = (group: string, values: unknown, means: Readonly<Record<string, string>>) =>
    Object.entries((values ?? {}) as object).map(([name, value]) => [
      `${group}.${name}`,
      text(value),
      means[name] ?? '',
    ]);
  const more = [
    ...inner('failures', failures, failureMeanings()),
    ...inner('store', store, storeMeanings),
    ...inner('broker', broker, brokerMeanings),
    ...inner('memory', memory, memoryMeanings),
    ...inner('limited', limited, limitMeanings),
    ...inner('transport', transport, transportMeanings),
  ];
  return table(['field', 'value', 'description'], [...rows, ...more]);
}

const text = (value: unknown): string => (Array.isArray(value) ? value.join(' ') : String(value));

/** Counters that grow in normal operation. */
const routine: readonly string[] = ['requests', 'accepted', 'probes', 'conflated'];

/** Formats the `status` view as one line per topic, followed by the counters of unusual events that are not zero. */
export function statusSummary(view: ViewRow): string[] {
  const { counters = {}, limited, transport, memory, store, broker } = view as Record<string, ViewRow | undefined>;
  const count = (value: unknown, what: string) => counted(Number(value), what);
  const some = (value: unknown, what: string) => Number(value) > 0 && `${exactText(Number(value))} ${what}`;
  const size = (value: unknown, what: string) => typeof value === 'number' && `${bytesText(value)} ${what}`;
  const topics: Readonly<Record<string, readonly unknown[] | undefined>> = {
    Version: [view.version, view.commit && `commit ${view.commit}`, `up ${durationText(Number(view.uptimeMs))}`],
    Listeners: [view.addresses, view.http, view.amqp].flat(),
    Clients: [count(view.sessions, 'session'), count(view.subscribers, 'subscriber')],
    Streams: [
      count(view.streams, 'stream'),
      some(view.stale, 'stale'),
      some(view.withoutProvider, 'without a provider'),
    ],
    Requests: [some(counters.requests, 'received') || 'none', some(counters.accepted, 'accepted')],
    Queues: [count(view.queues, 'queue'), Number(view.deadLetters) > 0 && count(view.deadLetters, 'dead letter')],
    Store: store && [
      store.state,
      store.error,
      size(store.bytes, 'used'),
      size(store.free, 'free'),
      some(store.damages, 'damaged'),
    ],
    AMQP: broker && [
      count(broker.connections, 'connection'),
      count(broker.consumers, 'consumer'),
      some(broker.blocked, 'blocked'),
    ],
    Memory: memory && [
      size(memory.used, 'used'),
      size(memory.limit, 'limit'),
      memory.alarm && 'alarm: publishers are blocked',
    ],
  };
  const lines = Object.entries(topics).flatMap(([label, parts]) =>
    parts === undefined ? [] : printable(`${label.padEnd(11)}${parts.filter(Boolean).join(', ')}`),
  );
  const unusual = (prefix: string, values: ViewRow | undefined, means: Readonly<Record<string, string>>) =>
    Object.entries(values ?? {})
      .filter(([name, value]) => Number(value) > 0 && !routine.includes(prefix + name))
      .map(([name, value]) => [value, prefix + name, means[name] ?? '']);
  const rows = [
    ...unusual('failures.', view.failures as ViewRow | undefined, failureMeanings()),
    ...unusual('', { ...counters, strangers: view.strangers }, meanings),
    ...unusual('memory.', { alarms: memory?.alarms }, memoryMeanings),
    ...unusual('limited.', limited, limitMeanings),
    ...unusual('transport.', transport, transportMeanings),
  ];
  return rows.length === 0 ? lines : [...lines, '', ...table(['since startup', 'counter', 'description'], rows)];
}
