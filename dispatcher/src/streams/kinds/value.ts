import { isReadAsCall } from '../answers/call-rules.js';
import { returnsToEmptyStream } from '../delivery/joining.js';
import { awaitState, expectsState, mayHoldState } from '../status/state-wait.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/**
 * `"keep": "last"`. A new run sends the value again and a late subscriber gets the retained one, so neither is a gap.
 * Whoever holds the value of an earlier run is stale until then. A feed that has `keep` only by default may
 * send events instead, and so follows the rules of both.
 */
export const value: StreamKind = {
  ...provided,

  retainsEvents: (stream) => !stream.kind.holdsState(stream) && !isReadAsCall(stream) && stream.answerLog === undefined,

  runStarted(stream, upstream) {
    // A feed of events may be quiet for long. The readers of a value that the stream has never had wait on their own.
    if (stream.hasBegun || !stream.kind.retainsEvents(stream)) awaitState(stream, upstream);
  },

  needsGap(joining) {
    const { member, start } = joining;
    const { stream } = member.lane;
    return returnsToEmptyStream(joining) && !member.isCaller && !start.state && stream.kind.retainsEvents(stream);
  },

  holdsState: ({ state, service }) => state.isRelayedState ?? service.definition.isFeed !== true,

  outdatesReader(joining) {
    const { stream } = joining.member.lane;
    return mayHoldState(joining) && expectsState(stream) && !stream.completeness!.replacesEarlierState;
  },
};
