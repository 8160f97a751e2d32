// The service option `"serves": "events"`: a new run of a handler misses the events before it (PROTOCOL.md §39).
import type { Upstream } from '../../providers/upstream.js';
import { hasOnlyCalls } from '../answers/call-rules.js';
import { NEW_RUN } from '../delivery/announcements.js';
import { warnOnce } from '../provider-choice.js';
import type { Stream } from '../stream.js';
import { reportLoss } from './continuity.js';

const UNDECLARED =
  'a provider\'s handler has started over, and connected subscribers get no gap for the events that it has missed: set "serves": "events" on the service, unless the handler sends them again';

/** The further upstream subscriptions with which a merged stream has opened. They do not replace an earlier run. */
const firstRuns = new WeakSet<Upstream>();

/** Called when a handler starts, before the stream's status changes. An upstream dispatcher sends the gap itself. */
export function reportNewRun(stream: Stream, upstream: Upstream): void {
  const { serves, keep, cache } = stream.service.definition;
  const mayBeEvents = serves === 'events' || (serves === undefined && keep.mode === 'ring' && cache === undefined);
  if (!mayBeEvents || upstream.servedBy !== 'handler' || firstRuns.delete(upstream)) return;
  if (stream.status === 'pending') {
    for (const other of stream.upstreams)
      if (other.state === 'queued' || other.state === 'requested') firstRuns.add(other);
  } else if (serves === 'events') {
    reportLoss(stream, 0, NEW_RUN);
    stream.source?.skipSequence();
  } else if (!hasOnlyCalls(stream)) warnOnce(stream.service, stream, UNDECLARED, { provider: upstream.provider.label });
}
