// Tells the provider and the operator why a value or table is still awaited after `loadWait` (PROTOCOL.md §31.3). A slow
// load looks the same as a handler that will never report its state, so nothing fails.
import { NO_SERVICE, payload, type Session, Type } from '@trunkline/proto/internal';
import { LOAD_WAIT } from '../../options/tables/streams.js';
import type { Upstream } from '../../providers/upstream.js';
import { hasCall, servesCalls } from '../answers/call-rules.js';
import { warnOnce } from '../provider-choice.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';

/** The start of both explanations. With their ends, they fit into the 256 characters of a reason. */
export const OVERDUE = 'the handler has not ';
const SET_LOAD_WAIT = 'set "loadWait" to "0s" if it sends only changes, or above its load time';
const NO_VALUE = `${OVERDUE}sent the current value: send it at the start of every call, or confirm it with a later live(); ${SET_LOAD_WAIT}`;
const NO_ROWS = `${OVERDUE}completed its table: call replace(), or with provide call loaded() (Python: yield SnapshotEnd()), even without rows; ${SET_LOAD_WAIT}`;
const NO_RESULT = `${OVERDUE}finished the first run of its query: make it faster, or set "loadWait" above its duration`;
export const SILENT_SOURCE =
  'the source has not sent the current value since it connected or lost a message: set "loadWait" to "0s" if it sends only changes';
export const SILENT_ROWS =
  'the source has not sent every row again since it reconnected or lost a message: if it omits deleted rows, declare its "snapshot"; set "loadWait" to "0s" if it sends only changes, or "keep" to "none" if it sends events';
export const LOST_ROWS = 'the source has lost a message, and waits for its feed to send the rows again';

const notified = new WeakMap<Session, WeakSet<Service>>();

export const loadWaitOf = ({ definition }: Stream): number => definition.loadWait ?? LOAD_WAIT;

export function waitingReason({ completeness, isTable }: Stream): string {
  const { obstacle, hasLoss } = completeness!;
  return (
    obstacle || `waiting for the current ${isTable ? 'rows' : 'value'}${hasLoss ? ' after responses were lost' : ''}`
  );
}

export const overdueReason = ({ isTable, freshness }: Stream): string =>
  freshness === undefined ? (isTable ? NO_ROWS : NO_VALUE) : NO_RESULT;

/** Whether the handler may be working on an answer, which takes as long as it takes. `keep` in `defaults` covers calls too. */
export const mayBeSlowCall = (stream: Stream): boolean =>
  servesCalls(stream) || (!stream.completeness!.wasComplete && !stream.isTable && hasCall(stream));

/** Logs the reason once per service, here and at each provider. */
export function reportOverdue(stream: Stream, { provider, servedBy }: Upstream, reason = overdueReason(stream)): void {
  const { service } = stream;
  const { session, label } = provider;
  service.totals.hasOverdueState = true;
  warnOnce(service, stream, reason, { handler: undefined, provider: label });
  if (servedBy !== 'handler' || session?.peerHas('overdue') !== true) return;
  const services = notified.get(session) ?? new WeakSet();
  if (services.has(service)) return;
  notified.set(session, services.add(service));
  const { from, to } = service.definition;
  const message = `service ${from === to ? from : `${from}-${to}`}: ${reason}`;
  session.send(
    { type: Type.NOTICE, code: NO_SERVICE },
    payload.notice.encode({ code: 'TIMEOUT', ranges: [from, to], message }),
  );
}
