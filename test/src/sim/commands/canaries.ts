import { isDeepStrictEqual } from 'node:util';
import { OwnClaims } from '../../../../dispatcher/dist/cluster/commands/own-claims.js';
import { StartOrder } from '../../../../dispatcher/dist/cluster/commands/start-order.js';
import { Command } from '../../../../dispatcher/dist/streams/commands/command.js';
import { Commands } from '../../../../dispatcher/dist/streams/commands/commands.js';
import { KeptOutcomes } from '../../../../dispatcher/dist/streams/commands/kept-outcomes.js';
import type { Outcome } from '../../../../dispatcher/dist/streams/commands/outcome-list.js';
import { Receipt } from '../../../../dispatcher/dist/streams/commands/receipts.js';
import { PendingCommand } from '../../../../subscriber-sdk/dist/subscriptions/pending-command.js';
import { SimulatedRuntime } from '../../support/simulated-runtime.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';
import type { Check } from './checker.js';
import { drawOptions, drawScenario, type Trouble } from './scenario.js';
import { simulateCommands } from './simulation.js';

const ignore = () => undefined;

const canary = (name: string, checkers: readonly Check[], breakIt: Canary['break']): Canary => ({
  name: `${name} (commands)`,
  checkers,
  world: simulateCommands,
  break: breakIt,
});

/** Searches only the seeds of a single dispatcher with these troubles and options. In a cluster, claims can hide the bug. */
function withoutCluster(troubles: readonly Trouble[], bug: Canary, options: object = {}): Canary {
  const matches = (seed: number) => {
    const { dice } = new SimulatedRuntime(seed);
    const scenario = drawScenario(dice);
    const drawn = drawOptions(dice, scenario);
    if (!isDeepStrictEqual(drawn, { ...drawn, ...options })) return false;
    return scenario.nodes === 1 && troubles.every((trouble) => scenario.troubles.includes(trouble));
  };
  const world = (position: number) => {
    let seed = 0;
    for (let found = 0; found < position;) if (matches(++seed)) found++;
    return simulateCommands(seed);
  };
  return { ...bug, world };
}

export const commandCanaries: readonly Canary[] = [
  canary('a resend starts without proof that it has not run', ['once'], () =>
    patch(Commands, 'admit', (_self, original, [service, attempt, params]) =>
      original(service, { ...(attempt as object), isResend: false }, params),
    ),
  ),
  withoutCluster(
    ['eviction', 'caller cut'],
    canary('a receipt does not learn of an eviction', ['once', 'retryable'], () => patch(Receipt, 'forget', ignore)),
  ),
  withoutCluster(
    ['caller delay'],
    canary('a delayed request of an earlier session starts', ['once', 'retryable'], () =>
      patch(Receipt, 'arrived', (_self, original, args) => original(...args) || true),
    ),
    // The delayed request starts only after its resend has been refused.
    { concurrency: 1, maxWait: '300ms' },
  ),
  canary('a refused resend is retryable', ['retryable'], () =>
    patch(Commands, 'refusalOf', (_self, _original, [, refusal]) => refusal),
  ),
  canary('a started command ends with the error of its stream', ['retryable'], () =>
    patch(Command, 'ended', (_self, original, [ending]) => original(ending) && ending),
  ),
  canary('a client reports its own timeout as retryable', ['retryable'], () =>
    patch(PendingCommand, 'dropped', (self, original, args) => {
      self.origin = undefined;
      return original(...args);
    }),
  ),
  canary('a kept outcome has the answer of another command', ['answers'], () => {
    let previous: Outcome['result'];
    return patch(Command, 'close', (_self, original) => {
      const outcome = original() as Outcome | undefined;
      previous ??= outcome?.result;
      return outcome?.result ? { ...outcome, result: previous } : outcome;
    });
  }),
  withoutCluster(
    [],
    canary('only a resend finds its key', ['keys'], () =>
      patch(Commands, 'find', (_self, original, [attempt]) =>
        (attempt as { isResend: boolean }).isResend ? original(attempt) : undefined,
      ),
    ),
  ),
  canary('a command joins the queue after later ones', ['order'], () =>
    patch(Command, 'begin', (self, original) =>
      self.attempt.request % 2 === 0 ? original() : queueMicrotask(original),
    ),
  ),
  canary('a node ignores the claim of another', ['keys'], () =>
    patch(OwnClaims, 'acquire', async (_self, original, args) => (await original(...args)) || true),
  ),
  canary('a node releases the claim of a command that has run', ['keys'], () =>
    patch(OwnClaims, 'ended', (_self, original, [claim]) => original(claim, undefined)),
  ),
  canary('a command passes one whose key is being claimed', ['order'], () => patch(StartOrder, 'addIfBehind', ignore)),
  canary('a dispatcher ignores the mark of a repeat', ['repeats', 'retryable'], () =>
    patch(Commands, 'arrived', (_self, original, [peer, code, fields]) =>
      original(peer, code, { ...(fields as object), repeat: false }),
    ),
  ),
  canary('a resend that never arrived is unknown', ['known'], () => patch(Receipt, 'accountsFor', () => false)),
  canary('a client ignores an error', ['settled'], () => patch(PendingCommand, 'refused', ignore)),
  canary('outcomes never expire', ['leaks'], () => patch(KeptOutcomes, 'onTimer', ignore)),
];
