import { KINDS } from '../../../../dispatcher/dist/streams/kinds/index.js';
import type { StreamKind } from '../../../../dispatcher/dist/streams/kinds/kind.js';
import { Backlog } from '../../../../subscriber-sdk/dist/subscriptions/backlog.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';
import type { Check } from './model.js';
import { simulateKinds } from './simulation.js';

const ignore = () => undefined;

const canary = (checks: Check[], name: string, breakIt: Canary['break']): Canary => ({
  name: `${name} (kinds)`,
  checkers: checks,
  world: simulateKinds,
  break: breakIt,
});

/** Replaces one rule of a kind of stream. */
const rule =
  (kind: keyof typeof KINDS, name: keyof StreamKind, replace: () => unknown = ignore) =>
  () =>
    patch({ prototype: KINDS[kind] }, name, replace);

export const kindCanaries: readonly Canary[] = [
  canary(['current'], 'an old value is live once a new run has started', rule('value', 'runStarted')),
  canary(['current'], 'old rows are live once a new run has started', rule('table', 'runStarted')),
  canary(['current'], 'an old value is live after a restart of the dispatcher', rule('value', 'outdatesReader')),
  canary(['gaps'], 'a new run of events has no gap', rule('events', 'runStarted')),
  canary(['gaps'], 'a reported outage of events has no gap', rule('events', 'outageEnded')),
  canary(['recovery'], 'an exception ends declared events', rule('events', 'retriesExceptions')),
  canary(['current'], 'a slow reader does not skip', () => patch(Backlog, 'review', ignore)),
  canary(['every value'], 'a slow reader skips without a gap', () =>
    patch(Backlog, 'skip', (_self, original, args) => void original(...args)),
  ),
  canary(
    ['gaps', 'causes'],
    'a slow reader skips events',
    rule('events', 'holdsState', () => true),
  ),
];
