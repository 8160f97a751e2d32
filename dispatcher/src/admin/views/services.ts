import {
  type ColumnMetric,
  type Columns,
  counter,
  dateOf,
  integer,
  type ListColumn,
  text,
} from '../../core/columns.js';
import type { QueueEntry } from '../../queues/index.js';
import type { ServiceDefinition } from '../../routing/service.js';
import { errorPercentOf, latencyOf, type RequestCounts } from '../../streams/outcomes/last-minute.js';
import { ServiceTotals } from '../../streams/service-totals.js';
import { Service } from '../../streams/services.js';
import type { List } from '../query/list.js';

/** An entry of the forwarding table: a live service or a queue, including queues declared at run time. */
type Entry = Service | QueueEntry;

const nothing = new ServiceTotals();
const isQueue = (entry: Entry): entry is QueueEntry => !(entry instanceof Service);
const totalsOf = (entry: Entry): ServiceTotals => (isQueue(entry) ? nothing : entry.totals);

const rangeEnd = (entry: Entry, end: 'from' | 'to'): number =>
  isQueue(entry) ? entry.declaration.code : entry.definition[end];

/** The codes of a relayed range can inherit different options, so a range shows its own. */
function definitionOf(service: Service): ServiceDefinition {
  const { from, to } = service.definition;
  return from === to ? service.definitionOf(from) : service.definition;
}

/** Defines a column for a duration option. A duration of 0 is shown as "off". */
function duration(description: string, name: 'resendAfter' | 'probeAfter' | 'linger' | 'cache'): ListColumn<Entry> {
  return text(description, (entry) => {
    const ms = isQueue(entry) ? 0 : (definitionOf(entry)[name] ?? 0);
    return ms === 0 ? 'off' : `${ms}ms`;
  });
}

/** Defines a column for the requests of the last minute. */
const recent = (description: string, value: (counts: RequestCounts) => number) =>
  integer<Entry>(description, (entry, { now }) => value(totalsOf(entry).outcomes.lastMinute.sum(now)));

const requests = (result: string): ColumnMetric => ({
  counter: 'requests_total',
  label: ['result', result],
  help: 'Subscriber requests, by result: shared (joined an existing stream), opened (started a new stream) or refused.',
});

function consumersOf({ queue }: QueueEntry): number {
  let count = 0;
  for (const { members } of queue.allGroups()) count += members.length;
  return count;
}

/**
 * Live services and queues. Both use the same columns, and a queue's consumers count as its subscribers. The
 * metrics cover only live services.
 */
export const services = {
  columns: {
    code: integer('Service code, or the first code of a range.', (entry) => rangeEnd(entry, 'from')),
    from: integer('First service code of the range.', (entry) => rangeEnd(entry, 'from')),
    to: integer('Last service code of the range.', (entry) => rangeEnd(entry, 'to')),
    name: text(
      'Display name of the service or queue.',
      (entry) => (isQueue(entry) ? entry.declaration : entry.definition).name,
    ),
    kind: text('"live" or "queue".', (entry) => (isQueue(entry) ? 'queue' : 'live')),
    serves: text('"calls", "events" or "commands", if the service declares it.', (entry) =>
      isQueue(entry) ? '' : (entry.definition.serves ?? ''),
    ),
    streams: integer('Number of streams (distinct requests).', (entry) => (isQueue(entry) ? 0 : entry.streams)),
    subscribers: integer(
      'Number of subscribers, or of consumers for a queue.',
      (entry) => (isQueue(entry) ? consumersOf(entry) : entry.subscribers),
      { gauge: 'subscribers', help: 'Number of subscribers of the service.' },
    ),
    upstreams: integer('Number of upstream subscriptions to providers.', (entry) => totalsOf(entry).upstreamCount),
    withoutProvider: integer(
      'Number of streams without a provider.',
      (entry) => (isQueue(entry) ? 0 : entry.unserved.size),
      { gauge: 'streams_without_provider' },
    ),
    resendAfter: duration('Time to wait for a response before a request is resent.', 'resendAfter'),
    probeAfter: duration('Idle time after which a provider is probed.', 'probeAfter'),
    linger: duration('Time a stream stays open after its last subscriber leaves.', 'linger'),
    cache: duration('Time for which a completed answer is cached.', 'cache'),
    cachedAnswers: integer('Number of cached answers.', (entry) => (isQueue(entry) ? 0 : (entry.answers?.size ?? 0))),
    stale: integer(
      'Number of streams whose provider is unresponsive or disconnected.',
      (entry) => totalsOf(entry).streams.stale,
    ),
    staleMs: integer(
      'Total time that streams have been stale, summed over all streams, in milliseconds.',
      (entry, { now }) => Math.round(totalsOf(entry).staleMs(now)),
      {
        counter: 'stale_seconds_total',
        help: 'Time that streams have been stale, summed over all streams, in seconds.',
        divisor: 1000,
      },
    ),
    requestsShared: counter(
      'Requests that joined an existing stream.',
      (entry) => totalsOf(entry).shared,
      requests('shared'),
    ),
    requestsOpened: counter(
      'Requests that opened a new stream.',
      (entry) => totalsOf(entry).opened,
      requests('opened'),
    ),
    requestsRefused: counter('Requests that were rejected.', (entry) => totalsOf(entry).refused, requests('refused')),
    requestsAnswered: counter('Requests that were answered.', (entry) => totalsOf(entry).outcomes.answered),
    requestsFailed: counter(
      'Requests that the dispatcher or the provider ended with an error.',
      (entry) => totalsOf(entry).outcomes.failed,
    ),
    requestsUnanswered: counter(
      'Requests whose caller gave up waiting.',
      (entry) => totalsOf(entry).outcomes.unanswered,
    ),
    commandsNotStarted: counter(
      'Commands that ended before a handler started.',
      (entry) => totalsOf(entry).commands.not_started,
    ),
    commandsUnknown: counter(
      'Commands that started and have no known outcome.',
      (entry) => totalsOf(entry).commands.unknown,
    ),
    queryRuns: counter(
      'Completed runs of queries, without safety reruns.',
      (entry) => totalsOf(entry).queryRuns.count - totalsOf(entry).queryRuns.safety,
    ),
    safetyReruns: counter(
      'Completed runs of queries that only their interval has caused.',
      (entry) => totalsOf(entry).queryRuns.safety,
    ),
    queryRunMs: counter('Total duration of both kinds of runs, in milliseconds.', (entry) =>
      Math.round(totalsOf(entry).queryRuns.ms),
    ),
    lastError: text('Error code of the last failed request.', (entry) => totalsOf(entry).outcomes.lastError),
    lastErrorAt: integer('Time of that error, as Unix time in milliseconds, or 0.', (entry, at) => {
      const { lastErrorAt } = totalsOf(entry).outcomes;
      return lastErrorAt === undefined ? 0 : dateOf(lastErrorAt, at);
    }),
    recentRequests: recent('Answered, failed and unanswered requests of the last minute.', (counts) => counts.requests),
    recentErrors: recent('Failed and unanswered requests of the last minute.', (counts) => counts.errors),
    errorPercent: recent('"recentErrors" as a percentage of "recentRequests", rounded up.', errorPercentOf),
    recentResponses: recent('Requests that got their first response in the last minute.', (counts) => counts.responses),
    latencyMs: recent(
      'Mean time to the first response in the last minute, in milliseconds. It is 0 if "recentResponses" is 0.',
      latencyOf,
    ),
    retainedBytes: integer(
      'Memory that the retained responses of the service take, in bytes.',
      (entry) => totalsOf(entry).retainedBytes,
      { gauge: 'retained_bytes' },
    ),
    messagesIn: counter(
      'Responses received from providers, or messages published to the queue.',
      (entry) => (isQueue(entry) ? entry.queue.counters.published : entry.totals.received),
      { counter: 'responses_received_total', help: 'Responses received from providers.' },
    ),
    bytesIn: counter('Bytes received from providers.', (entry) => totalsOf(entry).receivedBytes, {
      counter: 'response_bytes_received_total',
    }),
    messagesOut: counter(
      'Responses delivered to subscribers, counted once per subscriber, or deliveries to the consumers of the queue. Includes responses that are lost later.',
      (entry) => (isQueue(entry) ? entry.queue.counters.delivered : entry.totals.delivered),
      {
        counter: 'responses_delivered_total',
        help: 'Responses delivered to subscribers, counted once per subscriber. Includes responses that are lost later.',
      },
    ),
    bytesOut: counter('Bytes delivered to subscribers.', (entry) => totalsOf(entry).deliveredBytes, {
      counter: 'response_bytes_delivered_total',
    }),
    lost: counter('Responses that subscribers lost, or messages that the queue dropped.', (entry) =>
      isQueue(entry) ? entry.queue.counters.dropped : entry.totals.overflowed + entry.totals.forgotten,
    ),
    forgottenKeys: counter(
      'Keys omitted from snapshots because the key limit was reached.',
      (entry) => totalsOf(entry).forgottenKeys,
    ),
    conflated: counter(
      'Responses replaced by a newer response with the same key.',
      (entry) => totalsOf(entry).conflated,
      { counter: 'responses_conflated_total' },
    ),
  },
  inCluster: () => ({
    fromNodes: integer('Number of streams received from other nodes.', (entry) => totalsOf(entry).fromNodes),
    staleFromNodes: integer('Number of those streams that are stale.', (entry) => totalsOf(entry).staleFromNodes),
  }),
  *all({ registry, queues }) {
    yield* registry.allServices();
    yield* queues.all();
  },
  // A reload can replace an entry and keep its counters.
  inheritsCounters: true,
  key: (entry) => entry,
  find: (_, key) => key as Entry,
} satisfies List<Entry>;

type SummedRow = Record<string, string | number>;

/**
 * Sums the service rows of all nodes.
 * @param rows The rows of all nodes, each serialized as JSON.
 */
export function summedServices(rows: readonly string[]): List<SummedRow> {
  const own: Columns<Entry> = services.columns;
  const names = Object.keys(own);
  const added = names.filter(
    (name) => own[name]!.type === 'integer' && !['code', 'from', 'to', 'lastErrorAt'].includes(name),
  );
  const blank = Object.fromEntries(names.map((name) => [name, own[name]!.type === 'integer' ? 0 : '']));
  const sums = new Map<string, SummedRow>();
  for (const item of rows) {
    // A node of an earlier minor version lacks the fields that were added since.
    const row: SummedRow = { ...blank, ...JSON.parse(item) };
    row.code = row.from!;
    row.streams = Number(row.streams) - Number(row.fromNodes);
    row.stale = Number(row.stale) - Number(row.staleFromNodes);
    row.waitedMs = Number(row.latencyMs) * Number(row.recentResponses);
    const sum = sums.get(`${row.from} ${row.to}`);
    if (sum === undefined) sums.set(`${row.from} ${row.to}`, row);
    else {
      for (const name of [...added, 'waitedMs']) sum[name] = Number(sum[name]) + Number(row[name]);
      sum.errorPercent = errorPercentOf({ errors: Number(sum.recentErrors), requests: Number(sum.recentRequests) });
      sum.latencyMs = latencyOf({ waitedMs: Number(sum.waitedMs), responses: Number(sum.recentResponses) });
      const isLater = sum.lastError === '' || Number(row.lastErrorAt) > Number(sum.lastErrorAt);
      if (row.lastError !== '' && isLater)
        Object.assign(sum, { lastError: row.lastError, lastErrorAt: row.lastErrorAt });
    }
  }
  const columns = names.map((name) => [name, { ...own[name]!, value: (row: SummedRow) => row[name] }] as const);
  return {
    columns: Object.fromEntries(columns),
    all: () => sums.values(),
    key: (row) => row,
    find: (_, key) => key as SummedRow,
  };
}
