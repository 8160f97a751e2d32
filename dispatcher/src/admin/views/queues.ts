import { array, counter, flag, integer, type ListColumn, text } from '../../core/columns.js';
import type { Instances } from '../../core/instances.js';
import { deadLetterCodeOf, originCodeOf } from '../../options/dead-letter-codes.js';
import { idleReason } from '../../queues/groups/idle-reason.js';
import type { Group, Member, QueueEntry } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import type { List } from '../query/list.js';

/** A queue, plus the values of its row that must be loaded from the store. */
interface LoadedQueue {
  readonly entry: QueueEntry;
  readonly instances: Instances;
  readonly memory: { readonly maxMessage: number };
  /** The queue's automatic dead letter queue, if it exists. */
  readonly automatic: QueueEntry | undefined;
  /** Time the oldest message was stored, on the queue's clock. */
  oldest: number | undefined;
}

const options: ListColumn<LoadedQueue> = {
  type: 'object',
  description: 'Queue options, in the format of the configuration file.',
  value: ({ entry }) => entry.declaration.options,
};

/** The queues and their consumer groups. */
export const queues = {
  columns: {
    code: integer('Service code.', ({ entry }) => entry.declaration.code),
    name: text('Display name of the queue.', ({ entry }) => entry.declaration.name),
    vhost: text(
      'AMQP virtual host of the queue. Empty if the queue is not visible to AMQP clients.',
      (row) => row.entry.declaration.amqp?.vhost ?? '',
    ),
    amqpName: text('Name of the queue for AMQP clients.', ({ entry }) => entry.declaration.amqp?.name ?? ''),
    id: integer('ID of the queue in the store.', ({ entry }) => entry.queue.id),
    instance: integer(
      'Changes when the queue is declared again, or after a restart or takeover.',
      ({ entry, instances }) => instances.of(entry.queue),
    ),
    declaredBy: text(
      '"configuration", "admin" or "amqp" if the queue was declared at run time, or "dispatcher" for an automatic dead letter queue.',
      ({ entry }) => entry.declaration.by,
    ),
    deadLetterQueue: integer(
      'Code of the queue that "deadLetter" names, or else of the automatic dead letter queue once it exists. Otherwise 0.',
      ({ entry, automatic }) => deadLetterCodeOf(entry.declaration.options) || (automatic?.declaration.code ?? 0),
    ),
    origin: integer(
      'For an automatic dead letter queue, the code of the queue that it belongs to. Otherwise 0.',
      ({ entry: { declaration } }) => (declaration.by === 'dispatcher' ? originCodeOf(declaration.code) : 0),
    ),
    orphaned: flag('Whether the queue is stored, but no longer configured on this node.', ({ entry }) => !entry.served),
    storage: text('"disk" or "memory".', ({ entry }) => entry.declaration.options.storage),
    messages: integer('Number of messages in the queue.', ({ entry }) => entry.queue.depth),
    bytes: integer('Size of the messages in the queue, in bytes.', ({ entry }) => entry.queue.bytes),
    first: integer('Sequence number of the oldest message.', ({ entry }) => entry.queue.floor + 1),
    last: integer('Sequence number of the newest message.', ({ entry }) => entry.queue.last),
    oldestAgeMs: integer('Age of the oldest message, in milliseconds.', ({ entry, oldest }) =>
      oldest === undefined ? 0 : Math.max(0, entry.queue.time() - oldest),
    ),
    published: counter('Messages stored since startup.', ({ entry }) => entry.queue.counters.published),
    delivered: counter('Deliveries to consumers since startup.', ({ entry }) => entry.queue.counters.delivered),
    acknowledged: counter('Messages acknowledged since startup.', ({ entry }) => entry.queue.counters.acknowledged),
    rejected: counter('Publishes rejected since startup.', ({ entry }) => entry.queue.counters.rejected),
    dropped: counter('Messages dropped since startup.', ({ entry }) => entry.queue.counters.dropped),
    groups: array(
      'Consumer groups, each with its position, backlog and unacknowledged messages.',
      ({ entry, instances }) => [...entry.queue.groups.values()].map((group) => groupView(group, instances)),
    ),
    privateConsumers: integer('Number of consumers without a group.', ({ entry }) => entry.queue.privateGroups.size),
    maxMessageBytes: integer(
      'The option "maxMessage", or the smaller size that memory.limit allows.',
      ({ entry, memory }) => Math.min(entry.declaration.options.maxMessage, memory.maxMessage),
    ),
    options,
  },
  *all(dispatcher) {
    for (const entry of dispatcher.queues.allStored()) yield loaded(dispatcher, entry);
  },
  key: ({ entry }) => entry.declaration.code,
  find(dispatcher, key) {
    const entry = dispatcher.queues.stored(key as number);
    return entry && loaded(dispatcher, entry);
  },
  slow: ['oldestAgeMs'],
  async read(row) {
    row.oldest = await row.entry.queue.chunks.oldest().catch(() => undefined);
  },
} satisfies List<LoadedQueue>;

function loaded({ core, queues }: AdminContext, entry: QueueEntry): LoadedQueue {
  const { memory, instances } = core;
  return { entry, memory, instances, automatic: queues.automaticOf(entry.declaration.code), oldest: undefined };
}

function groupView(group: Group, instances: Instances) {
  const { name, position, waitingCount, inFlightCount, members, paused, filter } = group;
  const { redelivered, deadLettered, expired, prefetchedCount: prefetched } = group;
  const blockedKey = group.keyOrder?.longestBlocked;
  return {
    name,
    instance: instances.of(group),
    position,
    waiting: waitingCount,
    outstanding: inFlightCount,
    ...(prefetched > 0 && { prefetched }),
    delayed: group.states.delayedCount,
    ...(group.keyOrder !== undefined && { held: group.states.heldCount }),
    ...(blockedKey !== undefined && { blockedKey }),
    failing: group.states.failingCount,
    online: members.length > 0,
    paused,
    members: members.map(memberView),
    filter: filter?.text ?? '',
    redelivered,
    deadLettered,
    expired,
  };
}

function memberView(member: Member) {
  const { window, inFlight, delivered, acked } = member;
  const idle = idleReason(member);
  return { window, outstanding: inFlight.size, delivered, acked, ...(idle !== undefined && { idle }) };
}
