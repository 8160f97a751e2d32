import { hasDeclaredRun } from '../answers/call-rules.js';
import { OTHER_KIND, unknownOutcome } from '../commands/command.js';
import { responsiveProviders } from '../status/failover.js';
import { call } from './call.js';
import type { StreamKind } from './kind.js';
import { CommandState } from './state.js';

/**
 * `"serves": "commands"`. A command is a declared call that never starts twice, so it changes its provider only before
 * its start (PROTOCOL.md §43). A stream that was open before a reload declared commands runs as a call while its
 * provider remains.
 */
export const command: StreamKind = {
  ...call,
  State: CommandState,

  assign(stream, without) {
    if (stream.isClosed || stream.served) return;
    if (stream.command === undefined || stream.service.definition.kind !== 'command') stream.end(OTHER_KIND);
    else if (stream.command.isHeld || stream.command.awaitsAuthorizer) return;
    else if (stream.command.isWaiting) call.assign(stream, without);
    else stream.end(unknownOutcome('its provider has disconnected or withdrawn before the answer'));
  },

  providerUnavailable(stream, upstream, isWaiting) {
    if (stream.command === undefined) call.providerUnavailable(stream, upstream, isWaiting);
    else if (stream.command.isWaiting && responsiveProviders(stream).length > 0) upstream.lose('provider silent');
  },

  providerWithdrew(stream, upstream) {
    if (stream.command === undefined) call.providerWithdrew(stream, upstream);
    // For a command that has been sent, only the provider knows whether it has started.
    else if (stream.command.isWaiting && !stream.service.candidates(stream.code).includes(upstream.provider))
      upstream.lose('provider withdrew');
  },

  // A handler may ignore its cancellation, and the outcome would then be lost.
  mayYield: (stream) => (stream.command === undefined ? call.mayYield(stream) : !hasDeclaredRun(stream)),

  yieldsMemory: () => true,
};
