import { isReadAsCall } from '../answers/call-rules.js';
import { returnsToEmptyStream } from '../delivery/joining.js';
import { awaitState, expectsState, mayHoldState } from '../status/state-wait.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/**
 * `"keep": "last"`. A new run sends the value again and a late subscriber gets the retained one, so neither is a gap.
 * Whoever holds the value of an earlier run is stale until then. A feed that has `keep` only by default counts as
 * events instead, and forgets its last response at a gap in case that was a value.
 */
export const value: StreamKind = {
  ...provided,

  retainsEvents: (stream) => !stream.kind.holdsState(stream) && !isReadAsCall(stream) && stream.answerLog === undefined,

  runStarted: awaitState,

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
