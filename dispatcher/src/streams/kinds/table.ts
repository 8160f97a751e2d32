import type { StreamKind } from './kind.js';
import { value } from './value.js';

/** `"keep": "lastPerKey"`: a value per key. `Completeness` decides when a run has sent all rows. */
export const table: StreamKind = {
  ...value,

  retainsEvents: () => false,

  isUnfinished: ({ completeness }, upstream) => completeness?.awaits(upstream) === true,
};
