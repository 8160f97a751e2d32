import type { QueueEntry } from '../../queues/index.js';
import { ServiceTotals } from '../../streams/service-totals.js';
import { Service } from '../../streams/services.js';
import { counter, integer, text } from '../query/column.js';
import type { List, ListColumn } from '../query/list.js';

/** One of the forwarding table: a live service, or a queue, also one that was declared at run time. */
type Entry = Service | QueueEntry;

const nothing = new ServiceTotals();
const isQueue = (entry: Entry): entry is QueueEntry => !(entry instanceof Service);
const totalsOf = (entry: Entry): ServiceTotals => (isQueue(entry) ? nothing : entry.totals);

const rangeEnd = (entry: Entry, end: 'from' | 'to'): number =>
  isQueue(entry) ? entry.declaration.code : entry.definition[end];

/** 0 is how the configuration switches something off. */
function duration(description: string, name: 'resendAfter' | 'probeAfter' | 'linger'): ListColumn<Entry> {
  return text(description, (entry) => {
    const ms = isQueue(entry) ? 0 : entry.definition[name];
    return ms === 0 ? 'off' : `${ms}ms`;
  });
}

function consumersOf({ queue }: QueueEntry): number {
  let count = 0;
  for (const { members } of queue.allGroups()) count += members.length;
  return count;
}

/** A queue has the members of a live service, so that a program reads one kind of row; its subscribers are consumers. */
export const services: List<Entry> = {
  columns: {
    from: integer('First service code.', (entry) => rangeEnd(entry, 'from')),
    to: integer('Last service code.', (entry) => rangeEnd(entry, 'to')),
    name: text('Name in the configuration.', (entry) => (isQueue(entry) ? entry.declaration : entry.definition).name),
    kind: text('live or queue.', (entry) => (isQueue(entry) ? 'queue' : 'live')),
    streams: integer('Distinct requests.', (entry) => (isQueue(entry) ? 0 : entry.streams)),
    subscribers: integer('Subscribers that share them.', (entry) =>
      isQueue(entry) ? consumersOf(entry) : entry.subscribers,
    ),
    upstreams: integer('Subscriptions at providers.', (entry) => totalsOf(entry).upstreamCount),
    withoutProvider: integer('Streams without a provider.', (entry) => (isQueue(entry) ? 0 : entry.unserved.size)),
    resendAfter: duration('Wait for an answer before a request is sent again.', 'resendAfter'),
    probeAfter: duration('Silence after which a provider is probed.', 'probeAfter'),
    linger: duration('How long a stream outlives its last subscriber.', 'linger'),
    stale: integer('Streams whose provider is silent or gone.', (entry) => totalsOf(entry).streams.stale),
    staleMs: integer('For how long streams have been stale, all of them together.', (entry, { now }) =>
      Math.round(totalsOf(entry).staleMs(now)),
    ),
    requestsShared: counter('Requests that joined a stream.', (entry) => totalsOf(entry).shared),
    requestsOpened: counter('Requests that opened one.', (entry) => totalsOf(entry).opened),
    requestsRefused: counter('Requests that were refused.', (entry) => totalsOf(entry).refused),
    messagesIn: counter('Responses of providers, or messages published.', (entry) =>
      isQueue(entry) ? entry.queue.counters.published : entry.totals.received,
    ),
    bytesIn: counter('Bytes of them.', (entry) => totalsOf(entry).receivedBytes),
    messagesOut: counter('Responses for subscribers, once for each.', (entry) => totalsOf(entry).delivered),
    bytesOut: counter('Bytes of them.', (entry) => totalsOf(entry).deliveredBytes),
    lost: counter('Responses that subscribers did not get.', (entry) =>
      isQueue(entry) ? entry.queue.counters.dropped : entry.totals.overflowed + entry.totals.forgotten,
    ),
    forgottenKeys: counter('Keys that are not kept, as there are too many.', (entry) => totalsOf(entry).forgottenKeys),
    conflated: counter('Responses replaced by newer ones of the same key.', (entry) => totalsOf(entry).conflated),
  },
  inCluster: () => ({
    fromNodes: integer('Streams that come from other nodes.', (entry) => totalsOf(entry).fromNodes),
  }),
  *all({ registry, queues }) {
    yield* registry.allServices();
    yield* queues.all();
  },
  key: (entry) => entry,
  find: (_, key) => key as Entry,
};

type SummedRow = Record<string, string | number>;

/** The services of a whole cluster. @param rows those of all nodes, as JSON */
export function summedServices(rows: readonly string[]): List<SummedRow> {
  const names = Object.keys(services.columns);
  const added = names.filter((name) => services.columns[name]!.type === 'integer' && name !== 'from' && name !== 'to');
  const sums = new Map<string, SummedRow>();
  for (const item of rows) {
    const row = JSON.parse(item) as SummedRow;
    row.streams = Number(row.streams) - Number(row.fromNodes);
    const sum = sums.get(`${row.from} ${row.to}`);
    if (sum === undefined) sums.set(`${row.from} ${row.to}`, row);
    else for (const name of added) sum[name] = Number(sum[name]) + Number(row[name]);
  }
  const columns = names.map(
    (name) => [name, { ...services.columns[name]!, value: (row: SummedRow) => row[name] }] as const,
  );
  return {
    columns: Object.fromEntries(columns),
    all: () => sums.values(),
    key: (row) => row,
    find: (_, key) => key as SummedRow,
  };
}
