import { hasOnlyCalls } from '../answers/call-rules.js';
import { warnOnce } from '../provider-choice.js';
import { replacesRun } from '../status/event-runs.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

const UNDECLARED =
  'a provider\'s handler has started over, and connected subscribers get no gap for the events that it has missed: set "serves": "events" on the service, unless the handler sends them again';

/** A service that neither declares what it serves nor retains a state. */
export const plain: StreamKind = {
  ...provided,

  runStarted(stream, upstream) {
    const { keep, cache } = stream.service.definition;
    if (keep.mode === 'ring' && cache === undefined && replacesRun(stream, upstream) && !hasOnlyCalls(stream))
      warnOnce(stream.service, stream, UNDECLARED, { provider: upstream.provider.label });
  },
};
