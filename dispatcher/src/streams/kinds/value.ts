import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/** `"keep": "last"`. A new run sends the value again and a late subscriber gets the retained one, so neither is a gap. */
export const value: StreamKind = {
  ...provided,

  holdsState: ({ state, service }) => state.isRelayedState ?? service.definition.isFeed !== true,
};
