import { array, counter, dateOf, integer, text } from '../../core/columns.js';
import { slotOf } from '../../core/lines.js';
import { overdueOf } from '../../streams/status/notices.js';
import { Stream } from '../../streams/stream.js';
import type { List } from '../query/list.js';
import { shownParams } from './shown-params.js';

/** All streams, one per distinct combination of service code and params. */
export const streams = {
  columns: {
    code: integer('Service code.', ({ code }) => code),
    service: text('Display name of the service.', ({ service }) => service.definition.name),
    params: text(
      'Params of the request as text, or as hex with the prefix 0x. For a command, only its user.',
      shownParams,
    ),
    line: integer('Line ID of the stream, as accepted by the "stream" view.', ({ line }) => line),
    status: text('"pending" (no response yet), "live" or "stale".', ({ status }) => status),
    since: integer('Time of the last status change, as Unix time in milliseconds.', ({ since }, at) =>
      dateOf(since, at),
    ),
    reason: text('Reason why the stream is stale, pending or still loading.', reasonOf),
    generation: integer(
      'Generation number of the upstream subscription that responded last.',
      ({ generation }) => generation,
    ),
    subscribers: integer('Number of subscribers.', ({ subscribers }) => subscribers),
    lanes: integer(
      'Number of lanes (groups of subscribers with the same filter and delivery options).',
      ({ laneCount }) => laneCount,
    ),
    upstreams: array(
      'Upstream subscriptions of the stream, each with its provider and state.',
      ({ upstreams: all, isPushed }) =>
        isPushed
          ? [{ provider: 'HTTP posts', state: 'live' as const }]
          : all.map(({ provider, state }) => ({ provider: provider.label, state })),
    ),
    messagesIn: counter('Responses received from providers.', ({ messagesIn }) => messagesIn),
    messagesOut: counter(
      'Responses delivered to subscribers, counted once per subscriber.',
      ({ messagesOut }) => messagesOut,
    ),
    queryRuns: counter('Completed runs of the query, without safety reruns.', ({ freshness }) => freshness?.runs ?? 0),
    safetyReruns: counter(
      'Completed runs that only the interval of the query has caused.',
      ({ freshness }) => freshness?.safetyReruns ?? 0,
    ),
    lastRunMs: integer('Duration of the last run, in milliseconds, rounded up.', ({ freshness }) =>
      Math.ceil(freshness?.lastRunMs ?? 0),
    ),
  },
  inCluster: (self) => ({ owner: text(OWNER, (stream) => ownerOf(stream, self)) }),
  all: ({ registry }) => registry.allStreams(),
  key: ({ line }) => line,
  place: ({ line }) => slotOf(line),
  find({ core }, key) {
    const owner = core.lines.get(key as number);
    return owner instanceof Stream && owner.line === key ? owner : undefined;
  },
} satisfies List<Stream>;

export const OWNER = 'Node that holds the upstream subscription.';

export function ownerOf({ service: { placement: places }, code, params }: Stream, self: string): string {
  return places === undefined ? self : (places.ownerOf(code, params) ?? '');
}

function reasonOf(stream: Stream): string {
  const { status, reason, served, missing, completeness } = stream;
  if (status !== 'pending') return reason || (completeness?.obstacle ?? '');
  const overdue = overdueOf(stream);
  if (overdue !== undefined) return overdue;
  if (stream.run?.isWaiting && missing !== 'NOT_PROVIDED') return 'waiting for the previous run of its request';
  return served && missing !== 'NOT_PROVIDED' ? 'not answered yet' : 'no provider';
}
