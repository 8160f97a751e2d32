import type { Peer } from '../../peers/peer.js';
import { dateOf, paramsText } from '../query/column.js';
import type { Moment } from '../query/list.js';

/** At most so many of a session are named. */
const MAX_NAMED = 10;

interface SlowRequest {
  readonly code: number;
  /** Of a live service. */
  readonly params?: string;
  /** What the handlers were not done with when the client last said so. */
  readonly heldBytes: number;
  readonly waitingBytes: number;
  /** Milliseconds since 1970. */
  readonly since: number;
}

/** The requests of a session whose handlers are behind. Those that hold most come first. */
export function slowRequests({ slow, consumers }: Peer, at: Moment): SlowRequest[] {
  const all: SlowRequest[] = [];
  for (const [{ code, params }, { port, outbox, since }] of slow?.entries() ?? []) {
    const { held: heldBytes } = port;
    all.push({ code, params: paramsText(params), heldBytes, waitingBytes: outbox.bytes, since: dateOf(since, at) });
  }
  for (const { code, flow } of consumers.values()) {
    if (flow.since === undefined) continue;
    all.push({ code, heldBytes: flow.held, waitingBytes: 0, since: dateOf(flow.since, at) });
  }
  return all.sort((one, other) => other.heldBytes - one.heldBytes).slice(0, MAX_NAMED);
}
