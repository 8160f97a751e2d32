import { NextRuns } from '../../../../dispatcher/dist/streams/answers/next-run.js';
import { RecentOutcomes } from '../../../../dispatcher/dist/streams/answers/recent-outcomes.js';
import { Resends } from '../../../../dispatcher/dist/streams/answers/resends.js';
import { Run } from '../../../../dispatcher/dist/streams/answers/run.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';
import type { Check } from './model.js';
import { simulateCalls } from './simulation.js';

const canary = (check: Check, name: string, breakIt: Canary['break']): Canary => ({
  name: `${name} (calls)`,
  checkers: [check],
  world: simulateCalls,
  break: breakIt,
});

export const callCanaries: readonly Canary[] = [
  canary('fresh', 'a caller joins a run that has started', () =>
    patch(NextRuns, 'choose', (_self, original, args) => args[4] ?? original(...args)),
  ),
  canary('sharing', 'the next run does not wait', () => patch(NextRuns, 'holds', () => false)),
  canary('resends', 'a resend does not find its run', () => patch(Resends, 'has', () => false)),
  canary('resends', 'a resend does not find its outcome', () => patch(RecentOutcomes, 'take', () => undefined)),
  canary('answered', 'a run that waits never starts', () => patch(Run, 'onTimer', () => {})),
];
