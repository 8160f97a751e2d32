import { awaitState, expectsState, isReturning } from '../status/state-wait.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/**
 * `"keep": "last"`. A new run sends the value again and a late subscriber gets the retained one, so neither is a gap.
 * Whoever holds the value of an earlier run is stale until then.
 */
export const value: StreamKind = {
  ...provided,

  runStarted: awaitState,

  holdsState: ({ state, service }) => state.isRelayedState ?? service.definition.isFeed !== true,

  outdatesReader(joining) {
    const { stream } = joining.member.lane;
    return isReturning(joining) && expectsState(stream) && !stream.completeness!.isCurrent;
  },
};
