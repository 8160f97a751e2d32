import { declaresEvents } from '../../routing/service.js';
import { hasOnlyDirectCallers } from '../answers/call-rules.js';
import { returnsToEmptyStream } from '../delivery/joining.js';
import { expectFirstEvent, replacesRun, reportOutageGap, reportRunGap } from '../status/event-runs.js';
import type { Stream } from '../stream.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

const isDeclared = ({ service }: Stream): boolean => declaresEvents(service.definition);

/** An undeclared call has no events to miss. */
const mayMissEvents = (stream: Stream): boolean => isDeclared(stream) || !hasOnlyDirectCallers(stream);

/** The default kind. A handler misses the events before its run and during an outage (PROTOCOL.md §39). */
export const events: StreamKind = {
  ...provided,

  runStarted(stream, upstream) {
    if (replacesRun(stream, upstream)) {
      if (mayMissEvents(stream)) reportRunGap(stream);
    }
    // Without the declaration, the stream may be finite, and then misses nothing before its first response.
    else if (isDeclared(stream) && upstream.servedBy === 'handler') expectFirstEvent(stream);
  },

  outageEnded(stream, upstream) {
    // A source knows whether its feed catches up, and reports its own gaps.
    if (upstream.servedBy === 'handler' && mayMissEvents(stream)) reportOutageGap(stream, upstream);
  },

  /** The provider may never return, so the gap cannot wait for its next run. */
  partLost(stream, upstream) {
    if (upstream.servedBy === 'handler' && mayMissEvents(stream)) reportOutageGap(stream, upstream);
  },

  retriesExceptions: (stream) => isDeclared(stream) || provided.retriesExceptions(stream),

  needsGap: (joining) => returnsToEmptyStream(joining) && !joining.member.isCaller,
};
