import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import type { AdminContext } from '../context.js';
import { array, counter, dateOf, flag, integer, text } from '../query/column.js';
import type { List, ListColumn } from '../query/list.js';
import { hangingRequests } from './hanging-requests.js';
import { slowRequests } from './slow-requests.js';

const faults: ListColumn<Peer> = {
  type: 'object',
  description: 'Malformed or unexpected messages, by kind.',
  value: ({ session }) => session.faults,
};

/** Everybody who is connected. */
export const sessions: List<Peer> = {
  columns: {
    id: integer('Id of the session; "kick" takes it.', ({ id }) => id),
    name: text('What it calls itself.', ({ name }) => name),
    user: text('Name of its token or key; empty: it has none.', ({ principal }) => principal.name),
    role: text('Its role; empty: it may do everything.', ({ principal }) => principal.role.name),
    link: text('Where it came in.', ({ session }) => session.link.label),
    since: integer('When it began, milliseconds since 1970.', ({ since }, at) => dateOf(since, at)),
    requests: integer('Requests of live services that run.', ({ requests }) => requests.size),
    consumers: integer('Queues that it reads.', ({ consumers }) => consumers.size),
    provider: flag('Whether it answers requests.', ({ provider }) => provider !== undefined),
    messagesIn: counter('Messages from it.', ({ session }) => session.messagesIn),
    messagesOut: counter('Messages to it.', ({ session }) => session.messagesOut),
    bytesIn: counter('Bytes from it.', ({ session }) => session.bytesIn),
    bytesOut: counter('Bytes to it.', ({ session }) => session.bytesOut),
    credit: integer('Bytes that it takes at the moment.', ({ session }) => session.credit),
    behind: flag('Whether responses wait because it is too slow.', ({ waitingBytes }) => waitingBytes > 0),
    outboxBytes: integer('Bytes that wait for it.', ({ waitingBytes }) => waitingBytes),
    heldBytes: integer(
      'Bytes for which providers wait, as it takes them slowly with overflow "block".',
      ({ heldBytes }) => heldBytes,
    ),
    slow: array('Requests whose handlers are behind: code, params, bytes with them and in the outbox.', slowRequests),
    lost: counter('Responses that it did not get.', ({ lost }) => lost),
    limited: integer('Requests that were refused because it asks for too much.', ({ limited }) => limited),
    faults,
  },
  all: ({ peers }) => peers.values(),
  key: ({ id }) => id,
  find: ({ peers }, key) => peers.get(key as number),
};

function* allProviders({ peers, statics }: AdminContext): Generator<Provider> {
  yield* statics.all();
  for (const { provider } of peers.values()) {
    if (provider !== undefined && provider.address === undefined) yield provider;
  }
}

/** Everybody who answers requests, and the static ones that are away. */
export const providers: List<Provider> = {
  columns: {
    name: text('What it calls itself, or its address.', ({ label }) => label),
    kind: text('static (the configuration names it), relay (another dispatcher) or dynamic.', ({ address, relay }) =>
      relay !== undefined ? 'relay' : address === undefined ? 'dynamic' : 'static',
    ),
    up: flag('Whether it is connected.', ({ up }) => up),
    starts: integer('How often it connected.', ({ starts }) => starts),
    streams: integer('Streams that it answers.', ({ upstreams }) => upstreams.size),
    messagesIn: counter('Responses and other messages from it.', ({ session }) => session?.messagesIn ?? 0),
    probes: integer('Probes that it was sent since it first came, as it was silent.', ({ probes }) => probes),
    unansweredProbes: integer('Those of them that it did not answer in time.', (provider) => provider.unansweredProbes),
    unanswered: integer('Requests that it was sent and has not answered.', ({ pacer }) => pacer.unanswered),
    waiting: integer('Requests that wait their turn.', ({ pacer }) => pacer.size),
    hanging: integer(
      'Those of the unanswered ones that have waited for so long that others take their turn.',
      ({ pacer }) => pacer.hanging.size,
    ),
    hangingRequests: array('The first of them: code, params, and since when.', hangingRequests),
  },
  all: allProviders,
  key: (provider) => provider,
  find: (_, key) => key as Provider,
};
