import { dateOf, type Moment } from '../../core/columns.js';
import type { Peer } from '../../peers/peer.js';
import { StreamMember } from '../../streams/delivery/member.js';
import { shownParams } from './shown-params.js';

/** Maximum number of slow requests listed per session. */
const MAX_NAMED = 10;

export interface SlowRequest {
  readonly code: number;
  /** Params of the request. Undefined for a queue consumer. */
  readonly params?: string;
  /** Bytes received by the client but not yet processed by its handlers, as last reported by the client. */
  readonly heldBytes: number;
  readonly waitingBytes: number;
  /** Time the request became slow, as Unix time in milliseconds. */
  readonly since: number;
}

/** Lists the requests of a session that have slow handlers, ordered by unprocessed bytes, largest first. */
export function slowRequests({ slow, consumers }: Peer, at: Moment): SlowRequest[] {
  const all: SlowRequest[] = [];
  for (const [subscriber, { port, outbox, since }] of slow?.entries() ?? []) {
    const { held: heldBytes } = port;
    const { code } = subscriber;
    const named = subscriber instanceof StreamMember && { params: shownParams(subscriber.lane.stream) };
    all.push({ code, ...named, heldBytes, waitingBytes: outbox.bytes, since: dateOf(since, at) });
  }
  for (const { code, flow } of consumers.values()) {
    if (flow.since === undefined) continue;
    all.push({ code, heldBytes: flow.held, waitingBytes: 0, since: dateOf(flow.since, at) });
  }
  return all.sort((one, other) => other.heldBytes - one.heldBytes).slice(0, MAX_NAMED);
}
