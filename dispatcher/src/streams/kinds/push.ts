import { assignProviders } from '../assignment.js';
import { returnsToEmptyStream } from '../delivery/joining.js';
import { beginPush } from '../pushed.js';
import { expectsState, isReturning } from '../status/state-wait.js';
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
    const { stream } = joining.member.lane;
    if (!isReturning(joining) || !expectsState(stream) || stream.completeness!.isCurrent) return false;
    const { sequence } = joining.start;
    return (sequence > 0 && stream.cluster?.startsTerm(sequence) !== true) || stream.completeness!.wait !== undefined;
  },
};
