import { encodeParams } from '@trunkline/proto';
import { counter, flag, integer, text } from '../../core/columns.js';
import { StreamMember } from '../../streams/delivery/member.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, invalid } from '../input.js';
import type { List } from '../query/list.js';
import { shownParams } from './shown-params.js';
import { OWNER, ownerOf, streams } from './streams.js';

export const subscriberColumns = {
  session: integer('Session ID.', ({ peer }) => peer.id),
  name: text('Session name.', ({ peer }) => peer.name),
  code: integer('Service code.', ({ code }) => code),
  params: text('Params of the request. For a command, only its user.', ({ lane }) => shownParams(lane.stream)),
  stream: integer('Line ID of the stream.', ({ lane }) => lane.stream.line),
  status: text('Status of the stream.', ({ lane }) => lane.stream.status),
  lane: integer(
    'Line ID of the lane. Subscribers in the same lane receive the same responses.',
    ({ lane }) => lane.line,
  ),
  filter: text(
    'Filter expression. Empty if the subscription is unfiltered.',
    ({ lane }) => lane.options.filter?.text ?? '',
  ),
  return: text('Name of the return handler.', ({ lane }) => lane.options.returnHandler),
  group: text(
    'Group whose members share the responses round-robin. Empty if there is no group.',
    ({ lane }) => lane.options.group,
  ),
  rate: integer(
    'Maximum responses per second and key, for the return handler "latest".',
    ({ lane }) => lane.options.rate,
  ),
  overflow: text('Overflow policy, applied when the subscriber is too slow.', ({ overflow }) => overflow),
  requests: integer(
    'Number of requests of the session that share this subscription.',
    ({ requestCount }) => requestCount,
  ),
  behind: flag('Whether the subscription has a backlog.', ({ newestEntry }) => newestEntry !== undefined),
  messages: counter(
    'Responses that passed the filter since the subscriber joined. Without a filter, all responses of the stream.',
    ({ counter, lane }) => counter?.total ?? lane.stream.messagesIn,
  ),
  lost: counter('Responses that the subscriber lost.', (member) => member.peer.lostBy(member)),
} satisfies List<StreamMember>['columns'];

const members = {
  columns: subscriberColumns,
  inCluster: (self) => ({ owner: text(OWNER, ({ lane }) => ownerOf(lane.stream, self)) }),
  // A subscriber without a filter reports the counter of its stream.
  inheritsCounters: true,
  key: (member: StreamMember) => member,
  find,
} satisfies Partial<List<StreamMember>>;

function find(_: AdminContext, key: unknown): StreamMember | undefined {
  return key instanceof StreamMember && key.index >= 0 ? key : undefined;
}

/** The subscribers of one stream. */
export const subscribersOfStream: List<StreamMember> = {
  ...members,
  *all(dispatcher, fields) {
    const stream = findStream(dispatcher, fields);
    for (const lane of stream.allLanes()) {
      for (const member of lane.members) {
        if (member.counter?.disconnected !== true && !stream.cluster?.nodes.includes(member)) yield member;
      }
    }
  },
};

/** The subscriptions of one session. */
export const subscriptionsOfSession: List<StreamMember> = {
  ...members,
  *all({ peers }, { id }) {
    const seen = new Set<object>();
    for (const subscriber of peers.get(id as number)?.requests.values() ?? []) {
      // Several requests may share one subscription, which is listed only once.
      if (!(subscriber instanceof StreamMember) || (subscriber.requestCount > 1 && seen.has(subscriber))) continue;
      if (subscriber.requestCount > 1) seen.add(subscriber);
      yield subscriber;
    }
  },
};

export const streamInputs = {
  line: {
    description: 'Line ID of the stream, as listed by the "streams" view.',
    type: 'integer',
    minimum: 1,
    maximum: 0xffff_ffff,
  },
  code: {
    description: 'Service code of the stream, as an alternative to "line".',
    type: 'integer',
    minimum: 1,
    maximum: 0xffff_ffff,
  },
  params: { description: 'Params of the stream (any JSON value), used with "code".' },
} as const satisfies Inputs;

/** @throws TrunklineError PARAMS_INVALID if the stream does not exist. */
export function findStream(dispatcher: AdminContext, { line, code, params }: Fields): Stream {
  if (line !== undefined) {
    return streams.find(dispatcher, line) ?? invalid(`stream ${String(line)} does not exist: it may have ended`);
  }
  return streamFor(dispatcher, { code, params }) ?? invalid(`no stream has the code ${code} and these params`);
}

/** @throws TrunklineError PARAMS_INVALID */
export function streamFor({ registry }: AdminContext, { code, params }: Fields): Stream | undefined {
  if (code === undefined) return invalid('specify either line, or code and params');
  const key = Array.from(encodeParams(params), (byte) => String.fromCharCode(byte)).join('');
  const service = registry.service(code as number);
  return registry.find(code as number, key) ?? (service && registry.find(code as number, service.normalize(key)));
}
