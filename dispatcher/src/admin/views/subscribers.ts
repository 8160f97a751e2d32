import { encodeParams } from '@trunkline/proto';
import { StreamMember } from '../../streams/member.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, invalid } from '../input.js';
import { counter, flag, integer, paramsText, text } from '../query/column.js';
import type { List } from '../query/list.js';
import { OWNER, ownerOf, streams } from './streams.js';

const columns: List<StreamMember>['columns'] = {
  session: integer('Id of the session.', ({ peer }) => peer.id),
  name: text('Name of the session.', ({ peer }) => peer.name),
  code: integer('Service code.', ({ code }) => code),
  params: text('Params of the request.', ({ lane }) => paramsText(lane.stream.params)),
  stream: integer('Line of the stream.', ({ lane }) => lane.stream.line),
  status: text('Status of the stream.', ({ lane }) => lane.stream.status),
  lane: integer('Number of the lane: subscribers with the same one get the same copies.', ({ lane }) => lane.line),
  filter: text('What it lets through; empty: everything.', ({ lane }) => lane.options.filter?.text ?? ''),
  return: text('Return handler.', ({ lane }) => lane.options.returnHandler),
  group: text('Group whose members take turns; empty: none.', ({ lane }) => lane.options.group),
  rate: integer('Responses a second and key, for "latest".', ({ lane }) => lane.options.rate),
  overflow: text('What happens when it is too slow.', ({ overflow }) => overflow),
  requests: integer('Requests of the session that it is for.', ({ requestCount }) => requestCount),
  behind: flag('Whether responses wait for it.', ({ newestEntry }) => newestEntry !== undefined),
  messages: counter(
    'Responses that its filter let through since it joined; without a filter those of the stream.',
    ({ counter, lane }) => counter?.total ?? lane.stream.messagesIn,
  ),
  lost: counter('Responses that it did not get.', (member) => member.peer.lostBy(member)),
};

const members = {
  columns,
  inCluster: (self) => ({ owner: text(OWNER, ({ lane }) => ownerOf(lane.stream, self)) }),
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
      // several requests may be for one
      if (!(subscriber instanceof StreamMember) || (subscriber.requestCount > 1 && seen.has(subscriber))) continue;
      if (subscriber.requestCount > 1) seen.add(subscriber);
      yield subscriber;
    }
  },
};

export const streamInputs = {
  line: { description: 'Its "line" in the view "streams".', type: 'integer', minimum: 1, maximum: 0xffff_ffff },
  code: { description: 'Its service code, instead of "line".', type: 'integer', minimum: 1, maximum: 0xffff_ffff },
  params: { description: 'Its params, with "code": any JSON value.' },
} as const satisfies Inputs;

/** @throws TrunklineError PARAMS_INVALID: there is none */
export function findStream(dispatcher: AdminContext, { line, code, params }: Fields): Stream {
  if (line !== undefined) {
    return streams.find(dispatcher, line) ?? invalid(`there is no stream ${String(line)}: it may have ended`);
  }
  return streamFor(dispatcher, { code, params }) ?? invalid(`nobody subscribes to ${code} with these params`);
}

/** @throws TrunklineError PARAMS_INVALID */
export function streamFor({ registry }: AdminContext, { code, params }: Fields): Stream | undefined {
  if (code === undefined) return invalid('line is left out, or code and params');
  const key = Array.from(encodeParams(params), (byte) => String.fromCharCode(byte)).join('');
  return registry.find(code as number, key);
}
