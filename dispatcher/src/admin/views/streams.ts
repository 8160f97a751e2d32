import { slotOf } from '../../core/lines.js';
import { Stream } from '../../streams/stream.js';
import { array, counter, dateOf, integer, paramsText, text } from '../query/column.js';
import type { List } from '../query/list.js';

/** One row for each distinct request. */
export const streams: List<Stream> = {
  columns: {
    code: integer('Service code.', ({ code }) => code),
    service: text('Name of the service in the configuration.', ({ service }) => service.definition.name),
    params: text('Params of the request as text, or as hex after 0x.', ({ params }) => paramsText(params)),
    line: integer('Number of the stream on the wire; the view "stream" takes it.', ({ line }) => line),
    status: text('pending (not answered yet), live or stale.', ({ status }) => status),
    since: integer('When its status began, milliseconds since 1970.', ({ since }, at) => dateOf(since, at)),
    reason: text('Why it is stale, or what it waits for.', reasonOf),
    generation: integer('Number of the upstream subscription that answered last.', ({ generation }) => generation),
    subscribers: integer('Subscribers that share it.', ({ subscribers }) => subscribers),
    lanes: integer('Different filters and ways of delivery among them.', ({ laneCount }) => laneCount),
    upstreams: array('The providers that were asked, each with the state of its subscription.', ({ upstreams: all }) =>
      all.map(({ provider, state }) => ({ provider: provider.label, state })),
    ),
    messagesIn: counter('Responses of providers.', ({ messagesIn }) => messagesIn),
    messagesOut: counter('Responses for subscribers, once for each of them.', ({ messagesOut }) => messagesOut),
  },
  inCluster: (self) => ({ owner: text(OWNER, (stream) => ownerOf(stream, self)) }),
  all: ({ registry }) => registry.allStreams(),
  key: ({ line }) => line,
  place: ({ line }) => slotOf(line),
  find({ core }, key) {
    const owner = core.lines.get(key as number);
    return owner instanceof Stream && owner.line === key ? owner : undefined;
  },
};

export const OWNER = 'The node that asks the provider.';

export function ownerOf({ service: { placement: places }, code, params }: Stream, self: string): string {
  return places === undefined ? self : (places.ownerOf(code, params) ?? '');
}

function reasonOf({ status, reason, served, missing }: Stream): string {
  if (status !== 'pending') return reason;
  return served && missing !== 'NOT_PROVIDED' ? 'not answered yet' : 'no provider';
}
