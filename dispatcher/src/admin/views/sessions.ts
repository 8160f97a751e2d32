import type { payload } from '@trunkline/proto/internal';
import { array, counter, dateOf, flag, integer, type ListColumn, text } from '../../core/columns.js';
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import { sourceColumns } from '../../sources/view.js';
import type { AdminContext } from '../context.js';
import type { List } from '../query/list.js';
import { heldRequests } from './authorization.js';
import { hangingRequests } from './hanging-requests.js';
import { slowRequests } from './slow-requests.js';

const faults: ListColumn<Peer> = {
  type: 'object',
  description: 'Number of malformed or unexpected messages, by kind.',
  value: ({ session }) => session.faults,
};

/** All connected sessions. */
export const sessions = {
  columns: {
    id: integer('Session ID, as accepted by the "kick" action.', ({ id }) => id),
    instance: integer('Identifies the session across restarts, which reuse IDs.', (peer) =>
      peer.core.instances.of(peer),
    ),
    name: text('Name that the client reported.', ({ name }) => name),
    user: text(
      "Name of the client's token or key. Empty if the client is anonymous.",
      ({ principal }) => principal.name,
    ),
    role: text('Role of the client. Empty if the client is unrestricted.', ({ principal }) => principal.role.name),
    link: text('Transport and address of the connection.', ({ session }) => session.link.label),
    since: integer('Start of the session, as Unix time in milliseconds.', ({ since }, at) => dateOf(since, at)),
    requests: integer('Number of active requests to live services.', ({ requests }) => requests.size),
    consumers: integer('Number of queue consumers.', ({ consumers }) => consumers.size),
    provider: flag('Whether the session is a provider.', ({ provider }) => provider !== undefined),
    messagesIn: counter('Messages received from the session.', ({ session }) => session.messagesIn),
    messagesOut: counter('Messages sent to the session.', ({ session }) => session.messagesOut),
    bytesIn: counter('Bytes received from the session.', ({ session }) => session.bytesIn),
    bytesOut: counter('Bytes sent to the session.', ({ session }) => session.bytesOut),
    credit: integer('Remaining flow-control credit of the session, in bytes.', ({ session }) => session.credit),
    behind: flag(
      'Whether the session has a backlog because it reads too slowly.',
      ({ waitingBytes }) => waitingBytes > 0,
    ),
    outboxBytes: integer("Size of the session's backlog, in bytes.", ({ waitingBytes }) => waitingBytes),
    heldBytes: integer(
      'Bytes for which the session applies backpressure to providers, with overflow "block".',
      ({ heldBytes }) => heldBytes,
    ),
    slow: array(
      'Requests with slow handlers: code, params, bytes held by the handlers and bytes in the outbox.',
      slowRequests,
    ),
    authorization: array(
      'Requests that wait for an authorizer, and the latest that it has refused: code, state, decision, reason and time.',
      heldRequests,
    ),
    lost: counter('Responses that the session lost.', ({ lost }) => lost),
    limited: integer('Requests rejected because the session exceeded a limit.', ({ limited }) => limited),
    faults,
  },
  all: ({ peers }) => peers.values(),
  key: ({ id }) => id,
  find: ({ peers }, key) => peers.get(key as number),
} satisfies List<Peer>;

/** Returns the session with this ID, unless `instance` is that of another one. */
export function findSession({ peers, core }: AdminContext, id: unknown, instance: unknown): Peer | undefined {
  const peer = peers.get(id as number);
  return peer !== undefined && core.instances.allows(peer, instance) ? peer : undefined;
}

export function* allProviders({ peers, statics }: AdminContext): Generator<Provider> {
  yield* statics.all();
  for (const { provider } of peers.values()) {
    if (provider !== undefined && provider.address === undefined) yield provider;
  }
}

/** All connected providers, plus static providers that are disconnected and dynamic providers that were recently lost. */
export const providers = {
  columns: {
    name: text('Name that the provider reported, or its address.', ({ label }) => label),
    kind: text(
      '"static" (listed in the configuration), "relay" (another dispatcher) or "dynamic".',
      ({ address, relay }) => (relay !== undefined ? 'relay' : address === undefined ? 'dynamic' : 'static'),
    ),
    up: flag('Whether the provider is connected.', ({ up }) => up),
    silent: flag('Whether the provider is connected but does not respond.', ({ isSilent }) => isSilent),
    starts: integer('Number of times the provider has connected.', ({ starts }) => starts),
    streams: integer('Number of streams that the provider serves.', ({ upstreams }) => upstreams.size),
    messagesIn: counter(
      'Responses and other messages received from the provider.',
      ({ session }) => session?.messagesIn ?? 0,
    ),
    probes: integer('Liveness probes sent to the provider since it first connected.', ({ probes }) => probes),
    unansweredProbes: integer('Liveness probes that timed out.', (provider) => provider.unansweredProbes),
    unanswered: integer('Requests sent to the provider that have no response yet.', ({ pacer }) => pacer.unanswered),
    waiting: integer('Requests queued for sending to the provider.', ({ pacer }) => pacer.size),
    hanging: integer(
      'Unanswered requests that are so old that they no longer count against the concurrency limit.',
      ({ pacer }) => pacer.hanging.size,
    ),
    hangingRequests: array('The first hanging requests, each with its code, params and start time.', hangingRequests),
    sources: array(
      'Built-in sources that the provider runs, each with its requests, budget, connections and last error.',
      ({ sources }, at) =>
        sources.map((row) => ({
          ...row,
          pausedUntil: sourceColumns.pausedUntil.value(row, at),
          lastErrorAt: sourceColumns.lastErrorAt.value(row, at),
        })),
    ),
  },
  *all(dispatcher) {
    yield* allProviders(dispatcher);
    yield* dispatcher.lostProviders ?? [];
  },
  key: (provider) => provider,
  find: (_, key) => key as Provider,
} satisfies List<Provider>;

/** The built-in sources that connected providers run. */
export const sources = {
  columns: sourceColumns,
  *all(dispatcher) {
    for (const provider of allProviders(dispatcher)) yield* provider.sources;
  },
  key: (source) => source,
  find: (_, key) => key as payload.SourceFigures,
} satisfies List<payload.SourceFigures>;
