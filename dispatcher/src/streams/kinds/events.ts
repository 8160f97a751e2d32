import { returnsToEmptyStream } from '../delivery/joining.js';
import { replacesRun, reportRunGap } from '../status/event-runs.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/** `"serves": "events"`. A new run of the handler misses the events before it (PROTOCOL.md §39). */
export const events: StreamKind = {
  ...provided,

  runStarted(stream, upstream) {
    if (replacesRun(stream, upstream)) reportRunGap(stream);
  },

  needsGap: (joining) => returnsToEmptyStream(joining) && !joining.member.isCaller,
};
