import type { Group, QueueEntry } from '../../queues/index.js';
import { array, counter, integer, text } from '../query/column.js';
import type { List, ListColumn } from '../query/list.js';

/** A queue, and what has to be read for its row. */
interface QueueRow {
  readonly entry: QueueEntry;
  /** When its oldest message was stored, in the time of the queues. */
  oldest: number | undefined;
}

const options: ListColumn<QueueRow> = {
  type: 'object',
  description: 'Its options, as in the configuration.',
  value: ({ entry }) => entry.declaration.options,
};

/** The queues and their groups. */
export const queues: List<QueueRow> = {
  columns: {
    code: integer('Service code.', ({ entry }) => entry.declaration.code),
    name: text('Name in the configuration.', ({ entry }) => entry.declaration.name),
    vhost: text(
      'Virtual host in which AMQP clients find it; empty: none.',
      (row) => row.entry.declaration.amqp?.vhost ?? '',
    ),
    amqpName: text('Name that AMQP clients find it by.', ({ entry }) => entry.declaration.amqp?.name ?? ''),
    id: integer('Number in the store.', ({ entry }) => entry.queue.id),
    declaredBy: text(
      'configuration, or admin for one that was declared at run time.',
      ({ entry }) => entry.declaration.by,
    ),
    storage: text('disk or memory.', ({ entry }) => entry.declaration.options.storage),
    messages: integer('Messages that it holds.', ({ entry }) => entry.queue.depth),
    bytes: integer('Bytes of them.', ({ entry }) => entry.queue.bytes),
    first: integer('Sequence of the oldest message.', ({ entry }) => entry.queue.floor + 1),
    last: integer('Sequence of the newest.', ({ entry }) => entry.queue.last),
    oldestAgeMs: integer('Age of the oldest message.', ({ entry, oldest }) =>
      oldest === undefined ? 0 : Math.max(0, entry.queue.time() - oldest),
    ),
    published: counter('Messages that were stored since the start.', ({ entry }) => entry.queue.counters.published),
    dropped: counter('Messages that were dropped since the start.', ({ entry }) => entry.queue.counters.dropped),
    groups: array('Groups with their position, and what waits and is in flight.', ({ entry }) =>
      [...entry.queue.groups.values()].map(groupView),
    ),
    privateConsumers: integer('Consumers without a group.', ({ entry }) => entry.queue.privateGroups.size),
    options,
  },
  *all(dispatcher) {
    for (const entry of dispatcher.queues.all()) yield { entry, oldest: undefined };
  },
  key: ({ entry }) => entry.declaration.code,
  find(dispatcher, key) {
    const entry = dispatcher.queues.entry(key as number);
    return entry && { entry, oldest: undefined };
  },
  slow: ['oldestAgeMs'],
  async read(row) {
    row.oldest = await row.entry.queue.chunks.oldest().catch(() => undefined);
  },
};

function groupView(group: Group): object {
  const { name, position, waitingCount, inFlightCount, members, paused, filter } = group;
  const { redelivered, deadLettered, expired } = group;
  return {
    name,
    position,
    waiting: waitingCount,
    outstanding: inFlightCount,
    online: members.length > 0,
    paused,
    members: members.map(({ window, inFlight, delivered, acked }) => ({
      window,
      outstanding: inFlight.size,
      delivered,
      acked,
    })),
    filter: filter?.text ?? '',
    redelivered,
    deadLettered,
    expired,
  };
}
