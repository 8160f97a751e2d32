import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/** A service with cached answers, which a new run sends again, or one whose upstream dispatcher reports the gaps. */
export const plain: StreamKind = {
  ...provided,

  // A ring needs every response, whatever the upstream dispatcher retains.
  holdsState: ({ state, history }) => state.isRelayedState === true && history === undefined,
};
