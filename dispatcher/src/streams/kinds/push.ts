import { assignProviders } from '../assignment.js';
import { returnsToEmptyStream } from '../delivery/joining.js';
import { isResuming } from '../delivery/resumption.js';
import { beginPush } from '../pushed.js';
import { expectsState, mayHoldState } from '../status/state-wait.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';
import { PushState } from './state.js';

/** `"push": true`. The stream's owner serves it from the posts, and other cluster nodes subscribe there. */
export const push: StreamKind = {
  ...provided,
  State: PushState,

  assign(stream) {
    const owner = stream.service.placement?.remoteProviders(stream);
    if (owner === undefined) beginPush(stream);
    else assignProviders(stream, owner);
  },

  needsGap: returnsToEmptyStream,

  holdsState: ({ history }) => history?.isState === true,

  /** Nobody repeats a value that the dispatcher has lost. A reader that has never had one is not wrong without it. */
  outdatesReader(joining) {
    const { member, start, resumption } = joining;
    const { stream } = member.lane;
    if (!mayHoldState(joining) || !expectsState(stream) || stream.completeness!.isCurrent) return false;
    // Outside a cluster, this stream has accepted every reader of its epoch, and has a wait if one held a value.
    const isKnown = stream.cluster === undefined && isResuming(resumption) && start.sequence === 0;
    return !isKnown || stream.completeness!.wait !== undefined;
  },
};
